package epoch

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"
	"unsafe"
)

const clockBoottime = 7 // clockBoottime is CLOCK_BOOTTIME. See clock_gettime(2).

// readBootClock returns the ID of the current boot and the time since that boot, including
// suspended time. It does not use /proc/uptime, because some containers show a different clock
// there. A [Receipt] measures the age of its token on this clock, so that a change of the wall
// clock cannot extend the token's validity.
func readBootClock() (boot string, now time.Duration, err error) {
	raw, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", 0, fmt.Errorf("cannot read the boot ID: %w", err)
	}
	var ts syscall.Timespec
	_, _, errno := syscall.Syscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&ts)), 0)
	if errno != 0 {
		return "", 0, fmt.Errorf("cannot read the time since boot: %w", errno)
	}
	return strings.TrimSpace(string(raw)), time.Duration(ts.Nano()), nil
}

// lockFile creates the file at path if necessary, and waits for an exclusive lock on it.
func lockFile(path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		_ = f.Close()
		return nil, err
	}
	return func() { _ = f.Close() }, nil // Closing the file releases the lock.
}
