package cluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// plan takes a decision into the state, unless Check refuses it.
func (tx Tx) plan(c DecisionCmd) {
	p := c.Decision
	p.ID = tx.Entry.Index                              // the index is the only id on which all witnesses agree
	if err := tx.State.CheckDecision(&p); err != nil { // a refusal changes nothing: the leader decides again, on the newer state
		tx.Err = err
		return
	}
	tx.ID = p.ID
	switch {
	case p.Refuse:
		tx.withdraw(tx.State.Request(p.Request), p.Rule, message.Text(p.Reason))
	case p.AwaitApproval:
		tx.awaitApproval(p.Request)
	case p.JoinAction != "":
		tx.editRequest(p.Request, func(r *Request) { r.Status, r.Action = StatusRunning, p.JoinAction })
		if !tx.State.Action(p.JoinAction).Cancelable {
			tx.markBegun(p.Request)
		}
	case len(p.Actions) == 0:
		tx.note(&p)
	}
	for i := range p.Actions {
		tx.planItem(&p, i)
	}
}

// note records a decision to do nothing: a hold, or what observe mode saw.
// That is written once for each reason, and the state remembers that it was.
func (tx Tx) note(p *Decision) {
	c := tx.CopyCluster(p.Cluster)
	kind := "blocked"
	if c.PendingFence != nil {
		g := *c.PendingFence
		g.BlockedBy = p.Rule
		if p.Rule == RuleSettle {
			g.RetryAt = tx.State.Now.Add(SettleTime(c.Settings))
		}
		c.PendingFence = &g
		tx.planned(c, "blocked", p)
		tx.editRun(c, func(r *Transition) { r.State = TransitionBlocked })
	} else {
		kind = "would-fence"
		if c.Primary == "" {
			kind = "no-successor"
		}
		c.DryRunEntry = tx.Entry.Index
	}
	tx.Emit(entry.Event{
		Kind: kind, Severity: entry.SeverityAlert, Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch,
		Rule:    p.Rule,
		Message: message.New("cluster.decision", "reason", p.Reason),
	})
	tx.Put(c, true)
}

// planItem begins one action. Only power needs an executor; the others are done by this very entry.
func (tx Tx) planItem(p *Decision, i int) {
	item := &p.Actions[i]
	switch item.Kind {
	case ActionFenceOff, ActionFenceOn:
		tx.planFence(p, item, fmt.Sprintf("%010d.%d", tx.Entry.Index, i))
	case ActionRelease:
		tx.releaseOnEvidence(p, item)
	case ActionRevoke:
		tx.startPendingFence(tx.State.Cluster(p.Cluster), "fast")
		c := tx.CopyCluster(p.Cluster)
		tx.planned(c, "decided", p)
		tx.Put(c, true)
	case ActionSwitchover:
		tx.ResetRateLimits(p.Cluster)
		tx.planSwitchover(p, item)
	case ActionSelfFenced:
		c := tx.State.Cluster(p.Cluster)
		c.kind.(SelfFencer).RecordSelfFenced(tx, c, item.Member, p)
	case RequestConfirmOff:
		tx.confirmOff(tx.State.Request(p.Request))
		tx.Err = nil // a refusal is the answer to the request; the plan was taken
	}
}

