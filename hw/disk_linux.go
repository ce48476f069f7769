package hw

import (
	"fmt"
	"strings"

	"golang.org/x/sys/unix"
)

// diskOf returns the disk under a directory of this machine, or nil.
func (r Root) diskOf(dir string) *Disk {
	var info unix.Stat_t
	if err := unix.Stat(dir, &info); err != nil {
		return nil
	}
	dev := uint64(info.Dev)
	d := r.Disk(unix.Major(dev), unix.Minor(dev))
	if d == nil {
		return nil
	}
	d.Free = -1
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err == nil {
		d.Free = int64(fs.Bavail) * int64(fs.Bsize)
		d.ReadOnly = fs.Flags&unix.ST_RDONLY != 0 || r.gaveUp(unix.Major(dev), unix.Minor(dev))
	}
	return d
}

// gaveUp says whether ext4 refuses writes after an error: since Linux 6.15 it tells
// so among the options of the mount only. Nothing here waits for the disk.
func (r Root) gaveUp(major, minor uint32) bool {
	for line := range strings.Lines(r.text("proc/self/mountinfo")) {
		fields := strings.Fields(line)
		if len(fields) > 2 && fields[2] == fmt.Sprintf("%d:%d", major, minor) && strings.Contains(fields[len(fields)-1], "emergency_ro") {
			return true
		}
	}
	return false
}

// DiskSpace returns the bytes that are free on the disk of a folder, and all that it has.
func DiskSpace(dir string) (free, all uint64, ok bool) {
	var s unix.Statfs_t
	if unix.Statfs(dir, &s) != nil {
		return 0, 0, false
	}
	return s.Bavail * uint64(s.Bsize), s.Blocks * uint64(s.Bsize), true
}

// ResourceLimits returns how many files this process may open, and the bytes of memory of its machine.
func ResourceLimits() (files, memory uint64) {
	var limit unix.Rlimit
	var info unix.Sysinfo_t
	_, _ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit), unix.Sysinfo(&info) // they fail for bad pointers only
	return limit.Cur, uint64(info.Totalram) * uint64(info.Unit)
}
