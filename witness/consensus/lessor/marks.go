package lessor

import (
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
)

// A lease that nobody renews gets marks in the log: how long it has left. A new
// leader gives it that time instead of its full time again, so that leaders that
// change often cannot postpone its end for ever.
//
// Clients renew at a third of the TTL or earlier, so the first mark comes later
// than that, at 3/8, and nothing is written while all renew. From then on there
// is one at every 1/8 of the TTL; all that are due share an entry.
const (
	firstMark = 3 // eighths of the TTL after a renewal
	nextMark  = 1
	maxMarks  = 1024 // leases in one entry
)

func eighths(n, ttl int64) time.Duration { return seconds(ttl) / 8 * time.Duration(n) }

// drift covers two clocks that differ by a thousandth each over a whole TTL:
// the one that measured what is left, and the one that counts it down.
func drift(ttl int64) time.Duration { return seconds(ttl) / 500 }

// StartCheckpoints returns what to write about leases that were not renewed for long
// enough. They cannot be renewed until FinishCheckpoints.
func (l *Lessor) StartCheckpoints(now time.Time, s *witness.State) []cluster.RemainingTTL {
	l.mu.Lock()
	defer l.mu.Unlock()
	var out []cluster.RemainingTTL
	for _, lease := range l.ripe(now, s) {
		t := l.timerOf(now, s, lease.ID)
		if lease.Dead {
			continue
		}
		if t.epoch != lease.Epoch || l.granting[lease.ID] > 0 || now.Before(t.mark) || len(out) >= maxMarks {
			continue
		}
		rest := t.deadline.Add(-t.margin).Sub(now) // the next leader adds its own margin
		t.mark = now.Add(eighths(nextMark, lease.TTL))
		ms := max((rest + time.Millisecond - 1).Milliseconds(), 1)
		if ms >= lease.TTL*1000 {
			continue // as good as no mark
		}
		t.marking, t.marked = make(chan struct{}), true
		t.marks++
		out = append(out, cluster.RemainingTTL{ID: lease.ID, Epoch: lease.Epoch, RemainingMS: ms})
	}
	return out
}

// FinishCheckpoints allows renewals again, whatever came of the entry. They take the
// mark back first, with an entry that stands behind it in the log.
func (l *Lessor) FinishCheckpoints(rests []cluster.RemainingTTL) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range rests {
		if t := l.timers[r.ID]; t != nil && t.marking != nil {
			close(t.marking)
			t.marking = nil
		}
	}
}

// CheckpointReset takes a mark back, and all that were written before it.
type CheckpointReset struct {
	cluster.RemainingTTL
	marks int
}

// FinishCheckpointResets records that marks were taken back.
func (l *Lessor) FinishCheckpointResets(backs []CheckpointReset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range backs {
		if t := l.timers[b.ID]; t != nil && t.epoch == b.Epoch && t.marks == b.marks {
			t.marked = false
		}
	}
}
