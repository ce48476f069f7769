//go:build !linux

package epoch

import (
	"errors"
	"time"
)

var errUnsupportedOS = errors.New(
	"epoch tokens can be verified only on Linux, because the check requires CLOCK_BOOTTIME",
)

// readBootClock always fails, because CLOCK_BOOTTIME requires Linux.
func readBootClock() (boot string, now time.Duration, err error) { return "", 0, errUnsupportedOS }

// lockFile always fails, because tokens can be verified only on Linux.
func lockFile(string) (unlock func(), err error) { return nil, errUnsupportedOS }
