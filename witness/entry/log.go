package entry

import (
	"cmp"
	"fmt"
	"iter"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/kv"
)

// Log is what the entries so far have left behind, whatever they were about: the position, the clocks, the history.
type Log struct {
	Index        uint64 // of the last applied entry
	Term         uint64 // of the last applied entry
	Now          Time   // cluster time of the last applied entry
	Wall         int64  // Unix milliseconds of the last applied entry, for people
	ClusterID    uint64 // identity of this witness cluster
	Incarnation  int    // how often it was restored from a backup or recovered from a minority
	FeatureLevel int    // feature level in use; see Level

	Leaderless time.Duration // how long nobody led, since the first entry; see Elapsed
	Blackout   *Blackout     // the last one, or nil

	ConfigVersion uint64 // index of the entry that set the configuration; 0 = never
	DNSIndex      uint64 // index of the last entry that changed a DNS answer
	DNSWall       int64  // Unix milliseconds of that entry, from which signatures are valid

	events   kv.Map[uint64, *Event] // by sequence number, the latest ones
	eventSeq uint64                 // of the newest one
	head     string                 // hash of the newest one
	base     string                 // hash of the one before the first that is kept
	budgets  kv.Map[string, TokenBucket]
}

// keepEvents bounds memory and snapshots. What falls out stays in the archives.
const keepEvents = 2000

// Save returns what a snapshot keeps beside the public fields.
func (s *Log) Save() (events []*Event, seq uint64, head, base string, budgets []TokenBucket) {
	return textutil.CollectValues(s.events.All()), s.eventSeq, s.head, s.base, textutil.CollectValues(s.budgets.All())
}

// Load takes back what Save returned.
func (s *Log) Load(events []*Event, seq uint64, head, base string, budgets []TokenBucket) error {
	s.eventSeq, s.head, s.base = seq, head, base
	for _, b := range budgets {
		s.budgets = s.budgets.Set(b.Name, b)
	}
	return LoadMap(&s.events, "event", events, func(ev *Event) uint64 { return ev.Seq })
}

// LoadMap puts a list of a snapshot into a map. It fails if one of these things is null.
func LoadMap[K cmp.Ordered, V any](to *kv.Map[K, *V], what string, list []*V, key func(*V) K) error {
	for _, v := range list {
		if v == nil {
			return fmt.Errorf("the snapshot contains an empty %s", what)
		}
		*to = to.Set(key(v), v)
	}
	return nil
}

// Events returns the kept events from sequence number seq on.
func (s *Log) Events(seq uint64) iter.Seq2[uint64, *Event] { return s.events.From(seq) }

// LastEventSeq returns the sequence number of the newest event.
func (s *Log) LastEventSeq() uint64 { return s.eventSeq }
