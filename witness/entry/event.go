package entry

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"

	"github.com/quorate/quorate/witness/message"
)

// Event records one thing that happened, for logs, metrics, notifications and operators.
type Event struct {
	// The sequence number, which increases by one with each event.
	Seq uint64 `json:"seq"`
	// The index of the log entry that caused the event.
	Index uint64 `json:"index"`
	// The cluster time of that entry.
	At Time `json:"at"`
	// The wall clock of that entry, in Unix milliseconds.
	Wall     int64  `json:"wall"`
	Kind     string `json:"kind"`
	Severity string `json:"level"` // One of info, warn and alert.
	Cluster  string `json:"cluster,omitempty"`
	Host     string `json:"host,omitempty"`
	Epoch    uint64 `json:"epoch,omitempty"`
	Rule     string `json:"rule,omitempty"`
	Request  uint64 `json:"request,omitempty"` // The ID of the request that the event concerns.
	// The ID of the plan execution that the event concerns.
	Execution   uint64       `json:"execution,omitempty"`
	Action      string       `json:"action,omitempty"` // The ID of the action that the event concerns.
	By          string       `json:"by,omitempty"`     // The name under which the command was sent.
	Attribution *Attribution `json:"who,omitempty"`    // The sender of the command that caused the event.

	// Message describes the event. See [Event.Text].
	Message message.Message `json:"message"`
	// Omitted counts the preceding events of the same source that exceeded its rate limit.
	Omitted int `json:"omitted,omitempty"`

	Hash string `json:"hash,omitempty"` // See [ChainHash].
}

// Text renders the event as a sentence. The state machine must not call it.
func (e *Event) Text() string {
	if e.Omitted > 0 {
		return fmt.Sprintf("%s (earlier events omitted: %d)", e.Message, e.Omitted)
	}
	return e.Message.String()
}

// These are the severities of an event.
const (
	SeverityInfo  = "info"
	SeverityWarn  = "warn"
	SeverityAlert = "alert"
)

// MaxUnarchivedEvents is the maximum number of events that the state keeps for a witness whose
// archive is behind. See audit.Signer.
const MaxUnarchivedEvents = 10000

// ChainStart returns the hash that precedes the first event of a witness cluster. It depends on the
// cluster ID, so that the chains of two witness clusters have no hash in common.
func ChainStart(clusterID uint64) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "quorate %016x", clusterID))
	return hex.EncodeToString(sum[:])
}

// ChainHash returns the hash of an event. The events form a hash chain, so changing, adding or
// removing an event changes the hash of every later one. The hash is the SHA-256 of the previous
// hash (64 hexadecimal digits), a line feed, and the result of [Event.HashInput]. Standard tools
// can therefore verify the chain.
func ChainHash(before string, record []byte) string {
	h := sha256.New()
	_, _ = io.WriteString(h, before) // Writing to a hash never fails.
	_, _ = h.Write([]byte{'\n'})
	_, _ = h.Write(record)
	return hex.EncodeToString(h.Sum(nil))
}

// HashInput returns the bytes that the hash of the event covers: its JSON encoding without the
// field Hash.
func (e Event) HashInput() []byte {
	e.Hash = ""
	raw, err := json.Marshal(e)
	if err != nil {
		// This cannot happen, because an event contains only numbers and strings.
		panic(fmt.Sprintf("witness: cannot encode event %d: %v", e.Seq, err))
	}
	return raw
}

// HeadHash returns the hash of the newest event.
func (s *Log) HeadHash() string { return s.head }

// HashBefore returns the hash of the event that precedes the event seq. It returns false if that
// hash is not known, for example because seq is older than the oldest retained event. The hash lets
// the audit archive and signed checkpoints be matched with the hash chain in the state.
func (s *Log) HashBefore(seq uint64) (string, bool) {
	if ev, ok := s.events.Get(seq - 1); ok {
		return ev.Hash, ev.Hash != ""
	}
	// The preceding event is not retained. Its hash is base if seq is the oldest retained event, or
	// the next event of an empty history.
	ev, ok := s.events.Get(seq)
	isOldestRetained := ok && ev.Hash != ""
	isNextOfEmptyHistory := seq == s.eventSeq+1 && s.events.Len() == 0
	if isOldestRetained || isNextOfEmptyHistory {
		return s.base, s.base != ""
	}
	return "", false
}

// StartChain starts the hash chain at [ChainStart], and recomputes the hashes of all retained
// events. It replaces the events with copies, because older states share them.
func (tx *Tx) StartChain() {
	tx.State.base = ChainStart(tx.State.ClusterID)
	tx.State.head = tx.State.base
	for seq, old := range tx.State.events.All() {
		ev := *old
		tx.appendToChain(&ev)
		tx.State.events = tx.State.events.Set(seq, &ev)
	}
}

// appendToChain sets the hash of ev and makes it the head of the chain.
func (tx *Tx) appendToChain(ev *Event) {
	ev.Hash = ChainHash(tx.State.head, ev.HashInput())
	tx.State.head = ev.Hash
}

// TrimEvents drops all but the newest retainedEvents events. Events that an archive still needs are
// kept longer, up to a total of [MaxUnarchivedEvents].
func (tx *Tx) TrimEvents() {
	if tx.State.eventSeq <= retainedEvents {
		return
	}
	upTo := tx.State.eventSeq - retainedEvents
	// ArchivedSeq is the newest event that no archive still needs.
	if tx.State.eventSeq > MaxUnarchivedEvents {
		upTo = min(upTo, max(tx.Hooks.ArchivedSeq(), tx.State.eventSeq-MaxUnarchivedEvents))
	} else {
		upTo = min(upTo, tx.Hooks.ArchivedSeq())
	}
	for seq, ev := range tx.State.events.All() {
		if seq > upTo {
			return
		}
		tx.State.events = tx.State.events.Delete(seq)
		tx.State.base = ev.Hash
	}
}
