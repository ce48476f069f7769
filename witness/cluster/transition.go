package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Transition is the record of one failover or switchover, for operators and reports. The rules read
// it only to keep an action, such as a switchover, from starting while another change is in
// progress.
type Transition struct {
	ID   uint64 `json:"id"` // ID is the Raft index of the transition's first entry.
	Kind string `json:"kind"`
	From string `json:"from,omitempty"` // From is the previous primary.
	// To is the intended successor at first, and the actual one at the end.
	To       string `json:"to,omitempty"`
	Epoch    uint64 `json:"epoch"`               // Epoch is the cluster's epoch before the transition.
	NewEpoch uint64 `json:"new_epoch,omitempty"` // NewEpoch is the cluster's epoch after the transition.
	State    string `json:"state"`
	By       string `json:"by,omitempty"`
	Reason   string `json:"reason,omitempty"`
	Ticket   string `json:"ticket,omitempty"`
	// Request is the ID of the switchover request, which ends with the transition.
	Request uint64 `json:"request,omitempty"`
	// Phases are in chronological order. That can differ from the order of the Raft log, because
	// some are reported late.
	Phases []Phase `json:"phases"`
	// Blackout reports that all witnesses were down during the transition, so that its durations
	// come from wall clocks.
	Blackout bool `json:"blackout,omitempty"`
	// NetworkDrill reports that the transition began during a partition or delay drill. Such a drill
	// differs from a real failure, so forecasts ignore the durations of the transition.
	NetworkDrill bool `json:"network_drill,omitempty"`
}

// The kinds and states of a transition.
const (
	TransitionFailover   = "failover"
	TransitionSwitchover = "switchover"
	TransitionHandover   = "handover" // The primary stepped down on its own, and another member took over.

	TransitionRunning   = "running"
	TransitionCompleted = "completed"
	TransitionBlocked   = "blocked"
	TransitionFailed    = "failed"
)

// Phase is one step of a transition.
type Phase struct {
	Name string     `json:"name"`
	At   entry.Time `json:"at"` // At is on the scale of entry.Log.Elapsed.
	// Uncertainty is how much later the last-write phase, or how much earlier the writable phase,
	// may have been.
	Uncertainty time.Duration `json:"within,omitempty"`
	Wall        int64         `json:"wall"` // Wall is At in Unix milliseconds, for display.
	// Index is the Raft index of the entry that recorded the phase.
	Index uint64          `json:"index"`
	Text  message.Message `json:"text"`

	// Rule and Findings are set only for a phase that a decision caused.
	Rule string `json:"rule,omitempty"` // Rule is the rule that led to the decision.
	// Findings lists all rules that were evaluated. See Tx.addDecisionPhase for how long they are
	// kept.
	Findings []health.Finding `json:"rules,omitempty"`
}

// StartTransition starts the record of a failover or switchover in a copied cluster, and prunes the
// older records. It does nothing while another transition is in progress, because clients see a
// single outage. The exception is a failover, which replaces a switchover in progress.
func (tx Tx) StartTransition(c *Cluster, transition Transition) {
	if cur := c.CurrentTransition(); cur != nil {
		interruptsSwitchover := transition.Kind == TransitionFailover && cur.Kind == TransitionSwitchover
		if !interruptsSwitchover {
			return
		}
		tx.EndTransition(c, TransitionFailed, "") // The primary failed during the switchover.
	}
	transition.ID = tx.Entry.Index
	transition.Epoch = c.Epoch
	transition.State = TransitionRunning
	transition.NetworkDrill = tx.State.Policy.IsInNetworkDrill(c.Name)
	transition.From = tx.TruncateClientText(transition.From)
	transitions := append([]*Transition(nil), c.Transitions...)
	if len(transitions) >= keepTransitions {
		transitions = transitions[len(transitions)-keepTransitions+1:]
	}
	if i := len(transitions) - keepFindings; i >= 0 {
		old := *transitions[i]
		old.dropFindings(func(*Phase) bool { return true })
		transitions[i] = &old
	}
	c.Transitions = append(transitions, &transition)
	// Reports that the primary has stopped accepting writes may have arrived before the transition
	// began.
	tx.markLastWrite(c, transition.Epoch)
}

