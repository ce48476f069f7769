package entry

import (
	"cmp"
	"fmt"
	"iter"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/kv"
)

// Log is the part of the replicated state that all kinds of entries share: the position in the Raft
// log, the clocks, and the event history.
type Log struct {
	Index        uint64 // The index of the last applied entry.
	Term         uint64 // The Raft term of the last applied entry.
	Now          Time   // The cluster time of the last applied entry.
	Wall         int64  // The Unix milliseconds of the last applied entry, for display.
	ClusterID    uint64 // The ID of this witness cluster.
	Incarnation  int    // How often the state was restored from a backup or recovered from a minority.
	FeatureLevel int    // The feature level in use. See MaxFeatureLevel.

	Leaderless time.Duration // The total time without a Raft leader. See Elapsed.
	Blackout   *Blackout     // The last period in which no witness ran, or nil.

	ConfigVersion uint64 // The index of the entry that set the configuration, or 0 if none has.
	DNSIndex      uint64 // The index of the last entry that changed a DNS answer.
	DNSWall       int64  // The Unix milliseconds of that entry, from which DNSSEC signatures are valid.

	events   kv.Map[uint64, *Event] // The latest events, by sequence number.
	eventSeq uint64                 // The sequence number of the newest event.
	head     string                 // The hash of the newest event.
	base     string                 // The hash of the event before the oldest retained one.
	// The state of the rate limits, by bucket name.
	buckets kv.Map[string, TokenBucket]
}

// retainedEvents is how many events the state normally keeps, which bounds memory and snapshots.
// Older events remain in the archives.
const retainedEvents = 2000

// Save returns the unexported fields, which a snapshot stores in addition to the exported ones.
func (s *Log) Save() (events []*Event, seq uint64, head, base string, buckets []TokenBucket) {
	return textutil.CollectValues(s.events.All()), s.eventSeq, s.head, s.base, textutil.CollectValues(s.buckets.All())
}

// Load restores the values that [Log.Save] returned. It returns an error if an event is nil.
func (s *Log) Load(events []*Event, seq uint64, head, base string, buckets []TokenBucket) error {
	s.eventSeq = seq
	s.head = head
	s.base = base
	for _, b := range buckets {
		s.buckets = s.buckets.Set(b.Name, b)
	}
	return LoadMap(&s.events, "event", events, func(ev *Event) uint64 { return ev.Seq })
}

// LoadMap adds each element of a list from a snapshot to a map, under the key that key returns. It
// returns an error if an element is nil. what names the kind of element in that error.
func LoadMap[K cmp.Ordered, V any](to *kv.Map[K, *V], what string, list []*V, key func(*V) K) error {
	for _, v := range list {
		if v == nil {
			return fmt.Errorf("the data is damaged (one %s record is empty)", what)
		}
		*to = to.Set(key(v), v)
	}
	return nil
}

// Events iterates over the retained events, starting at the sequence number seq.
func (s *Log) Events(seq uint64) iter.Seq2[uint64, *Event] { return s.events.From(seq) }

// LastEventSeq returns the sequence number of the newest event.
func (s *Log) LastEventSeq() uint64 { return s.eventSeq }
