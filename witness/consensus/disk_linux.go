package consensus

import (
	"os"

	"golang.org/x/sys/unix"
)

// mountedReadOnly reports whether dir is on a file system that is mounted read-only. It causes no
// disk I/O. Since Linux 6.15, ext4 no longer sets that flag after an error, and only a failed write
// or sync shows the condition.
func mountedReadOnly(dir string) bool {
	var fs unix.Statfs_t
	return dir != "" && unix.Statfs(dir, &fs) == nil && fs.Flags&unix.ST_RDONLY != 0
}

// freeSpace returns the number of available bytes on the file system of dir. It causes no disk I/O.
// A witness uses it to report itself as impaired before its Raft log runs out of space.
func freeSpace(dir string) (free uint64, known bool) {
	var fs unix.Statfs_t
	if dir == "" || unix.Statfs(dir, &fs) != nil {
		return 0, false
	}
	return fs.Bavail * uint64(fs.Bsize), true
}

// dropCache evicts a file from the page cache, so that the next read goes to the disk.
func dropCache(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }
