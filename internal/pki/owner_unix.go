//go:build unix

package pki

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// keepOwner gives a new file to the owner of the one that it replaces, or of the
// folder.
func keepOwner(f *os.File, path string) {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		path = filepath.Dir(path)
	}
	takeOwner(f, path)
}

// takeOwner gives a file to the owner of another one, if we are root: who sets a
// witness up is root, and its service may run as another user.
func takeOwner(f *os.File, like string) {
	info, err := os.Stat(like)
	if err != nil || os.Geteuid() != 0 {
		return
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		_ = f.Chown(int(st.Uid), int(st.Gid)) // if not, the reader will say so
	}
}
