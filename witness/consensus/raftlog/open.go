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
	folder   = "raft"
	building = "raft.new" // becomes folder by a rename
)

// Exists reports whether a data directory has a Raft log. A log whose creation was interrupted does not
// count, because it never stored a vote or an entry.
func Exists(dataDir string) (bool, error) {
	_, err := os.Stat(filepath.Join(dataDir, folder))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// Open opens the log of a data directory and reads every entry of it, so that a
// damaged log is found here and not in the middle of an election. An empty
// directory gets an empty log.
func Open(dataDir string, log hclog.Logger) (*Store, error) {
	lock, err := lockDir(dataDir)
	if err != nil {
		return nil, err
	}
	s, err := open(dataDir, log)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	s.lock = lock
	return s, nil
}

// open needs the lock of the directory. Every step may be cut off by a crash and be
// repeated.
func open(dataDir string, log hclog.Logger) (*Store, error) {
	path := filepath.Join(dataDir, folder)
	_, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		err = build(dataDir, log)
	}
	if err != nil {
		return nil, err
	}
	// raft-wal would begin an empty log, and delete the segments, if its list is gone.
	for _, name := range []string{stableFile, metadb.FileName} {
		if _, err := os.Stat(filepath.Join(path, name)); err != nil {
			return nil, damaged(path, err)
		}
	}
	s, err := openDir(path, log)
	if err != nil {
		return nil, damaged(path, err)
	}
	return s, nil
}

// build creates an empty log directory.
func build(dataDir string, log hclog.Logger) error {
	path, tmp := filepath.Join(dataDir, folder), filepath.Join(dataDir, building)
	// What an interrupted attempt has left was never used.
	if err := os.RemoveAll(tmp); err != nil {
		return err
	}
	if err := os.Mkdir(tmp, 0o700); err != nil {
		return err
	}
	s, err := openDir(tmp, log)
	if err != nil {
		return unwritable(dataDir, err)
	}
	if err := s.Close(); err != nil {
		return errors.Join(err, os.RemoveAll(tmp))
	}
	// The names of the files before the rename, and the rename before any vote is given:
	// or a power cut could leave a directory that counts and lacks something.
	if err := atomicfile.SyncDir(tmp); err != nil {
		return unwritable(dataDir, err)
	}
	return atomicfile.Rename(tmp, path)
}

// lockDir takes the data directory, which the kernel gives back when the
// process ends, however it ends.
func lockDir(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	// flock has no timeout, so it is tried without waiting, again and again.
	for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			return f, nil
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) && !errors.Is(err, syscall.EINTR) {
			return nil, errors.Join(fmt.Errorf("cannot lock the data directory %s: %w", dir, err), f.Close())
		}
		if time.Since(began) > lockTime {
			return nil, errors.Join(inUse(dir), f.Close())
		}
	}
}

func inUse(path string) error {
	return fmt.Errorf("the Raft log in %s is in use by another process. Stop the running witnessd process first", path)
}

// damaged tells the operator to wipe the witness, which cannot be undone: so not for a
// disk that is merely full, where all is still there.
func damaged(path string, err error) error {
	if full(err) {
		return unwritable(filepath.Dir(path), err)
	}
	return fmt.Errorf("the Raft log in %s is damaged. "+
		"Remove this witness from the witness cluster, empty its data directory, and join it under a new name. Cause: %w", path, err)
}

func unwritable(dir string, err error) error {
	if !full(err) {
		return err
	}
	return fmt.Errorf("cannot write the Raft log in %s. Free at least %d MiB of disk space and start the witness again. Cause: %w", dir, 2*segmentSize>>20, err)
}

// full is whatever takes no writes and has lost nothing by it.
func full(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EROFS)
}
