package consensus

import (
	"os"

	"golang.org/x/sys/unix"
)

// mountedReadOnly asks the file system, which does no I/O. Since Linux 6.15 ext4 does
// not say so any more after an error: there a refused write or sync tells.
func mountedReadOnly(dir string) bool {
	var fs unix.Statfs_t
	return dir != "" && unix.Statfs(dir, &fs) == nil && fs.Flags&unix.ST_RDONLY != 0
}

// freeSpace returns how many bytes are free on the disk of a folder, without any I/O.
func freeSpace(dir string) (free uint64, known bool) {
	var fs unix.Statfs_t
	if dir == "" || unix.Statfs(dir, &fs) != nil {
		return 0, false
	}
	return fs.Bavail * uint64(fs.Bsize), true
}

// dropCache drops what the kernel has cached of a file, so that reading it asks the disk.
func dropCache(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }
