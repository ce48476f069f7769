package dnsfailover

import (
	"time"
)

// updateRate is the number of dynamic updates per second that one key may make, and the number of
// zone transfers per second for one address. Updates are limited because each one causes a Raft log
// entry and a new view on every witness.
const updateRate = 10

// minViewInterval is the minimum time between two views (snapshots of the DNS data). A single
// change is served at once, and a flood of changes results in at most 50 views per second.
const minViewInterval = 20 * time.Millisecond

// viewBurst is how long views may be built back to back before longer pauses start.
const viewBurst = 10 * time.Second

// dutyCycle limits the building of views to half of one CPU core, whatever causes the changes.
// Changes that arrive during a pause share the next view.
type dutyCycle struct {
	// busyUntil is when the work so far, and a pause of equal length, would be over.
	busyUntil time.Time
}

// pauseAfter records work that ran from began until now, and returns how long the caller should
// pause. The pause is zero until the backlog of pauses exceeds viewBurst, and it is never longer
// than the work took. The server pauses after it publishes a view, so that frequent changes cannot
// keep it publishing all the time.
func (d *dutyCycle) pauseAfter(began time.Time) time.Duration {
	if d.busyUntil.Before(began) {
		d.busyUntil = began
	}
	took := time.Since(began)
	d.busyUntil = d.busyUntil.Add(2 * took)
	return min(took, max(0, time.Until(d.busyUntil)-viewBurst))
}
