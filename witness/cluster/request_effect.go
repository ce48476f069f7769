package cluster

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// A request has one point of no return: the [StartAction] entry, which its executor commits before
// it sends the first command to a device. The Raft log orders that entry before or after a
// [CancelRequest], and before or after the deadline. All witnesses and the author therefore agree
// on which came first.

// DefaultStartTimeout is the time within which a request without a timeout must start, not counting
// the wait for approval.
const DefaultStartTimeout = 30 * time.Second

// RuleCanceled is the rule that ends a canceled request.
const RuleCanceled = "request.cancelled"

// Effect reports what the request has done so far. While the result is api.EffectPending or
// api.EffectNone, no fence device has received a command for the request (safety rule 11).
func (r *Request) Effect() api.Effect {
	// A request without a deadline has no StartAction entry, so a device may have received a
	// command as soon as the request was accepted.
	wasAccepted := r.Status == StatusRunning || r.Status == StatusFailed || r.PowerOffAction != ""
	started := r.Started || (r.Deadline == 0 && wasAccepted)
	switch {
	case r.Status == StatusDone:
		return api.EffectDone
	case r.IsOpen() && started:
		return api.EffectStarted
	case r.IsOpen():
		return api.EffectPending
	case started:
		return api.EffectUnknown
	}
	return api.EffectNone
}

// StartTimeout returns how long after its arrival at a witness a request may still start.
func (s *Registry) StartTimeout(request *Request) time.Duration {
	if request.Timeout == 0 && s.needsApproval(request) {
		return s.approvalTimeout(request) + DefaultStartTimeout
	}
	return cmp.Or(request.Timeout, DefaultStartTimeout)
}

// startRefusal returns the rule that forbids a request to start at the given cluster time, and the
// reason. The rule is "" if the request may start or has already started. A request is refused if
// its deadline has passed, if the witnesses had no Raft leader for too long, or if its
// preconditions or permissions have changed. A request with SpareOnly is also refused if its host
// is no longer a spare, for example because it now runs a primary.
//
// Cluster time stands still without a Raft leader, but deadlines do not. The total time without a
// leader (Leaderless) is therefore added to each cluster time before the comparison.
//
// Apply calls this method too, so a change of its behavior needs a new feature level.
func (s *Registry) startRefusal(request *Request, now entry.Time) (rule string, reason message.Message) {
	deadline := request.Deadline
	if deadline == 0 && request.Timeout > 0 {
		deadline = request.At.Add(request.Leaderless).Add(request.Timeout)
	}
	stale := s.recheckRequest(request)
	absence, leaderlessTooLong := s.LeaderlessTooLong(request.Leaderless)
	switch {
	// The request has started or ended. This includes the power-on of a reboot, which must follow
	// its power-off.
	case request.Effect() != api.EffectPending:
	case request.SpareOnly && s.NotSpareReason(request.Host) != message.None:
		return RuleSpare, s.NotSpareReason(request.Host)
	case stale != nil:
		return stale.Rule, stale.Cause()
	case request.Status == StatusAwaitingApproval: // The wait for approval has its own time limit.
	case leaderlessTooLong:
		return "request.late", message.New("request.late", "cause", absence)
	case deadline != 0 && now.Add(s.Leaderless) > deadline:
		return "request.timeout", message.New("request.timeout", "timeout_seconds",
			cmp.Or(request.Timeout, DefaultStartTimeout))
	}
	return "", message.None
}

// remainingTimeout returns the Action.Timeout for a request, or 0 if the request is nil or has no
// timeout. It is otherwise at least one second, so that the action does not fail without having
// been tried.
func (s *Registry) remainingTimeout(request *Request) time.Duration {
	if request == nil || request.Timeout == 0 {
		return 0
	}
	return max(request.At.Add(request.Timeout).Sub(s.Now), time.Second)
}

// requestsWaitingFor returns the open requests that share an action.
func (s *Registry) requestsWaitingFor(action string) (out []*Request) {
	for id := range s.openRequests.All() {
		if r := s.Request(id); r.Action == action {
			out = append(out, r)
		}
	}
	return out
}

// markStarted records that a request can no longer be canceled. Started is only tracked for
// requests with a deadline.
func (tx Tx) markStarted(id uint64) {
	tx.editRequest(id, func(r *Request) { r.Started = r.Deadline != 0 })
}

// StartAction is the Raft log command with which the executor of a cancelable action announces its
// first command to a device. The executor sends no command unless this entry is accepted.
type StartAction struct {
	Action string `json:"action"`
}

// CommandName returns the name of the command in the Raft log.
func (StartAction) CommandName() string { return "begin" }

// withdrawUnstartable refuses the requests of a cancelable action that must no longer start, for
// example because their deadline has passed. That may end the action too.
func (tx Tx) withdrawUnstartable(action string) {
	if act := tx.State.Action(action); act != nil && act.Cancelable {
		for _, r := range tx.State.requestsWaitingFor(act.ID) {
			if rule, reason := tx.State.startRefusal(r, tx.State.Now); rule != "" {
				tx.withdrawRequest(r, rule, reason)
			}
		}
	}
}

