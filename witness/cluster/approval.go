package cluster

import (
	"cmp"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// The approval policies. They determine which requests need approval by a second user.
const (
	ApprovalNone      = "none"       // No request needs approval. This is the default.
	ApprovalOverrides = "overrides"  // Overrides of a rule and confirmations of a power-off need approval.
	ApprovalTwoPerson = "two-person" // Every power-off and every confirmation needs approval.
)

// DefaultApprovalTimeout is how long a request waits for approval unless the configuration sets
// another limit. A later approval would apply to a different situation.
const DefaultApprovalTimeout = 15 * time.Minute

// Approve is the Raft log command with which a second user approves or denies a waiting request.
type Approve struct {
	Request uint64 `json:"request"`
	By      string `json:"by"`
	Reason  string `json:"reason"`
	// Deny refuses the request. Any user who may approve may also deny, including the author.
	Deny bool `json:"deny,omitempty"`

	Principal string `json:"principal,omitempty"` // Principal is the authenticated identity of the approver.
	// OnBehalfOf is the unverified name that the user of a break-glass session gave.
	OnBehalfOf string `json:"for,omitempty"`

	Accounts entry.Accounts `json:"accounts,omitempty"` // Accounts has the same meaning as in entry.Actor.

	Credential entry.Credential `json:"credential,omitzero"`
}

// CommandName returns the name of the command in the Raft log.
func (Approve) CommandName() string { return "approve" }

// Approval records which user approved a request, and when.
type Approval struct {
	By     string     `json:"by"`
	Reason string     `json:"reason"`
	At     entry.Time `json:"at"`
	Wall   int64      `json:"wall"`
	Index  uint64     `json:"index"`

	// Principal and Credential are checked again until the request starts.
	Principal  string           `json:"principal,omitempty"`
	Credential entry.Credential `json:"credential,omitzero"`
}

// needsApproval reports whether the approval policy requires a second user for a request that has
// no approval yet. A service account that acts for a member with the cluster's vote is authorized
// by that vote, as long as it overrides no rule.
func (s *Registry) needsApproval(request *Request) bool {
	placement, ok := s.approvalScope(request)
	if !ok || len(request.Approvals) > 0 {
		return false
	}
	isHighRisk := request.Kind == RequestConfirmOff || len(request.Override) > 0
	policy, _ := s.Config.ApprovalPolicy(s.Cluster(placement.Cluster).Spec)
	switch policy {
	case ApprovalOverrides:
		return isHighRisk
	case ApprovalTwoPerson:
		return isHighRisk || (!s.isAuthorizedByVote(request) && request.powersOff())
	}
	return false
}

// approvalScope returns the placement whose cluster sets the approval policy for a request, or
// false if no policy applies. A switchover is subject to a policy only if it accepts data loss.
func (s *Registry) approvalScope(request *Request) (host.Placement, bool) {
	if c := s.Cluster(request.Cluster); c != nil && request.acceptsLoss(c) {
		return host.Placement{Cluster: c.Name}, true
	}
	placement, ok := s.Placements[request.Host]
	return placement, ok
}

// isAuthorizedByVote reports whether a request relies on the vote of the member that it names as
// its requester, as the request of a fence agent does. Any user could name the primary as the
// requester, so this does not exempt an authenticated user from any rule.
func (s *Registry) isAuthorizedByVote(request *Request) bool {
	return request.Requester != "" && s.AccessChecker.CanActForMember(request.Principal)
}

// approvalTimeout returns how long a request waits for approval by a second user.
func (s *Registry) approvalTimeout(request *Request) time.Duration {
	wait := DefaultApprovalTimeout
	if placement, ok := s.approvalScope(request); ok {
		_, wait = s.Config.ApprovalPolicy(s.Cluster(placement.Cluster).Spec)
	}
	return wait
}

// awaitApproval puts a request into StatusAwaitingApproval, sets the time at which the wait ends,
// and emits an event that asks for the approval.
func (tx Tx) awaitApproval(id uint64) {
	r := tx.State.Request(id)
	wait := tx.State.approvalTimeout(r)
	// The wait ends at the request's deadline at the latest, because the request could not start
	// after that.
	if r.Deadline != 0 {
		wait = min(wait, max(r.Deadline.Sub(tx.State.Elapsed()), 0).Round(time.Second))
	}
	tx.editRequest(id, func(r *Request) {
		r.Status = StatusAwaitingApproval
		r.ApprovalExpiresAt = tx.State.Now.Add(wait)
	})
	tx.Emit(entry.Event{
		Kind: "approval-required", Severity: entry.SeverityWarn, Cluster: r.Cluster, Host: r.Host, Request: id,
		Rule: "approval.two-person",
		Message: message.New("request.needs-approval",
			"request", id, "by", r.By, "kind", r.Kind, "target", cmp.Or(r.Host, r.Cluster),
			"wait_seconds", wait),
	})
}

// applyApprove applies an approval or a denial. An approval only makes the request pending again.
// The Raft leader then decides whether to execute it.
func (tx Tx) applyApprove(cmd Approve) {
	if err := cmd.validate(); err != nil {
		tx.Err = err
		return
	}
	if tx.Err = tx.State.AccessChecker.CheckPrincipalExists(cmd.Principal); tx.Err != nil {
		return
	}
	request := tx.State.Request(cmd.Request)
	switch {
	case request == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "request %d does not exist or is no longer stored", cmd.Request)
	case request.Status != StatusAwaitingApproval:
		tx.Err = entry.Errorf(entry.CodeConflict, "request %d is not waiting for approval. Its status is %s",
			request.ID, request.Status)
	case tx.State.Now >= request.ApprovalExpiresAt:
		tx.Err = entry.Refusedf("approval.expired",
			"request %d expired before it was approved. Submit the request again", request.ID)
		tx.endRequest(request.ID, StatusRefused, "approval.expired", message.New("request.approval-expired"))
	case cmd.Deny:
		tx.endRequest(request.ID, StatusRefused, "approval.denied",
			message.New("request.denied", "by", cmd.By, "reason", cmd.Reason))
	case tx.State.recheckRequest(request) != nil:
		// The target or the permissions have changed while the request waited.
		tx.Err = tx.State.recheckRequest(request)
		tx.endRequest(request.ID, StatusRefused, tx.Err.Rule, tx.Err.Cause())
	case tx.State.IsSelfApproval(request, &cmd):
		tx.Err = entry.Refuse("approval.two-person", message.New("approval.own-request",
			"author", request.By, "request", request.ID, "explanation", tx.State.SelfApprovalReason(request, &cmd)))
	default:
		tx.recordApproval(request.ID, cmd)
	}
	tx.ID = cmd.Request
}

