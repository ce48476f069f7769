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

// Transition is the story of one failover or switchover.
// It is for people and reports. The only rule that reads it keeps a switchover from beginning during another change.
type Transition struct {
	ID       uint64  `json:"id"` // index of its first entry
	Kind     string  `json:"kind"`
	From     string  `json:"from,omitempty"`      // the holder before
	To       string  `json:"to,omitempty"`        // the one that was wished for, and at the end the one that came
	Epoch    uint64  `json:"epoch"`               // before
	NewEpoch uint64  `json:"new_epoch,omitempty"` // after
	State    string  `json:"state"`
	By       string  `json:"by,omitempty"`
	Reason   string  `json:"reason,omitempty"`
	Ticket   string  `json:"ticket,omitempty"`
	Request  uint64  `json:"request,omitempty"`  // of a switchover, which ends with the run
	Phases   []Phase `json:"phases"`             // in the order of time, not of the log: some are reported later
	Blackout bool    `json:"blackout,omitempty"` // all witnesses were off in the middle of it: its durations are those of wall clocks
}

// The kinds and states of a run.
const (
	TransitionFailover   = "failover"
	TransitionSwitchover = "switchover"
	TransitionHandover   = "handover" // the holder gave up and somebody else took over

	TransitionRunning   = "running"
	TransitionCompleted = "completed"
	TransitionBlocked   = "blocked"
	TransitionFailed    = "failed"
)

// Phase is one step of a run.
type Phase struct {
	Name        string          `json:"name"`
	At          entry.Time      `json:"at"`               // as State.Elapsed counts
	Uncertainty time.Duration   `json:"within,omitempty"` // last-write may have been so much later, writable so much earlier
	Wall        int64           `json:"wall"`             // Unix milliseconds, for people
	Index       uint64          `json:"index"`            // of the entry that recorded it
	Text        message.Message `json:"text"`

	// Of a phase that a plan has caused.
	Rule     string           `json:"rule,omitempty"`  // that led to it
	Findings []health.Finding `json:"rules,omitempty"` // all that were evaluated; see Tx.planned for how long they are kept
}

// StartTransition begins the story of a failover or switchover on a copied cluster.
// While one is under way no second begins: it is all one outage for clients.
func (tx Tx) StartTransition(c *Cluster, run Transition) {
	if cur := c.CurrentTransition(); cur != nil {
		if run.Kind == TransitionFailover && cur.Kind == TransitionSwitchover {
			tx.EndTransition(c, TransitionFailed, "") // the holder died in the middle of it
		} else {
			return
		}
	}
	run.ID, run.Epoch, run.State = tx.Entry.Index, c.Epoch, TransitionRunning
	run.From = tx.TruncateClientText(run.From)
	runs := append([]*Transition(nil), c.Transitions...)
	if len(runs) >= keepRuns {
		runs = runs[len(runs)-keepRuns+1:]
	}
	if i := len(runs) - keepRules; i >= 0 {
		old := *runs[i]
		old.forgetRules(func(*Phase) bool { return true })
		runs[i] = &old
	}
	c.Transitions = append(runs, &run)
	tx.lastWrite(c, run.Epoch)
}

// AddPhase adds a step to the current run, if there is one.
func (tx Tx) AddPhase(c *Cluster, name string, text message.Message) {
	tx.editRun(c, func(r *Transition) {
		r.Phases = append(append([]Phase(nil), r.Phases...), Phase{Name: name, At: tx.State.Elapsed(), Wall: tx.State.Wall, Index: tx.Entry.Index, Text: text.Truncate(entry.MaxClientText)})
		if len(r.Phases) > 100 { // a run that is held for days: keep its beginning and its end
			r.Phases = append(append([]Phase(nil), r.Phases[:20]...), r.Phases[len(r.Phases)-60:]...)
		}
		r.Blackout = r.Blackout || tx.State.Blackout.Spans(r.Phases[0].At, tx.State.Elapsed())
	})
}

// planned adds the step that a plan causes, with its rules: after the moment nobody could evaluate them again. They are larger
// than all the rest of a run, so of each name only the last phase has them, and only in the latest runs.
func (tx Tx) planned(c *Cluster, name string, p *Decision) {
	tx.AddPhase(c, name, message.Text(p.Reason))
	tx.editRun(c, func(r *Transition) {
		r.forgetRules(func(old *Phase) bool { return old.Name == name })
		last := &r.Phases[len(r.Phases)-1]
		last.Rule = p.Rule
		for _, f := range p.Findings {
			f.Inputs, f.Text = tx.TruncateClientText(f.Inputs), tx.TruncateClientText(f.Text)
			last.Findings = append(last.Findings, f)
		}
	})
}