// planFence makes a pending action. The executor learns of it as every witness does, by applying this entry, so nothing is
// switched that the log does not have.
func (tx Tx) planFence(p *Decision, item *PlannedAction, id string) {
	r := tx.State.Request(p.Request)
	revocable := r != nil && r.Deadline != 0 && !r.Started
	if old := tx.State.Action(item.Replaces); old != nil && old.Outcome == OutcomePending {
		revocable = old.Cancelable
		tx.followAction(old.ID, id) // before it is closed, or the requests would end with it
		tx.closeAction(old, ActionResult{Action: old.ID, Outcome: OutcomeUnknown, EvidenceKind: host.EvidenceUnknown}, message.Text(p.Reason))
	}
	act := &Action{
		ID: id, Index: tx.Entry.Index, Kind: item.Kind, Host: item.Host, Cluster: p.Cluster, Epoch: p.Epoch, Executor: item.Executor,
		Request: p.Request, Outcome: OutcomePending, PlannedAt: tx.State.Now, Wall: tx.State.Wall, Rule: p.Rule, DecisionReason: p.Reason, Leaderless: tx.State.Leaderless,
		Timeout: tx.State.timeLeft(r), Cancelable: revocable, DeferIf: item.DeferIf,
	}
	tx.countOff(item)
	tx.State.actions = tx.State.actions.Set(id, act)
	tx.State.pendingActions = tx.State.pendingActions.Set(id, struct{}{})
	tx.pruneActions()
	if p.Request != 0 {
		tx.editRequest(p.Request, func(r *Request) { r.Status, r.Action = StatusRunning, id })
	}
	if p.Cluster != "" {
		c := tx.State.Cluster(p.Cluster)
		// Fast fencing: the lease dies in the same entry, or the holder could renew between the decision and the power-off.
		if item.RevokeLease && c.PendingFence == nil {
			tx.startPendingFence(c, "fast")
		}
		c = tx.CopyCluster(p.Cluster) // as startPendingFence left it
		// Also when a person asked: from here on the holder cannot take its key back.
		if c.PendingFence != nil && c.PendingFence.Host == item.Host && item.Kind == ActionFenceOff {
			g := *c.PendingFence
			g.Action, g.BlockedBy = id, ""
			c.PendingFence = &g
		}
		tx.planned(c, "decided", p)
		tx.editRun(c, func(r *Transition) { r.State = TransitionRunning })
		tx.Put(c, true)
	}
	tx.Emit(entry.Event{
		Kind: "planned-" + item.Kind, Severity: entry.SeverityWarn, Cluster: p.Cluster, Host: item.Host,
		Epoch: p.Epoch, Rule: p.Rule, Request: p.Request, Action: id,
		Message: message.New("cluster.decision", "reason", p.Reason),
	})
}

// planSwitchover asks Patroni for a switchover by the key that it obeys.
// The witnesses move nothing themselves: the holder gives the key up when its database has stopped.
func (tx Tx) planSwitchover(p *Decision, item *PlannedAction) {
	c := tx.CopyCluster(p.Cluster)
	req := tx.State.Request(p.Request)
	if run := c.CurrentTransition(); run != nil { // only for a holder that is lost, whose successor may never come
		tx.endRequest(run.Request, StatusFailed, "", message.New("request.superseded", "request", p.Request))
	}
	tx.StartTransition(c, Transition{Kind: TransitionSwitchover, From: c.Primary})
	tx.editRun(c, func(r *Transition) { // a new one, or the failover whose loss somebody accepts
		r.To, r.By, r.Reason, r.Ticket, r.Request = item.To, req.By, req.Reason, req.Ticket, p.Request
	})
	tx.planned(c, "decided", p)
	tx.Emit(entry.Event{
		Kind: "planned-switchover", Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch, Rule: p.Rule,
		Message: message.New("cluster.decision", "reason", p.Reason),
	})
	tx.Put(c, true)
	tx.editRequest(p.Request, func(r *Request) { r.Status = StatusRunning })
	tx.markBegun(p.Request)
	value, err := json.Marshal(map[string]string{"leader": item.Member, "member": item.To})
	if err != nil {
		panic(fmt.Sprintf("witness: cannot encode the failover key: %v", err))
	}
	tx.write(kv.PutTxn(kv.PutRequest{Key: []byte(c.Spec.Prefix() + "failover"), Value: value}), Release{Evidence: host.EvidenceClean})
	if kind, ok := c.kind.(ExternalSwitchovers); ok {
		kind.WakePrimary(tx, c)
	}
}

