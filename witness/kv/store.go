package kv

import "iter"

// Store is one state of the key space: the live keys, the history since the last
// compaction, and the leases. It is immutable; see the package comment.
type Store struct {
	rev         int64
	compacted   int64
	restoredRev int64  // restoredRev is the first revision after a restore from a backup. It has no events.
	epoch       uint64 // epoch counts the lease grants and revivals.
	size        int64
	historySize int64 // historySize is the part of size that the history occupies.
	digest      uint64

	keys        Map[string, *KeyValue]
	log         eventLog // log holds every revision from compacted on.
	leases      Map[int64, *Lease]
	leaseCounts Map[string, int] // leaseCounts is the number of leases by owner.
}

const (
	// fromKey as RangeEnd means "all keys from Key on".
	fromKey = "\x00"
	// entryOverhead is the number of bytes that a key, an event or a lease occupies in addition to
	// its data. It approximates the structs and tree nodes on a 64-bit machine.
	entryOverhead = 160
)

// New returns the empty store, which has revision 1 as in etcd.
func New() *Store { return &Store{rev: 1} }

// Revision returns the current revision. It is 1 for a new Store, and increases by one with each
// transaction that changes something.
func (s *Store) Revision() int64 { return s.rev }

// CompactRevision returns the oldest revision that can still be read, 0 if nothing
// was ever compacted.
func (s *Store) CompactRevision() int64 { return s.compacted }

// Len returns the number of live keys.
func (s *Store) Len() int { return s.keys.Len() }

// Size returns the bytes that live keys, history and leases occupy (an estimate
// that is equal on all replicas), for comparison with a quota.
func (s *Store) Size() int64 { return s.size }

// HistorySize returns the part of Size that a compaction can free, in bytes.
func (s *Store) HistorySize() int64 { return s.historySize }

// Digest returns a hash over the sequence of all changes so far. Replicas that
// applied the same changes in the same order have the same digest.
func (s *Store) Digest() uint64 { return s.digest }

// Get returns the current version of key, nil if there is none.
func (s *Store) Get(key string) *KeyValue {
	kv, _ := s.keys.Get(key)
	return kv
}

// WithPrefix iterates over the live keys that begin with prefix.
func (s *Store) WithPrefix(prefix string) iter.Seq2[string, *KeyValue] {
	return s.liveKeys(prefix, PrefixEnd(prefix))
}

// liveKeys iterates in order over the live keys from lo up to, but not including, end. As with
// RangeEnd in etcd, an empty end selects only lo, and fromKey selects all keys from lo on.
func (s *Store) liveKeys(lo, end string) iter.Seq2[string, *KeyValue] {
	switch end {
	case "":
		return func(yield func(string, *KeyValue) bool) {
			if kv := s.Get(lo); kv != nil {
				yield(lo, kv)
			}
		}
	case fromKey:
		return s.keys.From(lo)
	}
	return s.keys.Range(lo, end)
}

// inRange reports whether key is in the range from lo to end, as liveKeys defines it.
func inRange(key, lo, end string) bool {
	switch end {
	case "":
		return key == lo
	case fromKey:
		return key >= lo
	}
	return key >= lo && key < end
}

// EntrySize returns what one version of a key adds to [Store.Size], in bytes.
func EntrySize(kv *KeyValue) int64 {
	return int64(len(kv.Key)) + int64(len(kv.Value)) + entryOverhead
}
