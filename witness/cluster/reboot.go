package cluster

import (
	"fmt"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// A reboot is a sequence in the log: off, proven, on. Each step is an action of
// its own, so that whoever carries on knows what was proven: the machine is
// never switched on before its off is an entry.

// reboot judges a request for it: first for the power-off, and when that is
// proven once more, for the power-on.
func (q *RequestEvaluator) reboot() {
	name := q.Request.Host
	if q.Request.PowerOffAction != "" { // whoever has the vote by now: a machine that is left off serves nobody
		if q.join(ActionFenceOn) || !q.Require(ruleUnfence(q.State, name)) {
			return
		}
		q.Decide("reboot.on",
			fmt.Sprintf("%[1]s is being powered on to complete the reboot that %[3]s requested. Its power-off (action %[2]s) is confirmed", name, q.Request.PowerOffAction, q.Request.By),
			PlannedAction{Kind: ActionFenceOn, Host: name, Executor: host.PowerOnExecutor(q.View.Hosts(), name, "")})
		return
	}
	held := q.State.Host(name).Fenced
	if !q.mayAsk() || q.joinReboot() || !q.Require(!held, health.Finding{
		Rule: "reboot.kept-off", Verdict: health.VerdictOf(!held),
		Text: textutil.Either(held,
			name+" is fenced and is meant to stay off, so it cannot be rebooted. Use `witnessctl fence on` to power it on",
			name+" is not fenced, so it may be rebooted"),
	}) || !q.mayOff(name) {
		return
	}
	q.Decide("reboot.off",
		fmt.Sprintf("%[2]s is being powered off for a reboot that %[1]s requested%[3]s",
			q.Request.By, name, message.Comment(q.Request.Reason)),
		PlannedAction{Kind: ActionFenceOff, Host: name, Executor: host.BestExecutor(q.View.Hosts(), name, "")})
}

// joinReboot makes the request share a reboot that is under way. A power-off
// that somebody wants to last is another thing, and is waited for.
func (q *RequestEvaluator) joinReboot() bool {
	for id := range q.State.pendingActions.All() {
		if a := q.State.Action(id); a.Host == q.Request.Host && q.State.ofReboot(a) {
			q.Decide("fence.dedupe", fmt.Sprintf("a reboot of %s is already in progress (action %s)", a.Host, id)).JoinAction = id
			return true
		}
	}
	return false
}

// ofReboot says whether an action is a step of a reboot.
func (s *Registry) ofReboot(a *Action) bool {
	r := s.Request(a.Request)
	return r != nil && r.Kind == RequestReboot
}

// actionOver tells a request that its action is over.
// A reboot goes on after its off. It has succeeded even if the on fails: what a cluster waits for is the off.
func (tx Tx) actionOver(r *Request, act *Action) {
	switch {
	case r.Kind == RequestReboot && act.Kind == ActionFenceOff && act.Outcome == OutcomeConfirmed:
		tx.editRequest(r.ID, func(r *Request) { r.Status, r.PowerOffAction, r.Action = StatusPending, act.ID, "" })
	case r.Kind == RequestReboot && act.Kind == ActionFenceOn && act.Outcome != OutcomeConfirmed:
		// The fence has succeeded; that the machine is not back is told beside it.
		text := message.New("fencing.reboot-not-on", "host", act.Host, "reason", act.Reason)
		tx.Emit(entry.Event{
			Kind: "reboot-not-on", Severity: entry.SeverityAlert, Cluster: act.Cluster, Host: act.Host, Request: r.ID,
			Action:  act.ID,
			Message: text,
		})
		tx.endRequest(r.ID, StatusDone, "", text)
	case act.Outcome == OutcomeConfirmed:
		tx.endRequest(r.ID, StatusDone, "", act.Reason)
	default:
		tx.endRequest(r.ID, StatusFailed, "", act.Reason)
	}
}
