package change

import (
	"cmp"
	"strings"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Commands has the handlers of this package's commands, except for [Approve]. An approval changes the
// configuration, so it is applied together with the configuration commands.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(Tx.applyReject),
	entry.NewHandler(Tx.applyReview),
	entry.NewHandler(Tx.applyExpire),
}

// Verdict has the fields that all decisions about a change share. The principal, the reason and the
// ticket are in the attribution of the command.
type Verdict struct {
	Change     uint64           `json:"change"`
	By         string           `json:"by,omitempty"`
	Credential entry.Credential `json:"credential,omitzero"`
}

type (
	// Approve is the command that puts a pending change into effect.
	Approve struct {
		Verdict
		// InactiveFreezes has the same meaning as in [Request].
		InactiveFreezes []string `json:"inactive_freezes,omitempty"`
	}
	// Reject is the command that discards a pending change. The author may reject it too.
	Reject struct{ Verdict }
	// Review is the command that records the review of an emergency change.
	Review struct{ Verdict }
)

// CommandName implements [entry.Command].
func (Approve) CommandName() string { return "approve-change" }

// CommandName implements [entry.Command].
func (Reject) CommandName() string { return "reject-change" }

// CommandName implements [entry.Command].
func (Review) CommandName() string { return "review-change" }

// Requester implements [entry.Attributable].
func (c Approve) Requester() (by string, what message.Message) {
	return c.By, message.New("command.approve-change", "change", c.Change)
}

// Requester implements [entry.Attributable].
func (c Reject) Requester() (by string, what message.Message) {
	return c.By, message.New("command.reject-change", "change", c.Change)
}

// Requester implements [entry.Attributable].
func (c Review) Requester() (by string, what message.Message) {
	return c.By, message.New("command.review-change", "change", c.Change)
}

// Find returns the change that a verdict is about. It returns an error unless the change has the
// given status, and the sender of the current entry may decide about changes and has given a reason.
func (tx Tx) Find(v Verdict, status string) (*Change, *entry.Error) {
	who := tx.attribution()
	if strings.TrimSpace(v.By) == "" || strings.TrimSpace(who.Reason) == "" {
		return nil, entry.Errorf(entry.CodeInvalid, "your name (--by) and a reason (--reason) are required")
	}
	if who.Principal == "" && tx.Access.HasPrincipals() {
		return nil, entry.Refuse(RuleIdentity, message.New("review.anonymous-approver"))
	}
	if err := tx.checkMayApprove(v, ""); err != nil {
		return nil, err
	}
	switch c := tx.State.Get(v.Change); {
	case c == nil:
		return nil, entry.Errorf(entry.CodeNotFound,
			"change %d does not exist or is no longer stored. List the changes with `witnessctl change list`", v.Change)
	case c.Status != status:
		return nil, entry.Errorf(entry.CodeConflict,
			"change %d has the status '%s', but this action requires the status '%s'",
			c.ID, c.Status, status)
	default:
		return c, nil
	}
}

// checkMayApprove returns an error unless the sender of the current entry has the permission to
// approve for a cluster, or for everything if cluster is "".
func (tx Tx) checkMayApprove(v Verdict, cluster string) *entry.Error {
	need := entry.RequiredPermission{Permission: entry.PermissionApprove, Cluster: cluster}
	return tx.Access.Reauthorize(tx.attribution().Principal, v.Credential, need)
}

// CheckApproval returns an error unless the sender of the current entry may put a pending change into
// effect now. restrictedClusters lists the affected clusters whose tiers limit who may approve.
func (tx Tx) CheckApproval(c *Change, v Verdict, needs *Requirements, restrictedClusters []string) *entry.Error {
	if tx.hasExpired(c) {
		return entry.Refuse(RuleExpired, message.New("review.expired", "change", c.ID, "author", c.By))
	}
	if err := tx.checkSecondPerson(c, v); err != nil {
		return err
	}
	for _, name := range restrictedClusters {
		if err := tx.checkMayApprove(v, name); err != nil {
			return err
		}
	}
	// The change takes effect in its author's name, so the author must still be allowed to make it.
	configure := entry.RequiredPermission{Permission: string(access.PermissionConfigure)}
	if err := tx.Access.Reauthorize(c.Author.Principal, c.Credential, configure); err != nil {
		return err
	}
	return needs.checkFreezes()
}