// applyStartAction makes a pending action and its requests irrevocable. It first withdraws the
// requests that must no longer start, and returns a conflict if the action is then no longer
// pending.
func (tx Tx) applyStartAction(cmd StartAction) {
	tx.withdrawUnstartable(cmd.Action)
	act := tx.State.Action(cmd.Action)
	if act == nil || act.Outcome != OutcomePending {
		tx.Err = entry.Errorf(entry.CodeConflict, "cannot start the power action %s, because it has already "+
			"finished or was canceled", cmd.Action)
		return
	}
	started := *act
	started.Cancelable = false
	tx.State.storeAction(&started)
	for _, r := range tx.State.requestsWaitingFor(act.ID) {
		tx.markStarted(r.ID)
	}
}

// CancelRequest is the Raft log command that cancels a request. A request that has ended without
// effect stays as it is. For a request that has started, the command returns a conflict.
type CancelRequest struct {
	Request uint64 `json:"request"`
	By      string `json:"by"`
	Reason  string `json:"reason"`
	// Principal is the authenticated identity of the user who cancels.
	Principal string `json:"principal,omitempty"`
}

// CommandName returns the name of the command in the Raft log.
func (CancelRequest) CommandName() string { return "cancel" }

// Requester returns the author and a description of the command for the audit log.
func (c CancelRequest) Requester() (by string, what message.Message) {
	return c.By, message.New("command.cancel", "request", c.Request)
}

// applyCancelRequest withdraws a request that has had no effect yet. See [CancelRequest].
func (tx Tx) applyCancelRequest(cmd CancelRequest) {
	r := tx.State.Request(cmd.Request)
	tx.ID = cmd.Request
	principalErr := tx.State.AccessChecker.CheckPrincipalExists(cmd.Principal)
	isIncomplete := strings.TrimSpace(cmd.By) == "" || strings.TrimSpace(cmd.Reason) == ""
	isTooLong := max(len(cmd.By), len(cmd.Reason)) > textutil.MaxNoteBytes
	switch {
	case isIncomplete || isTooLong:
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"canceling requires a name (--by) and a reason (--reason) of at most %d characters each",
			textutil.MaxNoteBytes)
	case principalErr != nil:
		tx.Err = principalErr
	case r == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "request %d does not exist or is no longer stored", cmd.Request)
	case r.Effect() == api.EffectPending:
		tx.withdrawRequest(r, RuleCanceled, message.New("request.cancelled", "by", cmd.By, "reason", cmd.Reason))
	case r.Effect() != api.EffectNone:
		tx.Err = entry.Errorf(entry.CodeConflict,
			"cannot cancel request %d, because it has already started. Submit a new request to undo its effect", r.ID)
	}
}

// canInherit reports whether a request that has joined the action of another request would have
// passed the same rules by itself. Only then may the action continue without that other request.
func (s *Registry) canInherit(heir, owner *Request) bool {
	sameAuthority := heir.Requester == owner.Requester && s.isAuthorizedByVote(heir) == s.isAuthorizedByVote(owner)
	sameRules := heir.Kind == owner.Kind && heir.Execution == owner.Execution
	lacksOverride := slices.ContainsFunc(owner.Override, func(rule string) bool { return !heir.Overrides(rule) })
	needsMore := lacksOverride || s.needsApproval(heir)
	return sameAuthority && sameRules && !needsMore
}

// withdrawRequest refuses a request whose device has not received a command. Its action ends too,
// unless another request can inherit it.
func (tx Tx) withdrawRequest(request *Request, rule string, reason message.Message) {
	tx.endRequest(request.ID, StatusRefused, rule, reason)
	old := tx.State.Action(request.Action)
	if old == nil || !old.Cancelable {
		return
	}
	act := *old
	if request.ID != act.Request {
		return // The request had only joined the action.
	}
	joined := tx.State.requestsWaitingFor(act.ID)
	if i := slices.IndexFunc(joined, func(o *Request) bool { return tx.State.canInherit(o, request) }); i >= 0 {
		act.Request = joined[i].ID
		act.Timeout = tx.State.remainingTimeout(joined[i])
		tx.State.storeAction(&act)
		return
	}
	// Joining skips the rules and the approval, so these requests are evaluated again.
	for _, o := range joined {
		tx.editRequest(o.ID, func(o *Request) {
			o.Status = StatusPending
			o.Action = ""
		})
	}
	ended := tx.recordOutcome(&act, ActionResult{Outcome: OutcomeRefused, EvidenceKind: host.EvidenceUnknown},
		message.New("fencing.withdrawn", "reason", reason))
	tx.uncountPowerOff(ended)
	// A failover that waited for the action needs a new decision. Nothing was tried, so this does
	// not count as an attempt.
	if c := tx.State.Cluster(act.Cluster); c != nil && c.PendingFence != nil && c.PendingFence.Action == act.ID {
		c = tx.CopyCluster(c.Name)
		pending := *c.PendingFence
		pending.Action = ""
		c.PendingFence = &pending
		tx.Put(c, true)
	}
}
