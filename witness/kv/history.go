package kv

// Events calls fn for each revision, starting at from, that changed a key in the range given by lo
// and hi. These have the meaning of Key and RangeEnd in a [RangeRequest]. fn receives the revisions
// in order, with only the events in the range, until it returns false. A future revision has no
// events and is not an error.
//
// The events of the compacted revision itself have no Prev. Events returns ErrCompacted if from is
// older than the compacted revision.
func (s *Store) Events(from int64, lo, hi string, fn func(rev int64, evs []Event) bool) error {
	if from < s.compacted {
		return ErrCompacted
	}
	for rev, evs := range s.log.revisionsFrom(from) {
		if selected := selectEvents(evs, lo, hi); len(selected) > 0 && !fn(rev, selected) {
			break
		}
	}
	return nil
}

// selectEvents returns the events whose keys are in the range given by lo and hi. It counts them
// first, so that it allocates only if some events are in the range and others are not.
func selectEvents(evs []Event, lo, hi string) []Event {
	n := 0
	for _, ev := range evs {
		if inRange(string(ev.KV.Key), lo, hi) {
			n++
		}
	}
	if n == 0 || n == len(evs) {
		return evs[:n:n]
	}
	selected := make([]Event, 0, n)
	for _, ev := range evs {
		if inRange(string(ev.KV.Key), lo, hi) {
			selected = append(selected, ev)
		}
	}
	return selected
}

// Compact returns a Store without the history before rev. Older revisions can no longer be read or
// watched, but rev itself can. The cost is proportional to the discarded history.
//
// It returns ErrCompacted if the Store is already compacted up to rev, and ErrFutureRevision if rev
// does not exist yet.
func (s *Store) Compact(rev int64) (*Store, error) {
	switch {
	case rev <= s.compacted:
		return s, ErrCompacted
	case rev > s.rev:
		return s, ErrFutureRevision
	}
	next := *s
	// The events of rev are kept for watchers that start at rev, but without their previous values.
	// etcd once lost deletions at this boundary (etcd#18089).
	var boundary []Event
	for eventRev, evs := range s.log.revisionsFrom(s.compacted) {
		if eventRev > rev {
			break
		}
		for _, ev := range evs {
			if eventRev == rev {
				boundary = append(boundary, Event{Type: ev.Type, KV: ev.KV})
			} else {
				next.size -= EntrySize(ev.KV)
				next.historySize -= EntrySize(ev.KV)
			}
		}
	}
	next.log = s.log.dropBefore(rev, boundary)
	next.compacted = rev
	next.digest = digestNumbers(s.digest, opCompact, rev, 0)
	return &next, nil
}

// TrimHistory compacts as few revisions as necessary to leave a history of at most size bytes. It
// always keeps the newest revision, even if that revision alone is larger. The state machine uses
// it to bound the memory of the history between regular compactions.
func (s *Store) TrimHistory(size int64) *Store {
	remaining, oldestKept := s.historySize, s.compacted
	for rev, evs := range s.log.revisionsFrom(s.compacted) {
		if oldestKept = rev; remaining <= size {
			break
		}
		for _, ev := range evs {
			remaining -= EntrySize(ev.KV)
		}
	}
	next, _ := s.Compact(oldestKept) // Compact returns s unchanged if there is nothing to discard.
	return next
}
