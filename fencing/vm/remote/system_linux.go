package remote

import (
	"time"

	"golang.org/x/sys/unix"
)

// readSharedClock returns the time since the machine booted. That clock is the same for all
// processes, is never set, and keeps running while the machine is suspended.
func readSharedClock() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) // Every kernel that Go supports has this clock.
	return time.Duration(now.Nano())
}
