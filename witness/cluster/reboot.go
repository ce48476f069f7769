package cluster

import (
	"fmt"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// A reboot is a sequence in the Raft log: a power-off, its confirmation, and a power-on. Each step
// is a separate action, so that a new Raft leader knows what was confirmed. The machine is never
// powered on before its power-off is recorded.

// evaluateReboot decides on a reboot request. It is called twice: first for the power-off, and
// after that is confirmed, for the power-on.
func (q *RequestEvaluator) evaluateReboot() {
	name := q.Request.Host
	// The requester's vote is not checked again, because leaving the machine off would help neither
	// partition.
	if q.Request.PowerOffAction != "" {
		if q.joinPendingAction(ActionFenceOn) || !q.Require(checkNoFailoverWaiting(q.State, name)) {
			return
		}
		q.Decide("reboot.on",
			fmt.Sprintf("%[1]s is being powered on to complete the reboot that %[3]s requested. "+
				"The host was confirmed off (action %[2]s)", name, q.Request.PowerOffAction, q.Request.By),
			PlannedAction{Kind: ActionFenceOn, Host: name, Executor: host.PowerOnExecutor(q.View.Hosts(), name, "")})
		return
	}
	if !q.requireVote() || q.joinReboot() {
		return
	}
	// A reboot leaves a storage fence in place, and closes the old connections to the storage.
	isFenced := q.State.Host(name).Fenced && !q.State.Host(name).IsStorageFenced()
	text := name + " is not fenced, so a reboot would not undo any fencing"
	if q.State.Host(name).IsStorageFenced() {
		text = name + " is fenced only through the Ceph blocklist, and a reboot does not remove it from that list"
	}
	if isFenced {
		text = name + " is fenced and is meant to stay off, so it cannot be rebooted. " +
			"Use `witnessctl fence on` to power it on"
	}
	finding := health.Finding{Rule: "reboot.kept-off", Verdict: health.VerdictOf(!isFenced), Text: text}
	if !q.Require(!isFenced, finding) || !q.requirePowerOffRules(name) {
		return
	}
	q.Decide("reboot.off",
		fmt.Sprintf("%[2]s is being powered off for a reboot that %[1]s requested%[3]s",
			q.Request.By, name, message.CommentSentence(q.Request.Reason)),
		PlannedAction{Kind: ActionFenceOff, Host: name, Executor: host.BestExecutor(q.View.Hosts(), name, "")})
}

// joinReboot makes the request share a reboot of the same host that is in progress, and reports
// whether it did. It does not join a plain power-off, which is meant to last. The request waits for
// that to end.
func (q *RequestEvaluator) joinReboot() bool {
	for _, a := range q.State.PendingActionsOn(q.Request.Host) {
		if q.State.isRebootStep(a) {
			q.Decide("fence.dedupe", fmt.Sprintf("a reboot of %s is already in progress (action %s)", a.Host,
				a.ID)).JoinAction = a.ID
			return true
		}
	}
	return false
}

// isRebootStep reports whether an action belongs to a reboot request.
func (s *Registry) isRebootStep(action *Action) bool {
	r := s.Request(action.Request)
	return r != nil && r.Kind == RequestReboot
}

// advanceRequest updates a request after its action has ended. A reboot becomes pending again after
// its confirmed power-off, and every other request ends. A reboot succeeds even if its power-on
// fails, because a cluster only waits for the power-off.
func (tx Tx) advanceRequest(request *Request, action *Action) {
	switch {
	case action.Outcome == OutcomeConfirmed && action.EvidenceKind == host.EvidenceStorage && !request.AllowStorage:
		// The request has joined another action, and its author relies on a power-off.
		tx.endRequest(request.ID, StatusFailed, RuleStorageOnly,
			message.New("fencing.storage-only", "host", action.Host))
	case request.Kind == RequestReboot && action.Kind == ActionFenceOff && action.Outcome == OutcomeConfirmed:
		tx.editRequest(request.ID, func(request *Request) {
			request.Status = StatusPending
			request.PowerOffAction = action.ID
			request.Action = ""
		})
	case request.Kind == RequestReboot && action.Kind == ActionFenceOn && action.Outcome != OutcomeConfirmed:
		// Fencing has succeeded. A separate alert reports that the machine is still off.
		text := message.New("fencing.reboot-not-on", "host", action.Host, "reason", action.Reason)
		tx.Emit(entry.Event{
			Kind:     "reboot-not-on",
			Severity: entry.SeverityAlert,
			Cluster:  action.Cluster,
			Host:     action.Host,
			Request:  request.ID,
			Action:   action.ID,
			Message:  text,
		})
		tx.endRequest(request.ID, StatusDone, "", text)
	case action.Outcome == OutcomeConfirmed:
		tx.endRequest(request.ID, StatusDone, "", action.Reason)
	default:
		tx.endRequest(request.ID, StatusFailed, "", action.Reason)
	}
}
