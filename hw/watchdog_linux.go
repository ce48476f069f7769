package hw

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

type watchdogFile struct{ *os.File }

// openWatchdog opens the device of a watchdog, which arms it, and sets the timeout as close to want
// as it can. The error wraps ErrWatchdogInUse if the device is already open.
func (r Root) openWatchdog(w Watchdog, want time.Duration) (*ArmedWatchdog, error) {
	path := r.path("dev", w.Name)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	switch {
	case errors.Is(err, unix.EBUSY):
		return nil, fmt.Errorf("%w (device %s, %s)", ErrWatchdogInUse, path, w.Identity)
	case err != nil:
		return nil, fmt.Errorf("cannot arm the watchdog %s: %w", w.Identity, err)
	}
	fd := int(f.Fd())
	if info, err := unix.IoctlGetWatchdogInfo(fd); err == nil {
		w.Identity = unix.ByteSliceToString(info.Identity[:])
	}
	minTimeout, _ := r.readInt("sys/class/watchdog", w.Name, "min_timeout")
	maxTimeout, _ := r.readInt("sys/class/watchdog", w.Name, "max_timeout")
	w.Timeout = setTimeout(fd, int(minTimeout), int(maxTimeout), int(want.Round(time.Second)/time.Second))
	if status, err := unix.IoctlGetInt(fd, unix.WDIOC_GETBOOTSTATUS); err == nil {
		w.CausedReboot = w.CausedReboot || status&bootStatusCardReset != 0
	}
	w.Active = true
	return &ArmedWatchdog{w, watchdogFile{f}}, nil
}

// setTimeout sets the timeout of a watchdog device to want, within the limits of the device, and
// returns the timeout that the device reports afterward. All times are in seconds. For the limits
// and the result, 0 means that the device does not report the value.
func setTimeout(fd, minTimeout, maxTimeout, want int) int {
	want = max(want, minTimeout, 1)
	if maxTimeout > 0 {
		want = min(want, maxTimeout)
	}
	// A driver rejects an unsupported timeout and keeps its current one, so the timeout is halved
	// until it is accepted. Many boards support at most about 15 s, and not all kernels report that
	// limit.
	for timeout := want; timeout > 0; timeout /= 2 {
		if err := unix.IoctlSetPointerInt(fd, unix.WDIOC_SETTIMEOUT, timeout); err == nil {
			break
		}
	}
	got, err := unix.IoctlGetInt(fd, unix.WDIOC_GETTIMEOUT)
	if err != nil {
		return 0
	}
	return got
}

func (f watchdogFile) feed() error { return unix.IoctlWatchdogKeepalive(int(f.Fd())) }

// disarm writes the magic character "V" and closes the device. The character tells the driver that
// this is an orderly close and not a crash.
func (f watchdogFile) disarm() error {
	_, err := f.Write([]byte("V"))
	return errors.Join(err, f.File.Close())
}
