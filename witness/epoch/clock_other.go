//go:build !linux

package epoch

import (
	"errors"
	"time"
)

var errSystem = errors.New("epoch tokens can be verified only on Linux, because the check requires CLOCK_BOOTTIME")

func clock() (boot string, now time.Duration, err error) { return "", 0, errSystem }

func lock(string) (unlock func(), err error) { return nil, errSystem }
