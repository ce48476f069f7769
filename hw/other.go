//go:build !linux

package hw

import "time"

func (Root) arm(Watchdog, time.Duration) (*ArmedWatchdog, error) { return nil, ErrNoWatchdog }
func (Root) request(string, int) (line, error)                   { return nil, ErrNoGPIOLine }
func kernelClock() (bool, time.Duration)                         { return false, 0 }
func (Root) diskOf(string) *Disk                                 { return nil }

// DiskSpace knows of no disk here.
func DiskSpace(string) (free, all uint64, ok bool) { return 0, 0, false }

// ResourceLimits are guessed here.
func ResourceLimits() (files, memory uint64) { return 8192, 1 << 30 }
