package hw

import (
	"fmt"
	"strings"

	"golang.org/x/sys/unix"
)

// findDisk returns the disk that holds dir, with its free space and read-only state, or nil if
// there is none. dir is a path on the real machine, and is not relative to r.
func (r Root) findDisk(dir string) *Disk {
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
		d.ReadOnly = fs.Flags&unix.ST_RDONLY != 0 || r.isEmergencyReadOnly(unix.Major(dev), unix.Minor(dev))
	}
	return d
}

// isEmergencyReadOnly reports whether ext4 rejects writes to the device after an error. Since Linux
// 6.15, this state appears only as the mount option emergency_ro. The check never waits for the
// disk.
func (r Root) isEmergencyReadOnly(major, minor uint32) bool {
	for line := range strings.Lines(r.readText("proc/self/mountinfo")) {
		fields := strings.Fields(line)
		isDevice := len(fields) > 2 && fields[2] == fmt.Sprintf("%d:%d", major, minor)
		if isDevice && strings.Contains(fields[len(fields)-1], "emergency_ro") {
			return true
		}
	}
	return false
}

// DiskSpace returns the available and the total bytes of the file system that holds dir. ok is
// false if they cannot be read. The result is used to size the audit archive, to warn about low
// disk space, and to refuse an appliance update that would fill the disk.
func DiskSpace(dir string) (free, all uint64, ok bool) {
	var s unix.Statfs_t
	if unix.Statfs(dir, &s) != nil {
		return 0, 0, false
	}
	return s.Bavail * uint64(s.Bsize), s.Blocks * uint64(s.Bsize), true
}

// ResourceLimits returns the number of files that this process may open, and the total memory of
// the machine in bytes. The default limit for etcd connections is derived from both values.
func ResourceLimits() (files, memory uint64) {
	var limit unix.Rlimit
	var info unix.Sysinfo_t
	// Both calls fail only for invalid pointers.
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit)
	_ = unix.Sysinfo(&info)
	return limit.Cur, uint64(info.Totalram) * uint64(info.Unit)
}
