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

// An order has one moment from which on there is no way back: the entry [Begin], which its executor commits before the first
// command to a device. The log puts it before or after a [Cancel], and before or after the deadline, so all witnesses and
// whoever gave the order agree on which came first.

// DefaultStartTimeout is how long an order without a timeout may take to be begun, beside the wait for a second person.
const DefaultStartTimeout = 30 * time.Second

// RuleCanceled ends a request that was taken back.
const RuleCanceled = "request.cancelled"

// Effect says what the request has done so far.
func (r *Request) Effect() api.Effect {
	// Without a deadline no entry says when a device is told: any plan may have.
	begun := r.Started || r.Deadline == 0 && (r.Status == StatusRunning || r.Status == StatusFailed || r.PowerOffAction != "")
	switch {
	case r.Status == StatusDone:
		return api.EffectDone
	case r.IsOpen() && begun:
		return api.EffectStarted
	case r.IsOpen():
		return api.EffectPending
	case begun:
		return api.EffectUnknown
	}
	return api.EffectNone
}

// StartTimeout returns for how long after its arrival at a witness a request may be begun.
func (s *Registry) StartTimeout(r *Request) time.Duration {
	if r.Timeout == 0 && s.wantsApproval(r) {
		return s.approvalTime(r) + DefaultStartTimeout
	}
	return cmp.Or(r.Timeout, DefaultStartTimeout)
}

// tooLate returns the rule by which a request must not start any more at a cluster time, or "". The
// request is too late if its deadline has passed, or if its preconditions or permissions have
// changed. Apply calls this too, so a change needs a new feature level.
func (s *Registry) tooLate(r *Request, now entry.Time) (rule string, why message.Message) {
	deadline := r.Deadline
	if deadline == 0 && r.Timeout > 0 {
		deadline = r.At.Add(r.Leaderless).Add(r.Timeout)
	}
	stale := s.recheck(r)
	switch absence, forsaken := s.LeaderlessTooLong(r.Leaderless); {
	case r.Effect() != api.EffectPending: // This includes the power-on of a reboot, which must follow.
	case r.SpareOnly && s.NotSpareReason(r.Host) != message.None:
		return RuleSpare, s.NotSpareReason(r.Host)
	case stale != nil:
		return stale.Rule, stale.Cause()
	case r.Status == StatusAwaitingApproval: // It has its own time limit.
	case forsaken:
		return "request.late", message.New("request.late", "cause", absence)
	case deadline != 0 && now.Add(s.Leaderless) > deadline:
		return "request.timeout", message.New("request.timeout", "timeout_seconds", cmp.Or(r.Timeout, DefaultStartTimeout))
	}
	return "", message.None
}

// timeLeft is the Limit of an action for a request; a second at least, or it would fail without having been tried.
func (s *Registry) timeLeft(r *Request) time.Duration {
	if r == nil || r.Timeout == 0 {
		return 0
	}
	return max(r.At.Add(r.Timeout).Sub(s.Now), time.Second)
}

// waitingFor returns the open requests that share an action.
func (s *Registry) waitingFor(action string) (out []*Request) {
	for id := range s.openRequests.All() {
		if r := s.Request(id); r.Action == action {
			out = append(out, r)
		}
	}
	return out
}

// markBegun takes the way back from a request.
func (tx Tx) markBegun(id uint64) {
	tx.editRequest(id, func(r *Request) { r.Started = r.Deadline != 0 })
}

// StartAction says that the executor of a revocable action gives the first command to a device now. It gives none unless this
// entry is taken.
type StartAction struct {
	Action string `json:"action"`
}

func (StartAction) CommandName() string { return "begin" }

// withdrawLate ends the requests of a revocable action whose time is over.
func (tx Tx) withdrawLate(action string) {
	if act := tx.State.Action(action); act != nil && act.Cancelable {
		for _, r := range tx.State.waitingFor(act.ID) {
			if rule, why := tx.State.tooLate(r, tx.State.Now); rule != "" {
				tx.withdraw(r, rule, why)
			}
		}
	}
}