// AddPhase appends a phase to the current transition of a copied cluster, if there is one.
func (tx Tx) AddPhase(c *Cluster, name string, text message.Message) {
	tx.editTransition(c, func(r *Transition) {
		phase := Phase{
			Name:  name,
			At:    tx.State.Elapsed(),
			Wall:  tx.State.Wall,
			Index: tx.Entry.Index,
			Text:  text.Truncate(entry.MaxClientText),
		}
		r.Phases = append(append([]Phase(nil), r.Phases...), phase)
		// A transition can be blocked for days. Keep only its first and its latest phases.
		if len(r.Phases) > 100 {
			r.Phases = append(append([]Phase(nil), r.Phases[:20]...), r.Phases[len(r.Phases)-60:]...)
		}
		r.Blackout = r.Blackout || tx.State.Blackout.Spans(r.Phases[0].At, tx.State.Elapsed())
	})
}

// addDecisionPhase appends the phase that a decision causes, with the decision's findings, which
// could not be reproduced later. Findings are larger than the rest of a transition, so only the
// last phase of each name keeps them, and only in the latest transitions.
func (tx Tx) addDecisionPhase(c *Cluster, name string, decision *Decision) {
	tx.AddPhase(c, name, message.Text(decision.Reason))
	tx.editTransition(c, func(r *Transition) {
		r.dropFindings(func(old *Phase) bool { return old.Name == name })
		last := &r.Phases[len(r.Phases)-1]
		last.Rule = decision.Rule
		for _, f := range decision.Findings {
			f.Inputs = tx.TruncateClientText(f.Inputs)
			f.Text = tx.TruncateClientText(f.Text)
			last.Findings = append(last.Findings, f)
		}
	})
}

// dropFindings clones the phases of a copied transition, and removes the findings from those that
// match.
func (r *Transition) dropFindings(matches func(*Phase) bool) {
	r.Phases = slices.Clone(r.Phases)
	for i := range r.Phases {
		if matches(&r.Phases[i]) {
			r.Phases[i].Findings = nil
		}
	}
}

// markSuspected starts the timeline of a new failover with the earliest sign of the failure: the
// loss of the host's connections to the witnesses, failed probes of the host, or an overdue lease
// renewal.
//
// A signal counts only if the witnesses agree on it and it began after the primary was promoted. A
// client that talked to one witness briefly leaves a lost session behind, and a broken link between
// one witness and a host leaves an unreachable host, perhaps for days.
func (tx Tx) markSuspected(c *Cluster) {
	transition := c.CurrentTransition()
	showsProgress := func(p Phase) bool { return p.Name != PhaseLastWrite }
	if transition == nil || slices.ContainsFunc(transition.Phases, showsProgress) {
		return
	}
	var first *host.Signal
	for _, sig := range []*host.Signal{
		tx.agreedSignal(c, host.SignalSession), tx.agreedSignal(c, host.SignalReach), c.OverdueRenewal,
	} {
		if sig == nil || sig.Since < c.PrimarySince {
			continue
		}
		if first == nil || sig.ObservedAt < first.ObservedAt {
			first = sig
		}
	}
	if first == nil {
		return
	}
	tx.insertPhase(c, len(c.Transitions)-1, Phase{
		Name: "suspected", Index: first.Index,
		Text: message.New("phase.suspected",
			"host", c.PrimaryHost, "witness", first.Witness, "signal", first.Kind, "detail", first.Detail),
	}, first.ObservedAt, first.ObservedAt)
}

