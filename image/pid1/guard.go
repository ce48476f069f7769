//go:build linux

package pid1

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/retry"
)

const (
	dogTime = 30 * time.Second // what the watchdog is asked for; a Raspberry Pi has 15 s

	// stuck is how long a witness that has run may be unwell, for all that was
	// tried with it, until the machine starts again. The owner may have another patience.
	stuck = startTime

	// leaveTime is how long an orderly end may take, or the disk at the start. One that
	// hangs would keep the machine there for ever.
	leaveTime = 3 * time.Minute
)

// guard feeds the machine's watchdog as long as starting the machine again would
// not help.
type guard struct {
	dog  *hw.ArmedWatchdog
	boot time.Time // with its monotonic part

	// Seconds since the start; 0 = never yet.
	well  atomic.Int64 // when the witness last was, or first ran
	leave atomic.Int64 // when the machine began to end, or to wait for its disk

	patience atomic.Int64 // seconds; 0 = stuck
	restarts atomic.Int64 // in a row that did not help
	counted  atomic.Bool  // one more, which the watchdog is about to bring
	since    int64        // when the witness became well; for calm alone
	gaveUp   bool         // for givesUp alone

	proven  atomic.Bool // this version does what it should
	trying  atomic.Bool // it is on trial
	kept    atomic.Bool // and is so no more
	off     atomic.Bool // at the end the machine stays off
	lamp    lamp
	changes atomic.Pointer[changes] // nil until it is a witness
	loader  loader                  // nil until there is a disk
}

// newGuard arms the watchdog. Its driver is loaded as early as can be: a machine that
// hangs before this stays as it is.
func newGuard(ctx context.Context, d *drivers) *guard {
	g := &guard{boot: time.Now(), lamp: lamp{root: "/"}}
	d.probe(func() bool { return len(hw.Root("/").Watchdogs()) > 0 })
	dog, err := hw.Root("/").ArmWatchdog(dogTime)
	if errors.Is(err, hw.ErrNoWatchdog) {
		d.load("softdog")
		dog, err = hw.Root("/").ArmWatchdog(dogTime)
	}
	if err != nil {
		say("cannot arm a watchdog, so this machine will not reboot if it hangs: %v", err)
		return g
	}
	say("watchdog armed: %s, timeout %d s", dog.Identity, dog.Timeout)
	g.dog = dog
	go g.run(ctx)
	return g
}

func (g *guard) now() int64 { return int64(time.Since(g.boot)/time.Second) + 1 }

// runs notes that the witness has read its configuration and its log. From the first
// time on it has to become well; that it runs once more is no proof of that.
func (g *guard) runs() { g.well.CompareAndSwap(0, g.now()) }

// isWell notes that the witness has proven to be well.
func (g *guard) isWell() {
	g.calm(restartsFile, restartsNews)
	g.proven.Store(true)
}

// hopeless says whether the witness has not been well for too long, or the machine does
// not come to its end. A witness that never ran has a fault that a new start does not
// heal, such as a wrong configuration.
func (g *guard) hopeless() bool {
	past := func(since *atomic.Int64, limit int64) bool {
		at := since.Load()
		return at != 0 && g.now()-at > limit
	}
	return past(&g.well, int64(g.limit()/time.Second)) || past(&g.leave, int64(leaveTime/time.Second))
}

func (g *guard) run(ctx context.Context) {
	every := time.Duration(max(g.dog.Timeout, 3)) * time.Second / 3
	for retry.Sleep(context.WithoutCancel(ctx), every) {
		if g.givesUp(restartsFile) {
			continue
		}
		sayFault("watchdog", g.dog.Feed())
	}
}

// givesUp says whether the watchdog is to start the machine. The witness may yet become well
// before it does, and that may happen more than once.
func (g *guard) givesUp(file string) bool {
	before := g.gaveUp
	if g.gaveUp = g.hopeless(); g.gaveUp && !before {
		if at := g.leave.Load(); at != 0 && g.now()-at > int64(leaveTime/time.Second) {
			say("the watchdog will reboot this machine because it has been stuck for %s while booting or shutting down", leaveTime)
		} else {
			say("the watchdog will reboot this machine because the witness has not recovered")
		}
		if g.leave.Load() == 0 && !g.trying.Load() { // the tries of a new version are few, and no fault of the old one
			go g.countRestart(file) // which may wait for a dead disk for ever
		}
	}
	return g.gaveUp
}

// close lets the watchdog rest, right before the machine starts again.
func (g *guard) close() {
	if g != nil && g.dog != nil {
		_ = g.dog.Close() // if it counts on, the machine starts a second time
	}
}

// order is what the firmware has to know for the next start.
func (g *guard) order() string {
	if g == nil || g.loader == nil {
		return ""
	}
	return g.loader.order()
}
