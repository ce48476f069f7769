//go:build !linux

package remote

import "time"

// readSharedClock returns the wall-clock time. A witness runs only on Linux, so no power command
// depends on this clock.
func readSharedClock() time.Duration { return time.Duration(time.Now().UnixNano()) }
