package kv

// Restore returns the initial Store of a witness cluster that is restored from the backup s. The
// result has no history, no leases, no keys that were attached to a lease, and no keys for which
// drop returns true.
//
// The new Store continues at revision first, which must be at least as high as any revision that a
// client has seen. A client that watches from an older revision gets ErrCompacted, and reads the
// keys again.
func (s *Store) Restore(first int64, drop func(key string) bool) *Store {
	next := &Store{rev: first, compacted: first, restoredRev: first, epoch: s.epoch}
	for key, kv := range s.keys.All() {
		if kv.Lease == 0 && !drop(key) {
			next.keys = next.keys.Set(key, kv)
			next.size += EntrySize(kv)
		}
	}
	next.digest = digestNumbers(s.digest, opRestore, next.rev, int64(next.keys.Len()))
	return next
}
