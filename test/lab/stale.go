package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// runDir holds one file for each running lab, which the lab's process keeps locked. The kernel
// releases the lock when that process exits for any reason.
const (
	runDir         = "/run/quoratelab"
	unlockedPrefix = "new-"
)

// registerLab creates and locks the lab's file in runDir, which protects the lab from removeStale.
// The returned function removes the file.
func registerLab(id string) (func(), error) {
	if err := os.MkdirAll(runDir, 0o755); err != nil {
		return nil, err
	}
	path := filepath.Join(runDir, id)
	// The file gets its final name only after it is locked. Otherwise another process could find it
	// unlocked and remove the lab as stale.
	unlocked := filepath.Join(runDir, unlockedPrefix+id)
	f, err := os.OpenFile(unlocked, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", unlocked, err), f.Close())
	}
	if err := os.Rename(unlocked, path); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() {
		_ = os.Remove(path)
		_ = f.Close()
	}, nil
}

// removeStale removes the resources of every lab whose file in runDir is not locked, which means
// that its process has exited.
func removeStale(ctx context.Context, log *slog.Logger) error {
	files, err := filepath.Glob(filepath.Join(runDir, "*"))
	if err != nil {
		return err
	}
	for _, path := range files {
		if strings.HasPrefix(filepath.Base(path), unlockedPrefix) {
			continue
		}
		f, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue // The lab's owner has just finished.
		}
		if err != nil {
			return err
		}
		err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			log.Info("remove the leftovers of a lab that did not end well", "id", filepath.Base(path))
			err = removeLabResources(ctx, filepath.Base(path))
			if err == nil {
				err = os.RemoveAll(path) // The owner or another lab may have removed the file already.
			}
		} else if errors.Is(err, syscall.EWOULDBLOCK) {
			err = nil // The lab's owner is still running.
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// removeLabResources kills the processes in a lab's namespaces, and removes the namespaces and the
// data directory.
func removeLabResources(ctx context.Context, id string) error {
	entries, err := os.ReadDir("/run/netns")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var errs []error
	var namespaces []string
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), namespacePrefix+id+"-") {
			namespaces = append(namespaces, e.Name())
		}
	}
	// Kill all processes first, because a surviving process keeps the devices of its namespace. Two
	// passes are needed, because a BMC could start a process on a host that was already emptied.
	for range 2 {
		for _, ns := range namespaces {
			if err := KillNamespace(ctx, ns); err != nil {
				errs = append(errs, err)
			}
		}
	}
	for _, ns := range namespaces {
		if _, err := runCommand(ctx, "", "ip", "netns", "del", ns); err != nil {
			errs = append(errs, err)
		}
	}
	// A test that was killed has left the mounts of MountSmallDisk. The call fails for other
	// directories.
	dirs, _ := filepath.Glob(filepath.Join(dataDirOf(id), "*"))
	for _, dir := range dirs {
		_ = syscall.Unmount(dir, syscall.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	}
	if err := os.RemoveAll(dataDirOf(id)); err != nil {
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
