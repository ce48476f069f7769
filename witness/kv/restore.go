package kv

// Restore returns the keys as the first Store of another cluster, made from a copy
// of an earlier time: without leases and the keys that hang on them, without those
// that drop names, and without history. It goes on from the revision first, so that no
// client has seen a higher one; whoever watches from an older one is told that it
// is compacted, and reads the keys anew.
func (s *Store) Restore(first int64, drop func(key string) bool) *Store {
	next := &Store{rev: first, compacted: first, reborn: first, epoch: s.epoch}
	for key, kv := range s.keys.All() {
		if kv.Lease == 0 && !drop(key) {
			next.keys = next.keys.Set(key, kv)
			next.size += EntrySize(kv)
		}
	}
	next.digest = digestLease(s.digest, opReborn, next.rev, int64(next.keys.Len()))
	return next
}
