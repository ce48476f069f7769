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
	// watchdogTimeout is the timeout that is requested from the watchdog. A Raspberry Pi has only
	// 15 s.
	watchdogTimeout = 30 * time.Second
	// defaultUnhealthyTimeout is how long a witness that has started may be unhealthy, despite
	// restarts of its process, before the machine reboots. The operator can configure a different
	// timeout.
	defaultUnhealthyTimeout = startTimeout

	// transitionTimeout is how long a graceful shutdown, or the wait for the disk at boot, may
	// take. Without this limit, a hang in either would stop the machine forever.
	transitionTimeout = 3 * time.Minute
)

// supervisor tracks the health of the witness, and feeds the machine's watchdog as long as a reboot
// would not help. It also holds the state that init needs for shutdowns and upgrades.
type supervisor struct {
	watchdog *hw.ArmedWatchdog
	bootTime time.Time // It includes a monotonic clock reading.

	// lastHealthyAt is when the witness was last healthy, or when it first started. It is a value
	// of uptimeSeconds, and 0 if the witness has not started yet.
	lastHealthyAt atomic.Int64
	// transitionStartedAt is when the machine began to shut down, or to wait for its disk at boot.
	// It is a value of uptimeSeconds, and 0 while the machine does neither.
	transitionStartedAt atomic.Int64

	// unhealthyTimeout is the configured timeout in seconds. 0 selects defaultUnhealthyTimeout.
	unhealthyTimeout atomic.Int64
	// rebootCount is the number of consecutive automatic reboots that have not helped.
	rebootCount atomic.Int64
	// rebootCounted is set once the reboot that the watchdog is about to cause has been counted.
	rebootCounted atomic.Bool
	// healthySince is the start of the current healthy period. Only trackHealthyPeriod uses it.
	healthySince int64
	// rebootPending is the last result of shouldStopFeeding, which is its only user.
	rebootPending bool

	// versionProven is set once the running version has been seen to work.
	versionProven atomic.Bool
	// trialRunning is set while the running version is on trial after an upgrade.
	trialRunning atomic.Bool
	// versionConfirmed is set once that trial has made the running version the default.
	versionConfirmed atomic.Bool
	// powerOff makes the shutdown end with a power-off instead of a reboot.
	powerOff atomic.Bool
	led      statusLED
	// settingsManager is nil until the machine is a witness.
	settingsManager atomic.Pointer[settingsManager]
	// loader is nil until the disk is mounted.
	loader bootLoader
}

// newSupervisor arms the watchdog and starts feeding it. It falls back to the kernel's software
// watchdog, and continues without a watchdog if none can be armed. It is called as early as
// possible, because nothing reboots a machine that hangs before this point.
func newSupervisor(ctx context.Context, d *driverLoader) *supervisor {
	sup := &supervisor{bootTime: time.Now(), led: statusLED{root: "/"}}
	d.probeDevices(func() bool { return len(hw.Root("/").Watchdogs()) > 0 })
	dog, err := hw.Root("/").ArmWatchdog(watchdogTimeout)
	if errors.Is(err, hw.ErrNoWatchdog) {
		d.load("softdog")
		dog, err = hw.Root("/").ArmWatchdog(watchdogTimeout)
	}
	if err != nil {
		logf("cannot arm a watchdog, so this machine will not reboot if it hangs: %v", err)
		return sup
	}
	logf("watchdog armed: %s, timeout %d s", dog.Identity, dog.Timeout)
	sup.watchdog = dog
	go sup.feedWatchdog(ctx)
	return sup
}

// uptimeSeconds returns the seconds since bootTime plus one, so that 0 can mean "not set".
func (sup *supervisor) uptimeSeconds() int64 { return int64(time.Since(sup.bootTime)/time.Second) + 1 }

// markStarted records that the witness has read its configuration and its Raft log. The first call
// starts the time within which the witness must become healthy. Later calls have no effect, because
// starting again does not show that the witness is healthy.
func (sup *supervisor) markStarted() { sup.lastHealthyAt.CompareAndSwap(0, sup.uptimeSeconds()) }

// markHealthy records that the witness has reported itself healthy, which also shows that the
// running version works. trackHealthyPeriod updates lastHealthyAt, and resets the count of
// automatic reboots once the witness has been healthy for long enough.
func (sup *supervisor) markHealthy() {
	sup.trackHealthyPeriod(rebootCountFile, publishedRebootCountFile)
	sup.versionProven.Store(true)
}

// needsReboot reports whether the witness has been unhealthy for too long, or the machine is stuck
// while booting or shutting down. A witness that has never started causes no reboot: it has a
// problem that a reboot does not fix, such as a wrong configuration.
func (sup *supervisor) needsReboot() bool {
	hasExpired := func(startedAt *atomic.Int64, limitSeconds int64) bool {
		at := startedAt.Load()
		return at != 0 && sup.uptimeSeconds()-at > limitSeconds
	}
	if hasExpired(&sup.lastHealthyAt, int64(sup.currentUnhealthyTimeout()/time.Second)) {
		return true
	}
	return hasExpired(&sup.transitionStartedAt, int64(transitionTimeout/time.Second))
}

// feedWatchdog feeds the watchdog three times per timeout, except while the machine needs a reboot.
// It ignores the cancellation of ctx, so that the watchdog also covers the shutdown.
func (sup *supervisor) feedWatchdog(ctx context.Context) {
	every := time.Duration(max(sup.watchdog.Timeout, 3)) * time.Second / 3
	for retry.Sleep(context.WithoutCancel(ctx), every) {
		if sup.shouldStopFeeding(rebootCountFile) {
			continue
		}
		logIfError("watchdog", sup.watchdog.Feed())
	}
}

// shouldStopFeeding reports whether the watchdog should be left to reboot the machine. Each time
// the result changes to true, it logs the reason, and counts a reboot for an unhealthy witness in
// file. The witness may still recover before the watchdog expires, so this can happen more than
// once.
func (sup *supervisor) shouldStopFeeding(file string) bool {
	wasPending := sup.rebootPending
	sup.rebootPending = sup.needsReboot()
	if sup.rebootPending && !wasPending {
		startedAt := sup.transitionStartedAt.Load()
		if startedAt != 0 && sup.uptimeSeconds()-startedAt > int64(transitionTimeout/time.Second) {
			logf("the watchdog will reboot this machine because its boot or shutdown has been stuck for "+
				"%s", transitionTimeout)
		} else {
			logf("the watchdog will reboot this machine because the witness has not recovered")
		}
		// Reboots during the trial of a new version are not counted. They are few, and the previous
		// version is not to blame for them.
		if sup.transitionStartedAt.Load() == 0 && !sup.trialRunning.Load() {
			go sup.countReboot(file) // The write may block forever on a failed disk.
		}
	}
	return sup.rebootPending
}

// disarmWatchdog stops the watchdog just before the machine reboots. The receiver may be nil.
func (sup *supervisor) disarmWatchdog() {
	if sup != nil && sup.watchdog != nil {
		_ = sup.watchdog.Close() // If the watchdog keeps running, the machine reboots a second time.
	}
}

// rebootArgument returns the argument that reboot(2) must pass to the firmware for the next boot,
// or "" if there is none. The receiver may be nil.
func (sup *supervisor) rebootArgument() string {
	if sup == nil || sup.loader == nil {
		return ""
	}
	return sup.loader.rebootArgument()
}