func (tx Tx) begin(c StartAction) {
	tx.withdrawLate(c.Action)
	act := tx.State.Action(c.Action)
	if act == nil || act.Outcome != OutcomePending {
		tx.Err = entry.Errorf(entry.CodeConflict, "the power action %s is no longer pending", c.Action)
		return
	}
	begun := *act
	begun.Cancelable = false
	tx.State.actions = tx.State.actions.Set(act.ID, &begun)
	for _, r := range tx.State.waitingFor(act.ID) {
		tx.markBegun(r.ID)
	}
}

// CancelRequest takes a request back. One that has ended without effect stays as it is; one that is begun answers a conflict.
type CancelRequest struct {
	Request   uint64 `json:"request"`
	By        string `json:"by"`
	Reason    string `json:"reason"`
	Principal string `json:"principal,omitempty"` // whose identity was checked
}

func (CancelRequest) CommandName() string { return "cancel" }

func (c CancelRequest) Requester() (by string, what message.Message) {
	return c.By, message.New("command.cancel", "request", c.Request)
}

func (tx Tx) cancel(c CancelRequest) {
	r := tx.State.Request(c.Request)
	tx.ID = c.Request
	switch gone := tx.State.AccessChecker.CheckPrincipalExists(c.Principal); {
	case strings.TrimSpace(c.By) == "" || strings.TrimSpace(c.Reason) == "" || max(len(c.By), len(c.Reason)) > textutil.MaxNoteBytes:
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"canceling requires a name (--by) and a reason (--reason) of at most %d characters each", textutil.MaxNoteBytes)
	case gone != nil:
		tx.Err = gone
	case r == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "request %d does not exist or is no longer stored", c.Request)
	case r.Effect() == api.EffectPending:
		tx.withdraw(r, RuleCanceled, message.New("request.cancelled", "by", c.By, "reason", c.Reason))
	case r.Effect() != api.EffectNone:
		tx.Err = entry.Errorf(entry.CodeConflict,
			"cannot cancel request %d, because it has already started. Submit a new request to undo its effect", r.ID)
	}
}

// canInherit reports whether a request that has joined the action of another request would have
// passed the same rules by itself. Only then may the action continue without that other request.
func (s *Registry) canInherit(heir, owner *Request) bool {
	sameAuthority := heir.Requester == owner.Requester && s.byVote(heir) == s.byVote(owner)
	sameRules := heir.Kind == owner.Kind && heir.Execution == owner.Execution
	lacksOverride := slices.ContainsFunc(owner.Override, func(rule string) bool { return !heir.Overrides(rule) })
	needsMore := lacksOverride || s.wantsApproval(heir)
	return sameAuthority && sameRules && !needsMore
}

// withdraw ends a request whose device has not received a command. Its action ends too, unless
// another request can inherit it.
func (tx Tx) withdraw(r *Request, rule string, why message.Message) {
	tx.endRequest(r.ID, StatusRefused, rule, why)
	old := tx.State.Action(r.Action)
	if old == nil || !old.Cancelable {
		return
	}
	act := *old
	if r.ID != act.Request {
		return // The request had only joined the action.
	}
	joined := tx.State.waitingFor(act.ID)
	if i := slices.IndexFunc(joined, func(o *Request) bool { return tx.State.canInherit(o, r) }); i >= 0 {
		act.Request = joined[i].ID
		act.Timeout = tx.State.timeLeft(joined[i])
		tx.State.actions = tx.State.actions.Set(act.ID, &act)
		return
	}
	for _, o := range joined { // Joining skips the rules and the approval, so these are judged again.
		tx.editRequest(o.ID, func(o *Request) { o.Status, o.Action = StatusPending, "" })
	}
	ended := tx.recordOutcome(&act, ActionResult{Outcome: OutcomeRefused, EvidenceKind: host.EvidenceUnknown},
		message.New("fencing.withdrawn", "reason", why))
	tx.uncountOff(ended)
	// A failover that waited for it decides anew. Nothing was tried, so this counts as no attempt.
	if c := tx.State.Cluster(act.Cluster); c != nil && c.PendingFence != nil && c.PendingFence.Action == act.ID {
		c = tx.CopyCluster(c.Name)
		g := *c.PendingFence
		g.Action = ""
		c.PendingFence = &g
		tx.Put(c, true)
	}
}
