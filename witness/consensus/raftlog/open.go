package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft-wal/metadb"

	"github.com/quorate/quorate/internal/atomicfile"
)

const (
	logDirName = "raft"
	// tempLogDirName holds a new log until it is complete and is renamed to logDirName.
	tempLogDirName = "raft.new"
)

// Exists reports whether a data directory has a Raft log. A log whose creation was interrupted does
// not count, because it never stored a vote or an entry. The result keeps a witness that has lost
// its log from starting and voting twice, and keeps a restore from overwriting a log.
func Exists(dataDir string) (bool, error) {
	_, err := os.Stat(filepath.Join(dataDir, logDirName))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// Open locks a data directory and opens its Raft log, or creates an empty log if there is none. It
// reads every entry, so that damage is found now and not in the middle of an election. It returns
// an error if another process uses the directory, the log is damaged, or the disk is full or
// read-only.
func Open(dataDir string, log hclog.Logger) (*Store, error) {
	lock, err := lockDir(dataDir)
	if err != nil {
		return nil, err
	}
	s, err := openOrCreate(dataDir, log)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	s.lock = lock
	return s, nil
}

// openOrCreate opens the log in dataDir, and creates it first if it does not exist. The caller must
// hold the lock on the directory. Every step can be repeated safely after a crash.
func openOrCreate(dataDir string, log hclog.Logger) (*Store, error) {
	path := filepath.Join(dataDir, logDirName)
	_, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		err = createEmptyLog(dataDir, log)
	}
	if err != nil {
		return nil, err
	}
	// Both files must exist. If its list of segments is missing, raft-wal would start an empty log
	// and delete the segments.
	for _, name := range []string{stableFile, metadb.FileName} {
		if _, err := os.Stat(filepath.Join(path, name)); err != nil {
			return nil, explainOpenError(path, err)
		}
	}
	s, err := openDir(path, log)
	if err != nil {
		return nil, explainOpenError(path, err)
	}
	return s, nil
}

// createEmptyLog creates an empty log in a temporary directory and then renames that directory, so
// that a crash never leaves a partial log.
func createEmptyLog(dataDir string, log hclog.Logger) error {
	path, tmp := filepath.Join(dataDir, logDirName), filepath.Join(dataDir, tempLogDirName)
	// Files left by an interrupted attempt were never used, so they can be deleted.
	if err := os.RemoveAll(tmp); err != nil {
		return err
	}
	if err := os.Mkdir(tmp, 0o700); err != nil {
		return err
	}
	s, err := openDir(tmp, log)
	if err != nil {
		return explainWriteError(dataDir, err)
	}
	if err := s.Close(); err != nil {
		return errors.Join(err, os.RemoveAll(tmp))
	}
	// Sync the directory entries before the rename, and the rename before this witness votes.
	// Otherwise a power loss could leave a log directory in which a file is missing.
	if err := atomicfile.SyncDir(tmp); err != nil {
		return explainWriteError(dataDir, err)
	}
	return atomicfile.Rename(tmp, path)
}

// lockDir takes an exclusive lock on a directory, and waits up to lockTimeout for it. The lock is
// released when the returned file is closed, or when the process exits for any reason.
func lockDir(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	// flock has no timeout, so poll it in nonblocking mode.
	for start := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			return f, nil
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) && !errors.Is(err, syscall.EINTR) {
			return nil, errors.Join(fmt.Errorf("cannot lock the data directory %s: %w", dir, err), f.Close())
		}
		if time.Since(start) > lockTimeout {
			return nil, errors.Join(newInUseError(dir), f.Close())
		}
	}
}

func newInUseError(path string) error {
	return fmt.Errorf("the Raft log in %s is in use by another process. Stop the running witnessd process first", path)
}

// explainOpenError wraps an error from opening the log with instructions for the operator. For a
// damaged log, the instruction is to wipe the witness. Wiping cannot be undone, so it is not
// recommended if the witness only lacks a permission or a resource, because no data is lost then.
func explainOpenError(path string, err error) error {
	if isDiskFullOrReadOnly(err) {
		return explainWriteError(filepath.Dir(path), err)
	}
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("cannot access the Raft log in %s. All files in that directory must belong to the user "+
			"that runs witnessd. Cause: %w", path, err)
	}
	if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM) {
		return fmt.Errorf("cannot open the Raft log in %s. The witness has run out of file descriptors or memory. "+
			"Raise the limit on open files or free some memory, and start the witness again. Cause: %w", path, err)
	}
	return fmt.Errorf("the Raft log in %s is damaged. "+
		"Remove this witness from the witness cluster, empty its data directory, and join it under a new name. "+
		"Cause: %w",
		path, err)
}

// explainWriteError adds the instruction to free disk space if the disk is full or read-only. It
// returns other errors unchanged.
func explainWriteError(dir string, err error) error {
	if !isDiskFullOrReadOnly(err) {
		return err
	}
	return fmt.Errorf("cannot write the Raft log in %s. "+
		"Free at least %d MiB of disk space and start the witness again. Cause: %w", dir, 2*segmentSize>>20, err)
}

// isDiskFullOrReadOnly reports whether err means that the disk accepts no writes but has lost no
// data.
func isDiskFullOrReadOnly(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EROFS)
}
