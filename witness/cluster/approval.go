package cluster

import (
	"cmp"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// The policies of approval by a second person.
const (
	ApprovalNone      = "none"       // nobody is asked; the default
	ApprovalOverrides = "overrides"  // for orders that override a rule, and for confirmations
	ApprovalTwoPerson = "two-person" // for every power-off and every confirmation
)

// DefaultApprovalTimeout is how long an order waits for a second person.
const DefaultApprovalTimeout = 15 * time.Minute // by default; older approvals would be of another situation

// Approve is the word of a second person on a request that waits for it.
type Approve struct {
	Request uint64 `json:"request"`
	By      string `json:"by"`
	Reason  string `json:"reason"`
	Deny    bool   `json:"deny,omitempty"` // anybody who may approve may deny, the author too

	Principal  string `json:"principal,omitempty"` // whose identity was checked
	OnBehalfOf string `json:"for,omitempty"`       // of a break-glass session: the person, as they said

	Accounts entry.Accounts `json:"accounts,omitempty"` // see entry.Actor

	Credential entry.Credential `json:"credential,omitzero"`
}

func (Approve) CommandName() string { return "approve" }

// Approval records who agreed to a request, and when.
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

// wantsApproval says whether the policy of the host's cluster asks for a second
// person, and nobody has agreed yet. A program that asks for a member which
// holds the vote is authorised by that vote, as long as it overrides nothing.
func (s *Registry) wantsApproval(r *Request) bool {
	ref, ok := s.about(r)
	if !ok || len(r.Approvals) > 0 {
		return false
	}
	grave := r.Kind == RequestConfirmOff || len(r.Override) > 0
	policy, _ := s.Config.ApprovalPolicy(s.Cluster(ref.Cluster).Spec)
	switch policy {
	case ApprovalOverrides:
		return grave
	case ApprovalTwoPerson:
		return grave || !s.byVote(r) && r.powersOff()
	}
	return false
}

// about returns whose policy of approval holds for a request. Of switchovers only one that accepts a loss has any.
func (s *Registry) about(r *Request) (host.Placement, bool) {
	if c := s.Cluster(r.Cluster); c != nil && r.acceptsLoss(c) {
		return host.Placement{Cluster: c.Name}, true
	}
	ref, ok := s.Placements[r.Host]
	return ref, ok
}

// byVote says whether a request stands on the vote of a member. Anybody could
// name the holder as requester; of a person whose identity was checked it takes
// nothing away.
func (s *Registry) byVote(r *Request) bool {
	return r.Requester != "" && s.AccessChecker.CanActForMember(r.Principal)
}

// approvalTime is how long a request waits for a second person.
func (s *Registry) approvalTime(r *Request) time.Duration {
	wait := DefaultApprovalTimeout
	if ref, ok := s.about(r); ok {
		_, wait = s.Config.ApprovalPolicy(s.Cluster(ref.Cluster).Spec)
	}
	return wait
}

// awaitApproval lets a request wait for a second person.
func (tx Tx) awaitApproval(id uint64) {
	r := tx.State.Request(id)
	wait := tx.State.approvalTime(r)
	if r.Deadline != 0 { // nobody is asked to agree to what could not be begun any more
		wait = min(wait, max(r.Deadline.Sub(tx.State.Elapsed()), 0).Round(time.Second))
	}
	tx.editRequest(id, func(r *Request) { r.Status, r.ApprovalExpiresAt = StatusAwaitingApproval, tx.State.Now.Add(wait) })
	tx.Emit(entry.Event{
		Kind: "approval-required", Severity: entry.SeverityWarn, Cluster: r.Cluster, Host: r.Host, Request: id,
		Rule: "approval.two-person",
		Message: message.New("request.needs-approval",
			"request", id, "by", r.By, "kind", r.Kind, "target", cmp.Or(r.Host, r.Cluster),
			"wait_seconds", wait),
	})
}

// approve takes the word of a second person.
// It only makes the request pending again; the leader's plan carries it out.
func (tx Tx) approve(c Approve) {
	if err := c.validate(); err != nil {
		tx.Err = err
		return
	}
	if tx.Err = tx.State.AccessChecker.CheckPrincipalExists(c.Principal); tx.Err != nil {
		return
	}
	r := tx.State.Request(c.Request)
	switch {
	case r == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "request %d does not exist or is no longer stored", c.Request)
	case r.Status != StatusAwaitingApproval:
		tx.Err = entry.Errorf(entry.CodeConflict, "request %d is not waiting for approval. Its status is %s", r.ID, r.Status)
	case tx.State.Now >= r.ApprovalExpiresAt:
		tx.Err = entry.Refusedf("approval.expired", "request %d expired before it was approved. Submit the request again", r.ID)
		tx.endRequest(r.ID, StatusRefused, "approval.expired", message.New("request.approval-expired"))
	case c.Deny:
		tx.endRequest(r.ID, StatusRefused, "approval.denied", message.New("request.denied", "by", c.By, "reason", c.Reason))
	case tx.State.recheck(r) != nil:
		tx.Err = tx.State.recheck(r)
		tx.endRequest(r.ID, StatusRefused, tx.Err.Rule, tx.Err.Cause())
	case tx.State.IsSelfApproval(r, &c):
		tx.Err = entry.Refuse("approval.two-person", message.New("approval.own-request",
			"author", r.By, "request", r.ID, "explanation", tx.State.SelfApprovalReason(r, &c)))
	default:
		tx.agree(r.ID, c)
	}
	tx.ID = c.Request
}

// agree makes the request pending again, not planned: things may have changed while it waited.
func (tx Tx) agree(id uint64, c Approve) {
	tx.editRequest(id, func(r *Request) {
		r.Status, r.Leaderless = StatusPending, tx.State.Leaderless // and its rules are looked at again
		if r.Timeout == 0 {
			r.Deadline = min(r.Deadline, tx.State.Elapsed().Add(DefaultStartTimeout))
		}
		r.Approvals = append(append([]Approval(nil), r.Approvals...), Approval{
			By: c.By, Reason: c.Reason, At: tx.State.Now, Wall: tx.State.Wall, Index: tx.Entry.Index,
			Principal: c.Principal, Credential: c.Credential,
		})
	})
	r := tx.State.Request(id)
	tx.Emit(entry.Event{
		Kind: "approved", Severity: entry.SeverityWarn, Cluster: r.Cluster, Host: r.Host, Request: id,
		Rule: "approval.two-person",
		Message: message.New("request.approved",
			"by", c.By, "request", id, "requester", r.By, "kind", r.Kind, "host", r.Host, "reason", c.Reason),
	})
}

func (c *Approve) validate() *entry.Error {
	var faults []string
	if strings.TrimSpace(c.By) == "" {
		faults = append(faults, "the name of the approver is required (--by)")
	}
	if strings.TrimSpace(c.Reason) == "" {
		faults = append(faults, "a reason is required (--reason)")
	}
	if len(c.By) > 500 || len(c.Reason) > 500 {
		faults = append(faults, "--by and --reason can have at most 500 characters each")
	}
	if len(faults) > 0 {
		return entry.Errorf(entry.CodeInvalid, "%s", strings.Join(faults, "; "))
	}
	return nil
}

func (c Approve) Requester() (by string, what message.Message) {
	if c.Deny {
		return c.By, message.New("command.deny", "request", c.Request)
	}
	return c.By, message.New("command.approve", "request", c.Request)
}
