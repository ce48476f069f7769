//go:build !linux

package hw

import "time"

func (Root) arm(Watchdog, time.Duration) (*Dog, error) { return nil, ErrNoWatchdog }
func (Root) request(string, int) (line, error)         { return nil, ErrNoLine }
func kernelClock() (bool, time.Duration)               { return false, 0 }
func (Root) diskOf(string) *Disk                       { return nil }

// Space knows of no disk here.
func Space(string) (free, all uint64, ok bool) { return 0, 0, false }

// Limits are guessed here.
func Limits() (files, memory uint64) { return 8192, 1 << 30 }
