package entry

import (
	"cmp"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/message"
)

// Tx is the transaction in which one entry is applied. The transaction type of each feature package
// embeds it. Methods may change State, which is not yet visible to readers. They must replace, and
// never modify, the values that State points to, because older states share those values.
type Tx struct {
	State       *Log
	Entry       Entry
	Attribution *Attribution // The sender of the command, or nil if none was given.
	Hooks       Hooks

	// Err, ID and Reply form the response to the proposer of the entry. Setting Err rolls nothing
	// back, so a command must finish its checks before it changes the state.
	Err   *Error
	ID    uint64 // The ID of the request, plan or version that the entry created.
	Reply any    // The additional result of a few commands. See witness.Result.

	Events      []Event // The events that the entry has caused so far.
	DigestExtra []byte  // Data for the state digest, in addition to the key-value store and the events.
}

// Hooks lets a package query and notify other features while an entry is applied, without importing
// them.
type Hooks interface {
	// EventOwner returns the owner whose rate limit applies to an event, or "" if the event is
	// always recorded.
	EventOwner(ev Event) string
	// ArchivedSeq returns the sequence number of the newest event that no archive still needs.
	ArchivedSeq() uint64
	// WitnessRemoved discards the observations of a removed witness.
	WitnessRemoved(name string)
	// WitnessMoved updates the name servers of the DNS zones after a witness has changed its
	// address. Both addresses have the form host:port. It returns the number of changed zones.
	WitnessMoved(from, to string) int
	// SecretsResealed reports that secrets were encrypted again, so that an old data key may now be
	// unused.
	SecretsResealed()
	// RequiresChangeApproval reports whether a second user must approve changes of the configuration.
	RequiresChangeApproval() bool
	// IssuedAccounts returns the accounts to record in a credential that the current command issues.
	// They name everyone who may know that credential.
	IssuedAccounts() Accounts
}

// recordEvent fills in the sequence number, time, author and hash of an event, and appends the
// event to the history. It applies no rate limit.
func (tx *Tx) recordEvent(ev Event) {
	if ev.Severity == "" {
		ev.Severity = SeverityInfo
	}
	tx.State.eventSeq++
	ev.Seq = tx.State.eventSeq
	ev.Index = tx.Entry.Index
	ev.At = tx.State.Now
	ev.Wall = tx.State.Wall
	ev.By = tx.Author()
	ev.Attribution = tx.Attribution
	tx.appendToChain(&ev)
	tx.State.events = tx.State.events.Set(ev.Seq, &ev)
	tx.TrimEvents()
	tx.Events = append(tx.Events, ev)
}

// Author returns the truncated name under which the current command was sent, or "" if the command
// is not [Attributable].
func (tx *Tx) Author() string {
	if p, ok := tx.Entry.Cmd.(Attributable); ok {
		by, _ := p.Requester()
		return textutil.TruncateName(by)
	}
	return ""
}

// ReasonSuffix returns a suffix for a sentence, with the reason and the ticket of the current
// entry. A reason in the command itself takes precedence.
func (tx *Tx) ReasonSuffix(reason string) message.Message {
	attribution := cmp.Or(tx.Attribution, &Attribution{})
	return message.New("log.reason", "reason", cmp.Or(reason, attribution.Reason), "ticket", attribution.Ticket)
}
