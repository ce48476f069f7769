//go:build unix

package pki

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// keepOwner gives the new file f the owner of the file at path, which f will replace. If that file
// does not exist, f gets the owner of its directory.
func keepOwner(f *os.File, path string) {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		path = filepath.Dir(path)
	}
	copyOwner(f, path)
}

// copyOwner gives f the owner and the group of the path like, if the process runs as root. A
// witness is set up by root, but its service may run as another user.
func copyOwner(f *os.File, like string) {
	info, err := os.Stat(like)
	if err != nil || os.Geteuid() != 0 {
		return
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		// If this fails, the process that reads the file reports the error.
		_ = f.Chown(int(st.Uid), int(st.Gid))
	}
}
