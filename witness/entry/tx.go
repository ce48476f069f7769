package entry

import (
	"cmp"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/message"
)

// Tx is one entry while it is applied; the transaction of each room embeds it. Functions of a transaction change its
// State, which nobody else sees yet, and replace, never modify, what that points to: older states share it.
type Tx struct {
	State *Log
	Entry Entry
	Who   *Attribution // who gave the command, if that was said
	Rooms Rooms

	// The answer to whoever proposed the entry. Err takes nothing back: a command checks first, and then changes.
	Err   *Error
	ID    uint64 // of the request, plan or version that it made
	Reply any    // of the few commands that say more; see witness.Result

	Events []Event // that it has caused so far
	Extra  []byte  // what the digest has to see beyond the key space and the events
}

// Rooms is all that a room may ask of those beside and above it, or cause there, within one entry.
type Rooms interface {
	// CausedBy returns whose budget pays for an event; "" for one that is always recorded.
	CausedBy(ev Event) string
	// Archived returns the number of the newest event that no archive waits for.
	Archived() uint64
	// WitnessRemoved has what a witness saw forgotten.
	WitnessRemoved(name string)
	// WitnessMoved lets name servers follow a witness, both host:port, and returns in how many zones.
	WitnessMoved(from, to string) int
	// Resealed says that an old data key may have lost its last use.
	Resealed()
}

// record adds an event to the history, whatever its budget says.
func (tx *Tx) record(ev Event) {
	if ev.Level == "" {
		ev.Level = LevelInfo
	}
	tx.State.eventSeq++
	ev.Seq, ev.Index, ev.At, ev.Wall = tx.State.eventSeq, tx.Entry.Index, tx.State.Now, tx.State.Wall
	ev.By, ev.Who = tx.By(), tx.Who
	tx.link(&ev)
	tx.State.events = tx.State.events.Set(ev.Seq, &ev)
	tx.Forget()
	tx.Events = append(tx.Events, ev)
}

// By returns in whose name the present entry is.
func (tx *Tx) By() string {
	if p, ok := tx.Entry.Cmd.(Attributable); ok {
		by, _ := p.Requester()
		return textutil.Short(by)
	}
	return ""
}

// Because returns the end of a sentence that gives the reason and the ticket of the current entry. A
// reason in the command itself takes precedence.
func (tx *Tx) Because(reason string) message.Message {
	who := cmp.Or(tx.Who, &Attribution{})
	return message.New("log.reason", "reason", cmp.Or(reason, who.Reason), "ticket", who.Ticket)
}
