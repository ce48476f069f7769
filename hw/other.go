//go:build !linux

package hw

import "time"

func (Root) openWatchdog(Watchdog, time.Duration) (*ArmedWatchdog, error) { return nil, ErrNoWatchdog }

func (Root) requestLine(string, int) (requestedLine, error) { return nil, ErrNoGPIOLine }
func readKernelClock() (bool, time.Duration)                { return false, 0 }
func (Root) findDisk(string) *Disk                          { return nil }

// DiskSpace always returns false on systems other than Linux.
func DiskSpace(string) (free, all uint64, ok bool) { return 0, 0, false }

// ResourceLimits returns a guess of the open file limit and of the memory in bytes on systems other
// than Linux.
func ResourceLimits() (files, memory uint64) { return 8192, 1 << 30 }
