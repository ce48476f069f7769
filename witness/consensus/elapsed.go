package consensus

import (
	"sync"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
)

// maxDrift is the maximum difference per second between two uncorrected clocks.
const maxDrift = 200 * time.Microsecond

// elapsedClock estimates the current value of [witness.State.Elapsed], which is the cluster time
// plus all periods without a leader. It also works while there is no leader.
//
// Every reading, from a log entry or from another witness, is slightly out of date when it arrives.
// The clock therefore keeps the highest estimate, and advances it with the local monotonic clock.
// The estimate is used for reports, and for the arrival time of requests. An estimate that is too
// low only makes a request expire early.
type elapsedClock struct {
	mu      sync.Mutex
	reading entry.Time // reading is the estimate at the time readAt.
	readAt  time.Time
	// continuous is set once a reading has come from a witness that kept running, and not only from
	// the local log.
	continuous bool
}

// estimateAt returns the estimate for the moment t, and whether it is based on a clock that ran
// without interruption. It returns 0 and false before the first reading.
func (w *elapsedClock) estimateAt(t time.Time) (entry.Time, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.readAt.IsZero() {
		return 0, false
	}
	return w.reading.Add(t.Sub(w.readAt)), w.continuous
}

// observeReading takes in a reading that was correct at some time before t. The reading replaces
// the estimate unless it is lower by more than clock drift can explain.
func (w *elapsedClock) observeReading(reading entry.Time, t time.Time, continuous bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	past := t.Sub(w.readAt)
	// If only higher readings were accepted, the fastest clock in the cluster would always win, and
	// the estimate would run ahead.
	if w.readAt.IsZero() || reading >= w.reading.Add(past-past*maxDrift/time.Second) {
		w.reading, w.readAt = reading, t
	}
	w.continuous = w.continuous || continuous
}

// ElapsedAt converts a time of this process to the value that [witness.State.Elapsed] had, or would
// have had, at that time. All witnesses get the same result for the same moment, apart from the
// delay of a message.
func (n *Node) ElapsedAt(t time.Time) entry.Time {
	now, _ := n.elapsed.estimateAt(t)
	return now
}

// newTermNoop returns the first command of a new leader, which records how long the cluster has
// been without a leader. If the leader knows of no witness that ran the whole time, it estimates
// the period from the wall clock and marks it as a blackout. A wall clock that was set back counts
// as one millisecond.
func (n *Node) newTermNoop(state *witness.State, now time.Time) entry.Noop {
	passed, continuous := n.elapsed.estimateAt(now)
	// Leaderless is the total since the cluster was created, not the length of this one gap.
	if state.Wall == 0 || continuous {
		return entry.Noop{Leaderless: max(passed.Sub(state.Now), 0)}
	}
	passed = max(passed, state.Elapsed().Add(max(n.opts.wall().Sub(time.UnixMilli(state.Wall)), time.Millisecond)))
	return entry.Noop{Leaderless: passed.Sub(state.Now), Blackout: true}
}
