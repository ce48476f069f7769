package consensus

import (
	"sync"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
)

// maxDrift is how much two clocks that nobody corrects may differ, per second.
const maxDrift = 200 * time.Microsecond

// elapsedClock estimates witness.State.Elapsed of this moment, also while nobody
// leads. What it hears, by an entry or from another witness, was true a little
// earlier, so it keeps the highest estimate and measures on from there by its own
// monotonic clock. Reports use it, and orders for their arrival: one that is too low only ends them early.
type elapsedClock struct {
	mu   sync.Mutex
	read entry.Time // at the time set
	set  time.Time
	sure bool // it has heard from somebody who ran on, and not only the own log
}

// at returns the estimate for a moment, and whether it stands on a clock that
// ran all the time.
func (w *elapsedClock) at(t time.Time) (entry.Time, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.set.IsZero() {
		return 0, false
	}
	return w.read.Add(t.Sub(w.set)), w.sure
}

// hear takes a reading that was true at some time before t.
func (w *elapsedClock) hear(read entry.Time, t time.Time, sure bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	past := t.Sub(w.set)
	// A reading that is lower by no more than the drift is taken, too: or the fastest
	// clock of the cluster would win every time, and the estimate would run away.
	if w.set.IsZero() || read >= w.read.Add(past-past*maxDrift/time.Second) {
		w.read, w.set = read, t
	}
	w.sure = w.sure || sure
}

// ElapsedAt returns what witness.State.Elapsed was, or would have been, at a
// moment of this process: the same moment on all witnesses, but for the time that
// a message takes.
func (n *Node) ElapsedAt(t time.Time) entry.Time {
	now, _ := n.elapsed.at(t)
	return now
}

// firstTouch is what a new leader knows of the time that has passed. If no witness
// ran all the time that it could hear of, only the wall clock tells; one that was set
// back tells nothing.
func (n *Node) firstTouch(s *witness.State, now time.Time) entry.Noop {
	passed, sure := n.elapsed.at(now)
	// Leaderless is a total since the cluster began, not the length of this one gap.
	if s.Wall == 0 || sure {
		return entry.Noop{Leaderless: max(passed.Sub(s.Now), 0)}
	}
	passed = max(passed, s.Elapsed().Add(max(n.opts.wall().Sub(time.UnixMilli(s.Wall)), time.Millisecond)))
	return entry.Noop{Leaderless: passed.Sub(s.Now), Blackout: true}
}
