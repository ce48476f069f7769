//go:build !linux

package consensus

import "os"

// mountedReadOnly returns false, because the check is only implemented on Linux.
func mountedReadOnly(string) bool { return false }

// dropCache does nothing, because evicting a file from the page cache is only implemented on Linux.
func dropCache(*os.File) error { return nil }

// freeSpace reports the free space as unknown, because the check is only implemented on Linux.
func freeSpace(string) (free uint64, known bool) { return 0, false }
