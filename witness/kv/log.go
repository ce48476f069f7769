package kv

import "iter"

// chunkRevisions is the number of revisions in one chunk of the history. Appending a revision
// copies only the slots of the unfinished chunk.
const chunkRevisions = 32

// eventLog holds the events of consecutive revisions, in chunks with one slot per revision. Like
// Map, it is persistent: its methods return a new log and leave the old one unchanged.
type eventLog struct {
	full Map[int64, [][]Event] // full holds the finished chunks, by revision / chunkRevisions.
	tail [][]Event             // tail is the newest chunk, or nil if that chunk is finished.
	last int64                 // last is the newest revision.
}

// appendRevision returns a log that ends with the events of rev. Unless the log is empty, rev must
// be l.last+1.
func (l eventLog) appendRevision(rev int64, evs []Event) eventLog {
	slot := int(rev % chunkRevisions)
	tail := make([][]Event, slot+1)
	copy(tail, l.tail)
	tail[slot] = evs
	l.last = rev
	l.tail = tail
	if slot == chunkRevisions-1 {
		l.full = l.full.Set(rev/chunkRevisions, tail)
		l.tail = nil
	}
	return l
}

// chunkAt returns the chunk with index n, whether finished or not, or nil if there is none.
func (l eventLog) chunkAt(n int64) [][]Event {
	if c, ok := l.full.Get(n); ok {
		return c
	}
	if n == l.last/chunkRevisions {
		return l.tail
	}
	return nil
}

// revisionsFrom iterates in order over the revisions that have events, starting at rev.
func (l eventLog) revisionsFrom(rev int64) iter.Seq2[int64, []Event] {
	return func(yield func(int64, []Event) bool) {
		rev = max(rev, 0)
		visit := func(chunkIndex int64, chunk [][]Event) bool {
			for i, evs := range chunk {
				slotRev := chunkIndex*chunkRevisions + int64(i)
				if slotRev >= rev && len(evs) > 0 && !yield(slotRev, evs) {
					return false
				}
			}
			return true
		}
		if rev > l.last {
			return
		}
		for chunkIndex, chunk := range l.full.From(rev / chunkRevisions) {
			if !visit(chunkIndex, chunk) {
				return
			}
		}
		visit(l.last/chunkRevisions, l.tail)
	}
}

// dropBefore returns a log without the revisions before rev, in which boundary replaces the events
// of rev itself. Compaction uses it.
func (l eventLog) dropBefore(rev int64, boundary []Event) eventLog {
	chunkIndex, slot := rev/chunkRevisions, int(rev%chunkRevisions)
	for old := range l.full.Range(0, chunkIndex) {
		l.full = l.full.Delete(old)
	}
	old := l.chunkAt(chunkIndex)
	if slot >= len(old) {
		return l
	}
	trimmed := make([][]Event, len(old))
	copy(trimmed[slot:], old[slot:])
	trimmed[slot] = boundary
	if _, full := l.full.Get(chunkIndex); full {
		l.full = l.full.Set(chunkIndex, trimmed)
	} else {
		l.tail = trimmed
	}
	return l
}
