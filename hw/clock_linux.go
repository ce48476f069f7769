package hw

import (
	"time"

	"golang.org/x/sys/unix"
)

// readKernelClock returns whether the kernel considers the clock synchronized, and the offset that
// it is still correcting; see adjtimex(2). It returns false and 0 if the system call fails. The
// hardware report shows both values as the state of the clock.
func readKernelClock() (synced bool, offset time.Duration) {
	t := unix.Timex{}
	state, err := unix.Adjtimex(&t)
	if err != nil {
		return false, 0
	}
	unit := time.Microsecond
	if t.Status&unix.STA_NANO != 0 {
		unit = time.Nanosecond
	}
	return state != unix.TIME_ERROR && t.Status&unix.STA_UNSYNC == 0, time.Duration(t.Offset) * unit
}