// recordApproval adds an approval to a request and makes the request pending again. It starts no
// action, because the state may have changed while the request waited, so the rules must be
// evaluated again.
func (tx Tx) recordApproval(id uint64, cmd Approve) {
	tx.editRequest(id, func(r *Request) {
		r.Status = StatusPending
		// A request expires if the witnesses are without a Raft leader for too long. That time is
		// now counted from the approval.
		r.Leaderless = tx.State.Leaderless
		// The default deadline included the wait for approval. That wait is over, so the request
		// has at most DefaultStartTimeout left to start.
		if r.Timeout == 0 {
			r.Deadline = min(r.Deadline, tx.State.Elapsed().Add(DefaultStartTimeout))
		}
		r.Approvals = append(append([]Approval(nil), r.Approvals...), Approval{
			By: cmd.By, Reason: cmd.Reason, At: tx.State.Now, Wall: tx.State.Wall, Index: tx.Entry.Index,
			Principal: cmd.Principal, Credential: cmd.Credential,
		})
	})
	r := tx.State.Request(id)
	tx.Emit(entry.Event{
		Kind: "approved", Severity: entry.SeverityWarn, Cluster: r.Cluster, Host: r.Host, Request: id,
		Rule: "approval.two-person",
		Message: message.New("request.approved",
			"by", cmd.By, "request", id, "requester", r.By, "kind", r.Kind, "host", r.Host, "reason", cmd.Reason),
	})
}

// validate returns one error that lists all missing or oversized fields, or nil.
func (c *Approve) validate() *entry.Error {
	var problems []string
	if strings.TrimSpace(c.By) == "" {
		problems = append(problems, "the name of the approver is required (--by)")
	}
	if strings.TrimSpace(c.Reason) == "" {
		problems = append(problems, "a reason is required (--reason)")
	}
	if len(c.By) > 500 || len(c.Reason) > 500 {
		problems = append(problems, "--by and --reason can have at most 500 characters each")
	}
	if len(problems) > 0 {
		return entry.Errorf(entry.CodeInvalid, "%s", strings.Join(problems, "; "))
	}
	return nil
}

// Requester returns the author and a description of the command for the audit log.
func (c Approve) Requester() (by string, what message.Message) {
	if c.Deny {
		return c.By, message.New("command.deny", "request", c.Request)
	}
	return c.By, message.New("command.approve", "request", c.Request)
}