// agreedSignal returns the signal of the given kind with which the witnesses came to agree that the
// primary's host is down. That is the loss of its last session, or the second witness that could
// not reach it. It returns nil if the witnesses do not agree.
func (tx Tx) agreedSignal(c *Cluster, kind string) *host.Signal {
	var down []*host.Signal
	up := 0
	signals := tx.State.Host(c.PrimaryHost).Signals
	for i := range signals {
		switch sig := &signals[i]; {
		case sig.Kind != kind:
		case sig.Down:
			down = append(down, sig)
		default:
			up++
		}
	}
	slices.SortStableFunc(down, func(x, y *host.Signal) int { return cmp.Compare(x.ObservedAt, y.ObservedAt) })
	switch {
	case kind == host.SignalSession && up == 0 && len(down) > 0:
		return down[len(down)-1]
	case kind == host.SignalReach && len(down) > 1:
		return down[1]
	}
	return nil
}

// EndTransition closes the current transition of a copied cluster with the given state, and ends
// the request that started it. The argument to is the new primary, or "". A switchover that ends
// with another primary than the intended one counts as failed.
func (tx Tx) EndTransition(c *Cluster, state, to string) {
	tx.editTransition(c, func(r *Transition) {
		isUnintended := to != "" && r.To != "" && to != r.To
		if isUnintended && r.Kind == TransitionSwitchover {
			state = TransitionFailed
		}
		r.State = state
		r.NewEpoch = c.Epoch
		if to != "" {
			r.To = tx.TruncateClientText(to)
		}
		if r.Request == 0 {
			return
		}
		if state == TransitionCompleted && !isUnintended {
			tx.endRequest(r.Request, StatusDone, "",
				message.New("cluster.promoted", "member", to, "cluster", c.Name, "epoch", c.Epoch))
		} else {
			tx.endRequest(r.Request, StatusFailed, "", message.New("request.switchover-failed", "cluster", c.Name))
		}
	})
}

// PhasePromotionFailed ends a transition whose successor acquired the lease but never accepted
// writes.
const PhasePromotionFailed = "promotion-failed"

// FailedPromotion returns the PhasePromotionFailed phase of a switchover that began after the given
// Raft index, or nil. A recovery plan uses it to fail a step that waits for the cluster to become
// writable.
func (c *Cluster) FailedPromotion(after uint64) *Phase {
	for _, transition := range c.Transitions {
		isWanted := transition.ID > after && transition.Kind == TransitionSwitchover
		if phase := transition.Phase(PhasePromotionFailed); isWanted && phase != nil {
			return phase
		}
	}
	return nil
}

// FailPromotion marks the transition that began the current epoch of a copied cluster as failed.
// The transition was closed when the new primary acquired the lease, but that primary has never
// accepted writes.
func (tx Tx) FailPromotion(c *Cluster, text message.Message) {
	beganEpoch := func(r *Transition) bool { return r.State == TransitionCompleted && r.NewEpoch == c.Epoch }
	i := slices.IndexFunc(c.Transitions, beganEpoch)
	if i < 0 {
		return
	}
	transition := *c.Transitions[i]
	transition.State = TransitionFailed
	transition.Phases = append(slices.Clone(transition.Phases), Phase{
		Name:  PhasePromotionFailed,
		At:    tx.State.Elapsed(),
		Wall:  tx.State.Wall,
		Index: tx.Entry.Index,
		Text:  text.Truncate(entry.MaxClientText),
	})
	c.Transitions = slices.Clone(c.Transitions)
	c.Transitions[i] = &transition
}

// editTransition replaces the current transition of a copied cluster with an edited copy. It does
// nothing if no transition is in progress.
func (tx Tx) editTransition(c *Cluster, edit func(*Transition)) {
	cur := c.CurrentTransition()
	if cur == nil {
		return
	}
	transition := *cur
	edit(&transition)
	transitions := append([]*Transition(nil), c.Transitions...)
	transitions[len(transitions)-1] = &transition
	c.Transitions = transitions
}