// ReplaceValue changes the value of an existing key and keeps its lease. It does nothing if the value
// would exceed the cluster's quota.
func (tx Tx) ReplaceValue(key, value []byte) {
	next, _, events, err := tx.State.KV.Txn(kv.PutTxn(kv.PutRequest{Key: key, Value: value, IgnoreLease: true}))
	if err == nil && tx.State.fits(next, events) {
		tx.commit(next, events, Release{Evidence: host.EvidenceClean})
	}
}

// finished takes the result of an action into the state. A confirmed power-off
// unlocks, in this same entry, everything that waited for it.
func (tx Tx) finished(f ActionResult) {
	if f.Outcome != OutcomeConfirmed { // its time ran out before a device answered: that is the news, and no fault of the device
		tx.withdrawLate(f.Action)
	}
	act := tx.State.Action(f.Action)
	if act == nil || act.Outcome != OutcomePending { // so an outcome may be proposed until it is surely there
		tx.Err = entry.Errorf(entry.CodeConflict, "the power action %s is no longer pending", f.Action)
		return
	}
	reason := message.Text(f.Reason)
	// Safety rule 2 rests on this switch. The executor is not believed: it may be of another version, and what it saw may be
	// older than the state. Whatever is in doubt becomes Unknown, which unlocks nothing and is tried again.
	if f.Outcome == OutcomeConfirmed && act.Kind == ActionFenceOff {
		doubt := tx.State.notProof(act.Host, f.EvidenceKind)
		switch {
		case doubt != message.None: // The policy does not accept this grade.
		case tx.seenSince(act):
			doubt = message.New("fencing.new-lease", "host", act.Host)
		case tx.State.Host(act.Host).SignOfLifeIndex > act.Index:
			doubt = message.New("fencing.found-running", "host", act.Host)
		default:
			doubt = cmp.Or(tx.State.WrongDeviceReason(act.Host, f.Paths), tx.State.early(act.Host, &f))
			if doubt != message.None {
				f.EvidenceKind = host.EvidenceUnknown
			}
		}
		if doubt != message.None {
			f.Outcome = OutcomeUnknown
			reason = message.New("fencing.unconfirmed", "doubt", doubt, "result", reason)
		}
	}
	if act.Kind == ActionFenceOff {
		// Only now: what this attempt says of a device must not count for the attempt itself.
		tx.RecordFenceAttempt(act.Host, f.Executor, f.Paths)
		tx.RefuteIfDeviceWrong(act.Host)
	}
	tx.closeAction(act, f, reason)
}

// seenSince says whether the member on the host of a power-off has taken a new
// lease since the power-off was planned. The evidence may then be of the time
// before: somebody pressed the button while the report was on its way. While
// the power-off belongs to a guard only a renewed leader key would count, and
// that is refused.
func (tx Tx) seenSince(act *Action) bool {
	return tx.State.firstOn(act.Host, func(c *Cluster, member string) bool {
		return (c.PendingFence == nil || c.PendingFence.Action != act.ID) && c.kind.MemberStatus(tx.State, c, member).SinceIndex > act.Index
	}) != nil
}

// followAction lets the requests that wait for one action wait for another.
func (tx Tx) followAction(from, to string) {
	for _, r := range tx.State.waitingFor(from) {
		tx.editRequest(r.ID, func(r *Request) { r.Action = to })
	}
}

