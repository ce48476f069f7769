package change

import (
	"bytes"
	"cmp"
	"encoding/json"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Tx is the application of one Raft log entry to the changes.
type Tx struct {
	*entry.Tx
	State  *State
	Access *access.Directory
}

// Request is the part of a configuration command that concerns change review. The author, the reason
// and the ticket are in the attribution of the command.
type Request struct {
	// Emergency skips all requirements, and flags the change for a review afterwards.
	Emergency bool `json:"emergency,omitempty"`
	// InactiveFreezes names the freezes that the proposing witness has found not to be in effect. The
	// state machine cannot evaluate time windows, because witnesses can have different time zone
	// data. It treats every freeze that is not listed as being in effect.
	InactiveFreezes []string         `json:"inactive_freezes,omitempty"`
	Credential      entry.Credential `json:"credential,omitzero"`
	Summary         Summary          `json:"summary,omitzero"`
}

// Submission is a valid change of the configuration that is subject to review.
type Submission struct {
	Request
	Requirements
	// EncodeContent returns [Change.Content] and [Change.KeyVersions]. It is called only if the
	// change has to wait.
	EncodeContent func() (content json.RawMessage, keyVersions []uint64)
}

// Submit checks and records a change, and reports whether the caller must apply it now. Otherwise it
// has either set tx.Err, or stored the change as pending and set tx.ID to the ID of the change.
func (tx Tx) Submit(s Submission) (applyNow bool) {
	c := tx.newChange()
	c.Credential = s.Credential
	c.Summary = s.Summary.Limited()
	if tx.Err = s.checkSubmission(&c.Author, s.Emergency); tx.Err != nil {
		return false
	}
	switch {
	case s.Emergency && len(tx.State.WithStatus(StatusUnreviewed)) >= maxUnreviewed:
		tx.Err = entry.Refuse(RuleLimit, message.New("review.too-many-unreviewed", "limit", maxUnreviewed))
		return false
	case s.Emergency:
		c.Status = StatusUnreviewed
		c.RequiresTicket = s.Policy.RequiresTicket()
		tx.Emit(entry.Event{
			Kind: "emergency-change", Severity: entry.SeverityAlert,
			Message: message.New("review.emergency", "change", c.ID, "by", c.By, "reason", tx.ReasonSuffix("")),
		})
	case s.Policy.RequiresApproval():
		c.Content, c.KeyVersions = s.EncodeContent()
		c.Timeout = s.Policy.EffectiveTimeout()
		tx.awaitApproval(c)
		return false
	default:
		c.Status = StatusApplied
	}
	c.Version = tx.Entry.Index
	tx.State.put(c)
	return true
}

// newChange returns the record of a change by the author of the current entry.
func (tx Tx) newChange() *Change {
	return &Change{
		ID:          tx.Entry.Index,
		By:          tx.Author(),
		Author:      tx.attribution(),
		SubmittedAt: tx.Tx.State.Wall,
		BaseVersion: tx.Tx.State.ConfigVersion,
	}
}

// attribution returns the sender of the current entry. It adds the owner of a service account to the
// accounts, so that assigning another owner later does not let the first owner approve.
func (tx Tx) attribution() entry.Attribution {
	who := *cmp.Or(tx.Attribution, &entry.Attribution{})
	if p := tx.Access.Principal(who.Principal); p != nil && p.Owner != "" {
		who.Accounts = who.Accounts.With(access.ClaimedAccountID(p.Owner))
	}
	return who
}

// awaitApproval stores a change as pending. If its author has already submitted the same content
// under the same ticket, it only reports that change, so that a repeated apply creates no duplicate.
func (tx Tx) awaitApproval(c *Change) {
	pending := tx.State.WithStatus(StatusPending)
	size := len(c.Content)
	for _, other := range pending {
		hasSameAuthor := other.Author.Principal == c.Author.Principal && other.Author.By == c.Author.By
		hasSameToken := other.Credential.Token == c.Credential.Token
		isSameRequest := hasSameAuthor && hasSameToken && other.Author.Ticket == c.Author.Ticket
		if isSameRequest && bytes.Equal(other.Content, c.Content) && !tx.hasExpired(other) {
			tx.ID = other.ID
			return
		}
		size += len(other.Content)
	}
	if len(pending) >= maxPending || size > maxContentBytes {
		tx.Err = entry.Refuse(RuleLimit,
			message.New("review.too-many-pending", "limit", maxPending, "mebibytes", maxContentBytes>>20))
		return
	}
	c.Status = StatusPending
	c.Deadline = tx.Tx.State.Elapsed().Add(c.Timeout)
	tx.State.put(c)
	tx.ID = c.ID
	tx.Emit(entry.Event{
		Kind: "change-submitted", Severity: entry.SeverityWarn, Rule: RuleSecondPerson,
		Message: message.New("review.submitted",
			"change", c.ID, "by", c.By, "reason", tx.ReasonSuffix(""), "wait_seconds", c.Timeout),
	})
}

// RecordRestore flags a restore of the witnesses for review. A restore runs without a quorum and
// cannot be refused, but it may have brought back an older configuration.
func (tx Tx) RecordRestore(by, source string) {
	if len(tx.State.WithStatus(StatusUnreviewed)) >= maxUnreviewed {
		return
	}
	c := tx.newChange()
	c.Status = StatusUnreviewed
	c.By = textutil.TruncateName(by)
	c.Author.By = c.By
	c.Version = c.BaseVersion
	c.RestoredFrom = textutil.TruncateName(source)
	tx.State.put(c)
	tx.Emit(entry.Event{
		Kind: "emergency-change", Severity: entry.SeverityAlert,
		Message: message.New("review.restored", "change", c.ID, "version", c.Version),
	})
}

// SupersedePending ends all pending changes. It must be called in every entry that creates a new
// configuration version or restores the witnesses.
func (tx Tx) SupersedePending() {
	for _, c := range tx.State.WithStatus(StatusPending) {
		tx.closeChange(*c, StatusSuperseded)
		tx.Emit(entry.Event{
			Kind: "change-superseded", Severity: entry.SeverityWarn,
			Message: message.New("review.superseded", "change", c.ID, "author", c.By),
		})
	}
}

// Expire is the command with which the Raft leader ends the changes that were not approved in time.
type Expire struct{}

// CommandName implements [entry.Command].
func (Expire) CommandName() string { return "expire-changes" }

// applyExpire ends each pending change whose deadline has passed.
func (tx Tx) applyExpire(Expire) {
	for _, c := range tx.State.WithStatus(StatusPending) {
		if tx.hasExpired(c) {
			tx.closeChange(*c, StatusExpired)
			tx.Emit(entry.Event{
				Kind: "change-expired", Severity: entry.SeverityWarn, Rule: RuleExpired,
				Message: message.New("review.expired", "change", c.ID, "author", c.By),
			})
		}
	}
}

func (tx Tx) hasExpired(c *Change) bool { return tx.Tx.State.Elapsed() >= c.Deadline }

// closeChange stores a change with its final status, and without its content.
func (tx Tx) closeChange(c Change, status string) {
	c.Status = status
	c.Content = nil
	c.KeyVersions = nil
	c.Credential = entry.Credential{}
	tx.State.put(&c)
}
