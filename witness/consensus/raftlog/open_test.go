package raftlog

import (
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// For example, a file can belong to root after an operator has run a repair command with sudo.
func TestInaccessibleLogIsNotCalledDamaged(t *testing.T) {
	for cause, wantsErase := range map[syscall.Errno]bool{
		syscall.EACCES: false, syscall.EMFILE: false, syscall.ENOMEM: false, syscall.ENOSPC: false,
		syscall.ENOENT: true,
	} {
		err := explainOpenError(logDirName, &fs.PathError{Op: "open", Path: stableFile, Err: cause})
		must.Equal(t, strings.Contains(err.Error(), "empty its data directory"), wantsErase, err)
		must.Equal(t, strings.Contains(err.Error(), "cannot access the Raft log"), cause == syscall.EACCES, err)
	}
}
