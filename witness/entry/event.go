package entry

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"

	"github.com/quorate/quorate/witness/message"
)

// Event is one thing that happened, for logs, metrics, notifications and people.
type Event struct {
	Seq         uint64       `json:"seq"`
	Index       uint64       `json:"index"`
	At          Time         `json:"at"`
	Wall        int64        `json:"wall"`
	Kind        string       `json:"kind"`
	Severity    string       `json:"level"` // info, warn, alert
	Cluster     string       `json:"cluster,omitempty"`
	Host        string       `json:"host,omitempty"`
	Epoch       uint64       `json:"epoch,omitempty"`
	Rule        string       `json:"rule,omitempty"`
	Request     uint64       `json:"request,omitempty"`   // that it is about
	Execution   uint64       `json:"execution,omitempty"` // of a plan, that it is about
	Action      string       `json:"action,omitempty"`    // that it is about
	By          string       `json:"by,omitempty"`        // in whose name
	Attribution *Attribution `json:"who,omitempty"`       // who gave the command behind it, as they said

	// Message describes the event. See [Event.Text].
	Message message.Message `json:"message"`
	// Omitted counts the preceding events of the same source that exceeded its rate limit.
	Omitted int `json:"omitted,omitempty"`

	Hash string `json:"hash,omitempty"` // see Link
}

// Text renders the event as a sentence. The state machine must not call it.
func (e *Event) Text() string {
	if e.Omitted > 0 {
		return fmt.Sprintf("%s (earlier events omitted: %d)", e.Message, e.Omitted)
	}
	return e.Message.String()
}

// The levels of an event.
const (
	SeverityInfo  = "info"
	SeverityWarn  = "warn"
	SeverityAlert = "alert"
)

// MaxUnarchivedEvents is how many events are kept at most for a witness whose archive is
// behind; see audit.Signer.
const MaxUnarchivedEvents = 10000

// ChainStart returns the hash that stands before the first event of a witness
// cluster, so that chains of two clusters have nothing in common.
func ChainStart(clusterID uint64) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "quorate %016x", clusterID))
	return hex.EncodeToString(sum[:])
}

// ChainHash returns the hash of an event. The events form a hash chain, so changing, adding or removing an
// event changes the hash of every later one. The hash is the SHA-256 of the previous hash (64 hexadecimal
// digits), a line feed, and the result of [Event.HashInput]. Standard tools can therefore verify the chain.
func ChainHash(before string, record []byte) string {
	h := sha256.New()
	_, _ = io.WriteString(h, before) // a hash takes everything
	_, _ = h.Write([]byte{'\n'})
	_, _ = h.Write(record)
	return hex.EncodeToString(h.Sum(nil))
}

// HashInput returns the event as its hash covers it.
func (e Event) HashInput() []byte {
	e.Hash = ""
	raw, err := json.Marshal(e)
	if err != nil {
		panic(fmt.Sprintf("witness: cannot encode event %d: %v", e.Seq, err)) // it holds numbers and texts
	}
	return raw
}

// HeadHash returns the hash of the newest event.
func (s *Log) HeadHash() string { return s.head }

// HashBefore returns the hash of the event before seq, the first kept one or a
// later one; false if that is not known any more.
func (s *Log) HashBefore(seq uint64) (string, bool) {
	if ev, ok := s.events.Get(seq - 1); ok {
		return ev.Hash, ev.Hash != ""
	}
	if ev, ok := s.events.Get(seq); ok && ev.Hash != "" || seq == s.eventSeq+1 && s.events.Len() == 0 {
		return s.base, s.base != ""
	}
	return "", false
}

// StartChain chains the events that are kept when the chain begins.
func (tx *Tx) StartChain() {
	tx.State.base = ChainStart(tx.State.ClusterID)
	tx.State.head = tx.State.base
	for seq, old := range tx.State.events.All() {
		ev := *old
		tx.link(&ev)
		tx.State.events = tx.State.events.Set(seq, &ev)
	}
}

func (tx *Tx) link(ev *Event) {
	ev.Hash = ChainHash(tx.State.head, ev.HashInput())
	tx.State.head = ev.Hash
}

// TrimEvents drops the oldest events. Those that an archive still needs stay longer,
// up to a limit.
func (tx *Tx) TrimEvents() {
	if tx.State.eventSeq <= keepEvents {
		return
	}
	upTo := tx.State.eventSeq - keepEvents
	if tx.State.eventSeq > MaxUnarchivedEvents {
		upTo = min(upTo, max(tx.Hooks.ArchivedSeq(), tx.State.eventSeq-MaxUnarchivedEvents))
	} else {
		upTo = min(upTo, tx.Hooks.ArchivedSeq())
	}
	for seq, ev := range tx.State.events.All() {
		if seq > upTo {
			return
		}
		tx.State.events, tx.State.base = tx.State.events.Delete(seq), ev.Hash
	}
}
