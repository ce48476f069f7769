package entry

import (
	"cmp"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/message"
)

// Tx is one entry while it is applied; the transaction of each room embeds it. Functions of a transaction change its
// State, which nobody else sees yet, and replace, never modify, what that points to: older states share it.
type Tx struct {
	State       *Log
	Entry       Entry
	Attribution *Attribution // who gave the command, if that was said
	Hooks       Hooks

	// The answer to whoever proposed the entry. Err takes nothing back: a command checks first, and then changes.
	Err   *Error
	ID    uint64 // of the request, plan or version that it made
	Reply any    // of the few commands that say more; see witness.Result

	Events      []Event // that it has caused so far
	DigestExtra []byte  // what the digest has to see beyond the key space and the events
}

// Hooks is all that a room may ask of those beside and above it, or cause there, within one entry.
type Hooks interface {
	// EventOwner returns whose budget pays for an event; "" for one that is always recorded.
	EventOwner(ev Event) string
	// ArchivedSeq returns the number of the newest event that no archive waits for.
	ArchivedSeq() uint64
	// WitnessRemoved has what a witness saw forgotten.
	WitnessRemoved(name string)
	// WitnessMoved lets name servers follow a witness, both host:port, and returns in how many zones.
	WitnessMoved(from, to string) int
	// SecretsResealed says that an old data key may have lost its last use.
	SecretsResealed()
}

// record adds an event to the history, whatever its budget says.
func (tx *Tx) record(ev Event) {
	if ev.Severity == "" {
		ev.Severity = SeverityInfo
	}
	tx.State.eventSeq++
	ev.Seq, ev.Index, ev.At, ev.Wall = tx.State.eventSeq, tx.Entry.Index, tx.State.Now, tx.State.Wall
	ev.By, ev.Attribution = tx.Author(), tx.Attribution
	tx.link(&ev)
	tx.State.events = tx.State.events.Set(ev.Seq, &ev)
	tx.TrimEvents()
	tx.Events = append(tx.Events, ev)
}

// Author returns in whose name the present entry is.
func (tx *Tx) Author() string {
	if p, ok := tx.Entry.Cmd.(Attributable); ok {
		by, _ := p.Requester()
		return textutil.TruncateName(by)
	}
	return ""
}

// ReasonSuffix returns the end of a sentence that gives the reason and the ticket of the current entry. A
// reason in the command itself takes precedence.
func (tx *Tx) ReasonSuffix(reason string) message.Message {
	who := cmp.Or(tx.Attribution, &Attribution{})
	return message.New("log.reason", "reason", cmp.Or(reason, who.Reason), "ticket", who.Ticket)
}