// checkSecondPerson returns an error if the sender of the current entry may be the author of a change,
// or if one person may have the credentials of both.
func (tx Tx) checkSecondPerson(c *Change, v Verdict) *entry.Error {
	author := tx.actorOf(c.Author, c.By)
	// A break-glass session could belong to any user. Its emergency change must still be reviewable,
	// so the session counts as the person whose name was given.
	if author.Principal == access.BreakGlassName {
		author.Principal = author.OnBehalfOf
	}
	same, why := tx.Access.MayBeControlledByOneUser(author, tx.actorOf(tx.attribution(), v.By))
	if !same {
		return nil
	}
	return entry.Refuse(RuleSecondPerson,
		message.New("review.own-change", "change", c.ID, "author", c.By, "explanation", why))
}

// actorOf returns one side of the two-person rule. The unverified name by counts only if there is no
// principal. The name in an attribution counts only for a principal that acts for someone else.
func (tx Tx) actorOf(who entry.Attribution, by string) entry.Actor {
	actor := entry.Actor{Principal: cmp.Or(who.Principal, by), Accounts: who.Accounts}
	p := tx.Access.Principal(who.Principal)
	isPersonal := strings.HasPrefix(who.Principal, access.LoginPrefix) || p != nil && p.Kind == access.KindUser
	if !isPersonal || who.Principal == access.BreakGlassName {
		actor.OnBehalfOf = who.By
	}
	return actor
}

// RecordApproval closes a change that the caller puts into effect in the current entry.
func (tx Tx) RecordApproval(c *Change) {
	approved := tx.withDecision(c)
	approved.Version = tx.Entry.Index
	tx.closeChange(approved, StatusApplied)
	tx.Emit(entry.Event{
		Kind: "change-approved", Severity: entry.SeverityWarn, Rule: RuleSecondPerson,
		Message: message.New("review.approved",
			"change", c.ID, "author", c.By, "by", tx.Author(), "reason", tx.ReasonSuffix("")),
	})
}

// applyReject discards a pending change.
func (tx Tx) applyReject(cmd Reject) {
	c, err := tx.Find(cmd.Verdict, StatusPending)
	if tx.Err = err; err != nil {
		return
	}
	tx.closeChange(tx.withDecision(c), StatusRejected)
	tx.Emit(entry.Event{
		Kind: "change-rejected", Severity: entry.SeverityWarn,
		Message: message.New("review.rejected",
			"change", c.ID, "author", c.By, "by", tx.Author(), "reason", tx.ReasonSuffix("")),
	})
}

// applyReview closes an emergency change. A change without a ticket gets that of the review.
func (tx Tx) applyReview(cmd Review) {
	c, err := tx.Find(cmd.Verdict, StatusUnreviewed)
	if err == nil {
		err = tx.checkSecondPerson(c, cmd.Verdict)
	}
	if tx.Err = err; err != nil {
		return
	}
	reviewed := tx.withDecision(c)
	reviewed.Author.Ticket = cmp.Or(c.Author.Ticket, tx.attribution().Ticket)
	if c.RequiresTicket && strings.TrimSpace(reviewed.Author.Ticket) == "" {
		tx.Err = entry.Refuse(RuleTicket, message.New("review.review-needs-ticket", "change", c.ID))
		return
	}
	tx.closeChange(reviewed, StatusReviewed)
	tx.Emit(entry.Event{
		Kind: "change-reviewed", Severity: entry.SeverityWarn,
		Message: message.New("review.reviewed",
			"change", c.ID, "author", c.By, "by", tx.Author(), "reason", tx.ReasonSuffix("")),
	})
}

// withDecision returns a copy of a change that records the decision of the current entry's sender.
func (tx Tx) withDecision(c *Change) Change {
	decided := *c
	decided.Decision = &Decision{By: tx.Author(), Reason: tx.attribution().Reason, At: tx.Tx.State.Wall}
	return decided
}