// forgetRules gives a copied run phases of its own, some of them without their rules.
func (r *Transition) forgetRules(of func(*Phase) bool) {
	r.Phases = slices.Clone(r.Phases)
	for i := range r.Phases {
		if of(&r.Phases[i]) {
			r.Phases[i].Findings = nil
		}
	}
}

// suspected starts the timeline of a failover with the first sign of trouble.
// A signal is a sign only if no
// other witness contradicts it and it came while this holder held: a program that
// spoke to one witness for a moment leaves a lost session behind, and a broken link
// between one witness and a host an unreachable host, perhaps for days.
func (tx Tx) suspected(c *Cluster) {
	run := c.CurrentTransition()
	if run == nil || slices.ContainsFunc(run.Phases, func(p Phase) bool { return p.Name != PhaseLastWrite }) {
		return
	}
	var first *host.Signal
	for _, sig := range []*host.Signal{tx.agreed(c, host.SignalSession), tx.agreed(c, host.SignalReach), c.OverdueRenewal} {
		if sig != nil && sig.Since >= c.PrimarySince && (first == nil || sig.ObservedAt < first.ObservedAt) {
			first = sig
		}
	}
	if first == nil {
		return
	}
	tx.mark(c, len(c.Transitions)-1, Phase{
		Name: "suspected", Index: first.Index,
		Text: message.New("phase.suspected",
			"host", c.PrimaryHost, "witness", first.Witness, "signal", first.Kind, "detail", first.Detail),
	}, first.ObservedAt, first.ObservedAt)
}

// agreed returns the signal with which the witnesses began to agree that the host of
// the holder is gone: the last connection that it lost, or the second witness that
// could not reach it. It returns nil if they do not agree.
func (tx Tx) agreed(c *Cluster, kind string) *host.Signal {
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

// EndTransition closes the current run and the request that started it.
func (tx Tx) EndTransition(c *Cluster, state, to string) {
	tx.editRun(c, func(r *Transition) {
		other := to != "" && r.To != "" && to != r.To
		if other && r.Kind == TransitionSwitchover {
			state = TransitionFailed
		}
		r.State, r.NewEpoch = state, c.Epoch
		if to != "" {
			r.To = tx.TruncateClientText(to)
		}
		if r.Request == 0 {
			return
		}
		if state == TransitionCompleted && !other {
			tx.endRequest(r.Request, StatusDone, "", message.New("cluster.promoted", "member", to, "cluster", c.Name, "epoch", c.Epoch))
		} else {
			tx.endRequest(r.Request, StatusFailed, "", message.New("request.switchover-failed", "cluster", c.Name))
		}
	})
}

// PhasePromotionFailed ends a run whose successor acquired the lease but never accepted writes.
const PhasePromotionFailed = "promotion-failed"

// FailedPromotion returns that phase of a switchover that began after the entry index, or nil.
func (c *Cluster) FailedPromotion(after uint64) *Phase {
	for _, run := range c.Transitions {
		isWanted := run.ID > after && run.Kind == TransitionSwitchover
		if phase := run.Phase(PhasePromotionFailed); isWanted && phase != nil {
			return phase
		}
	}
	return nil
}

// FailPromotion marks the run that began the current epoch of a copied cluster as failed. The run
// was closed when the lease was granted, but its holder has never accepted writes.
func (tx Tx) FailPromotion(c *Cluster, text message.Message) {
	i := slices.IndexFunc(c.Transitions, func(r *Transition) bool { return r.State == TransitionCompleted && r.NewEpoch == c.Epoch })
	if i < 0 {
		return
	}
	run := *c.Transitions[i]
	run.State = TransitionFailed
	run.Phases = append(slices.Clone(run.Phases), Phase{
		Name: PhasePromotionFailed, At: tx.State.Elapsed(), Wall: tx.State.Wall, Index: tx.Entry.Index, Text: text.Truncate(entry.MaxClientText),
	})
	c.Transitions = slices.Clone(c.Transitions)
	c.Transitions[i] = &run
}

// editRun changes a copy of the current run, if there is one. c is a copy.
func (tx Tx) editRun(c *Cluster, edit func(*Transition)) {
	cur := c.CurrentTransition()
	if cur == nil {
		return
	}
	run := *cur
	edit(&run)
	runs := append([]*Transition(nil), c.Transitions...)
	runs[len(runs)-1] = &run
	c.Transitions = runs
}
