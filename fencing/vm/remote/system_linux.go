package remote

import (
	"syscall"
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

// childAttributes makes the kernel kill the child when the thread that started it ends. A
// suspended child would not notice that its input was closed.
func childAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
