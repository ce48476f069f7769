package change

import (
	"cmp"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Policy is the section change_review of the configuration. The zero value requires nothing.
//
// Its settings are strings and not Booleans, so that a file can turn them off. A section that
// consists only of zero values counts as omitted.
type Policy struct {
	// Ticket is TicketOptional (the default) or TicketRequired.
	Ticket string `json:"ticket,omitempty" yaml:"ticket,omitempty"`
	// Approval is ApprovalNone (the default) or ApprovalTwoPerson.
	Approval string `json:"approval,omitempty" yaml:"approval,omitempty"`
	// ApprovalTimeout is how long a change waits for approval. The default is 24 hours.
	ApprovalTimeout entry.Duration `json:"approval_timeout,omitempty" yaml:"approval_timeout,omitempty"`
	// DuringFreeze is FreezeBlock or FreezeAllow. The default is FreezeBlock if a ticket or an
	// approval is required.
	DuringFreeze string `json:"during_freeze,omitempty" yaml:"during_freeze,omitempty"`
}

// These are the values of the settings of a [Policy].
const (
	TicketOptional    = "optional"
	TicketRequired    = "required"
	ApprovalNone      = "none"
	ApprovalTwoPerson = "two-person"
	FreezeAllow       = "allow"
	FreezeBlock       = "block"
)

// These are the default and the limits of [Policy.ApprovalTimeout].
const (
	defaultApprovalTimeout = 24 * time.Hour
	minApprovalTimeout     = time.Minute
	maxApprovalTimeout     = 30 * 24 * time.Hour
)

// These are the IDs of the rules that refuse a change or a decision about a change. A freeze
// refuses under the ID "freeze.NAME".
const (
	RuleTicket       = "change.ticket"
	RuleReason       = "change.reason"
	RuleIdentity     = "change.identity"
	RuleSecondPerson = "change.two-person"
	RuleExpired      = "change.expired"
	RuleLimit        = "change.limit"
)

// RequiresTicket reports whether a change must name a ticket.
func (p Policy) RequiresTicket() bool { return p.Ticket == TicketRequired }

// RequiresApproval reports whether a second user must approve a change.
func (p Policy) RequiresApproval() bool { return p.Approval == ApprovalTwoPerson }

// RespectsFreezes reports whether change freezes block changes of the configuration.
func (p Policy) RespectsFreezes() bool {
	if p.DuringFreeze == "" {
		return p.RequiresTicket() || p.RequiresApproval()
	}
	return p.DuringFreeze == FreezeBlock
}

// IsEnabled reports whether the policy requires anything.
func (p Policy) IsEnabled() bool {
	return p.RequiresTicket() || p.RequiresApproval() || p.RespectsFreezes()
}

// EffectiveTimeout returns how long a change waits for approval.
func (p Policy) EffectiveTimeout() time.Duration {
	return cmp.Or(time.Duration(p.ApprovalTimeout), defaultApprovalTimeout)
}

// Validate adds the errors in a policy to v.
func Validate(v *host.Validator, p Policy) {
	v.OneOf("change_review.ticket", p.Ticket, "", TicketOptional, TicketRequired)
	v.OneOf("change_review.approval", p.Approval, "", ApprovalNone, ApprovalTwoPerson)
	v.OneOf("change_review.during_freeze", p.DuringFreeze, "", FreezeBlock, FreezeAllow)
	if timeout := p.EffectiveTimeout(); timeout < minApprovalTimeout || timeout > maxApprovalTimeout {
		v.Add("change_review.approval_timeout", "`approval_timeout` must be between 1m and 30d")
	}
}

// Requirements is what the current policy demands of one change.
type Requirements struct {
	Policy Policy
	// Freezes names the change freezes that block the change now.
	Freezes []string
}

// checkSubmission returns an error unless an author may submit the change. A change that has to wait
// for approval may be submitted during a freeze, because the freeze then blocks its approval.
func (r *Requirements) checkSubmission(author *entry.Attribution, isEmergency bool) *entry.Error {
	isIdentified := author.Principal != "" && author.Principal != access.BreakGlassName
	switch {
	case isEmergency && strings.TrimSpace(author.Reason) == "":
		return entry.Refuse(RuleReason, message.New("review.needs-reason"))
	case isEmergency:
		return nil
	case r.Policy.RequiresTicket() && strings.TrimSpace(author.Ticket) == "":
		return entry.Refuse(RuleTicket, message.New("review.needs-ticket"))
	case !r.Policy.RequiresApproval():
		return r.checkFreezes()
	case !isIdentified:
		return entry.Refuse(RuleIdentity, message.New("review.anonymous-author"))
	}
	return nil
}

// checkFreezes returns an error if a freeze blocks the change.
func (r *Requirements) checkFreezes() *entry.Error {
	if len(r.Freezes) == 0 {
		return nil
	}
	return entry.Refuse("freeze."+r.Freezes[0], message.New("review.frozen", "freeze", r.Freezes[0]))
}
