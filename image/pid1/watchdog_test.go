//go:build linux

package pid1

import (
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// TestSecondRebootIsCounted lets the witness recover just before the watchdog expires, and fail
// again later. The second reboot used to be neither logged nor counted.
func TestSecondRebootIsCounted(t *testing.T) {
	file := filepath.Join(t.TempDir(), "restarts")
	sup := &supervisor{bootTime: time.Now()}
	sup.markStarted()
	for range 2 {
		sup.bootTime = sup.bootTime.Add(-2 * defaultUnhealthyTimeout)
		if !sup.shouldStopFeeding(file) {
			t.Fatal("it does not give up")
		}
		for end := time.Now().Add(time.Minute); !fileExists(file); time.Sleep(time.Millisecond) {
			if time.Now().After(end) {
				t.Fatal("the start that comes is not counted")
			}
		}
		for range 2*defaultUnhealthyTimeout/heartbeatTimeout + 2 {
			sup.trackHealthyPeriod(file, file+".news")
			sup.bootTime = sup.bootTime.Add(-heartbeatTimeout / 2)
		}
		if sup.shouldStopFeeding(file) || fileExists(file) {
			t.Fatal("the witness is well again")
		}
	}
}

func TestNeedsReboot(t *testing.T) {
	sup := &supervisor{bootTime: time.Now()}
	advance := func(d time.Duration) { sup.bootTime = sup.bootTime.Add(-d) }
	advance(time.Hour)
	if sup.needsReboot() {
		t.Error("a witness that never ran has a fault that a new start does not heal")
	}
	sup.markStarted()
	advance(defaultUnhealthyTimeout / 2)
	if sup.needsReboot() {
		t.Errorf("it gives up after %s", defaultUnhealthyTimeout/2)
	}
	advance(defaultUnhealthyTimeout)
	sup.markStarted() // The witness was restarted, and hangs again immediately.
	if !sup.needsReboot() {
		t.Errorf("it does not give up after %s", defaultUnhealthyTimeout)
	}
	sup.markHealthy()
	sup.transitionStartedAt.Store(sup.uptimeSeconds())
	advance(transitionTimeout / 2)
	sup.markHealthy()
	if sup.needsReboot() {
		t.Error("the end has no time to be orderly")
	}
	advance(transitionTimeout)
	sup.markHealthy()
	if !sup.needsReboot() {
		t.Error("a machine that hangs at its end is fed for ever")
	}
}

// TestStuckWitness checks that init stops waiting for a process that no signal ends, such as one
// that is blocked on a failed disk. Otherwise init would hang too, and never reboot.
func TestStuckWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const unusedPID = 1 << 30 // No process can have this ID.
		if err := waitOrKill(unusedPID, make(chan unix.WaitStatus)); !errors.Is(err, errUnkillable) {
			t.Error(err)
		}
	})
}