// recordOutcome ends an action.
func (tx Tx) recordOutcome(old *Action, f ActionResult, reason message.Message) *Action {
	act := *old
	act.Cancelable = false
	act.Outcome, act.EvidenceKind, act.Reason, act.Evidence = f.Outcome, f.EvidenceKind, reason, f.Evidence
	act.EndedWall = tx.State.Wall
	act.EndedAt, act.ExecutedBy = tx.State.Now, f.Executor
	tx.State.actions = tx.State.actions.Set(act.ID, &act)
	tx.State.pendingActions = tx.State.pendingActions.Delete(act.ID)
	level := entry.SeverityInfo
	if withdrawn := old.Cancelable && act.Outcome == OutcomeRefused && act.ExecutedBy == ""; act.Outcome != OutcomeConfirmed && !withdrawn {
		level = entry.SeverityAlert
	}
	if f.Deferred || act.DeferIf == DeferIfDeviceAnswers { // Both are expected after a site failure.
		level = entry.SeverityInfo
	}
	tx.Emit(entry.Event{
		Kind: act.Kind + "-" + string(act.Outcome), Severity: level, Cluster: act.Cluster, Host: act.Host,
		Epoch: act.Epoch, Request: act.Request, Action: act.ID,
		Message: message.New("fencing.finished",
			"action", act.Kind, "host", act.Host, "outcome", act.Outcome, "reason", act.Reason),
	})
	return &act
}

// closeAction records the outcome, answers every request that waited for it, and lets it take effect.
func (tx Tx) closeAction(old *Action, f ActionResult, reason message.Message) {
	act := tx.recordOutcome(old, f, reason)
	for _, r := range tx.State.waitingFor(act.ID) {
		if act.Outcome == OutcomeConfirmed { // also if no command was needed: the second half of a reboot is not taken back
			tx.markBegun(r.ID)
		}
		tx.actionOver(r, act)
	}
	switch {
	case act.Kind == ActionFenceOff && act.Outcome == OutcomeConfirmed:
		tx.RecordPowerOffDuration(act.Host, act.EndedAt.Sub(act.PlannedAt))
		tx.provenOff(act.Host, Release{Evidence: act.EvidenceKind, Reason: act.Reason, By: act.ExecutedBy})
		tx.schedulePowerOn(act)
	case act.Kind == ActionFenceOff:
		tx.uncountOff(act)
		tx.unproven(act)
		tx.followUnconfirmed(act, f.Deferred)
		for c, member := range tx.State.MembersOnHost(act.Host) {
			c.kind.OnFenceUnconfirmed(tx, c, member)
		}
	case act.Outcome == OutcomeConfirmed:
		tx.MarkPoweredOn(act.Host)
		tx.voidConfirmations(act.Host, message.New("host.powered-on"))
	}
	if act.Kind == ActionFenceOn {
		tx.recordPowerOn(act)
	}
}

// unproven sends a guard into its next attempt, later each time.
// It never gives up: the device may come back, and until then the cluster is held.
func (tx Tx) unproven(act *Action) {
	c := tx.State.Cluster(act.Cluster)
	if c == nil || c.PendingFence == nil || c.PendingFence.Action != act.ID {
		return
	}
	c = tx.CopyCluster(act.Cluster)
	g := *c.PendingFence
	g.Action, g.LastError = "", act.Reason
	g.Attempts++
	g.RetryAt = tx.State.Now.Add(FenceBackoff(g.Attempts))
	c.PendingFence = &g
	tx.AddPhase(c, "fencing-unconfirmed", message.New("phase.fencing-unconfirmed",
		"attempt", g.Attempts, "host", act.Host, "reason", act.Reason))
	tx.Put(c, true)
}

// pruneActions forgets a finished action when there are too many: the oldest of the host that has most.
// So one host that flaps cannot push out the evidence about all others.
func (tx Tx) pruneActions() {
	if tx.State.actions.Len() <= keepActions {
		return
	}
	var oldest *Action // not the first: ids are ordered as text, and get longer with a restore
	over := slices.DeleteFunc(textutil.CollectValues(tx.State.actions.All()), func(act *Action) bool { return act.Outcome == OutcomePending })
	most := textutil.LargestOwner(over, func(act *Action) string { return act.Host })
	for _, act := range over {
		if act.Host == most && (oldest == nil || act.Index < oldest.Index) {
			oldest = act
		}
	}
	if oldest != nil {
		tx.State.actions = tx.State.actions.Delete(oldest.ID)
	}
}
