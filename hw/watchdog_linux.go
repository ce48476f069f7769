package hw

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

type watchdogFile struct{ *os.File }

// arm opens one watchdog, which starts it.
func (r Root) arm(w Watchdog, want time.Duration) (*ArmedWatchdog, error) {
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
	least, _ := r.number("sys/class/watchdog", w.Name, "min_timeout")
	most, _ := r.number("sys/class/watchdog", w.Name, "max_timeout")
	w.Timeout = setTimeout(fd, int(least), int(most), int(want.Round(time.Second)/time.Second))
	if status, err := unix.IoctlGetInt(fd, unix.WDIOC_GETBOOTSTATUS); err == nil {
		w.CausedReboot = w.CausedReboot || status&cardReset != 0
	}
	w.Active = true
	return &ArmedWatchdog{w, watchdogFile{f}}, nil
}

// setTimeout returns what the device has made of the wish; 0 = it does not tell, as with its limits. All are seconds.
func setTimeout(fd, least, most, want int) int {
	want = max(want, least, 1)
	if most > 0 {
		want = min(want, most)
	}
	// A driver refuses what it cannot do and keeps what it has. Try less, too: the
	// longest that many boards know is 15 s or so, and not all kernels tell it.
	for try := want; try > 0 && unix.IoctlSetPointerInt(fd, unix.WDIOC_SETTIMEOUT, try) != nil; try /= 2 {
	}
	got, err := unix.IoctlGetInt(fd, unix.WDIOC_GETTIMEOUT)
	if err != nil {
		return 0
	}
	return got
}

func (f watchdogFile) feed() error { return unix.IoctlWatchdogKeepalive(int(f.Fd())) }

// disarm writes the letter that tells an orderly end from a crash.
func (f watchdogFile) disarm() error {
	_, err := f.Write([]byte("V"))
	return errors.Join(err, f.File.Close())
}
