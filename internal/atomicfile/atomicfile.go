// Package atomicfile replaces files so that a crash or a power cut leaves either the old or the
// new content. When a function of this package returns nil, its change is on the disk.
//
// A rename is only durable after its directory has been synced. A check in test/arch therefore
// forbids renames outside this package.
package atomicfile

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// privateMode is the mode of a temporary file until its content is complete.
const privateMode fs.FileMode = 0o600

// syncFile is replaced by tests that observe the order of syncs.
var syncFile = (*os.File).Sync

// Write replaces the file at path. A symbolic link at path is replaced, not followed.
func Write(path string, data []byte, mode fs.FileMode) error {
	return WriteWith(path, data, mode, nil)
}

// WriteWith is like [Write], and calls prepare on the new file before the file gets its name.
// Callers use prepare to set the owner. It may be nil.
func WriteWith(path string, data []byte, mode fs.FileMode, prepare func(*os.File) error) error {
	root, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	defer root.Close()
	return WriteIn(root, filepath.Base(path), data, mode, prepare)
}

// WriteIn is like [WriteWith] for a file below root. Symbolic links cannot redirect the write to a
// place outside root.
func WriteIn(root *os.Root, name string, data []byte, mode fs.FileMode, prepare func(*os.File) error) error {
	dir := filepath.Dir(name)
	temporary := filepath.Join(dir, ".tmp-"+rand.Text())
	err := writeTemporary(root, temporary, data, mode, prepare)
	if err == nil {
		err = root.Rename(temporary, name)
	}
	if err == nil {
		err = syncAndClose(root.Open(dir))
	}
	if err != nil {
		_ = root.Remove(temporary) // The file may not exist, and the first error explains more.
		return fmt.Errorf("cannot write %s: %w", filepath.Join(root.Name(), name), err)
	}
	return nil
}

// writeTemporary creates a new file with the given content and mode, and syncs it. prepare may be
// nil.
func writeTemporary(root *os.Root, name string, data []byte, mode fs.FileMode, prepare func(*os.File) error) error {
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, privateMode)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil && prepare != nil {
		err = prepare(f)
	}
	// Some file systems, such as FAT, reject chmod. Private files do not need it.
	if err == nil && mode != privateMode {
		err = f.Chmod(mode)
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	return syncAndClose(f, nil)
}

// Rename moves a file or a directory whose content is already synced, and syncs both directories.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	if err := SyncDir(filepath.Dir(to)); err != nil {
		return err
	}
	if filepath.Dir(from) == filepath.Dir(to) {
		return nil
	}
	return SyncDir(filepath.Dir(from))
}

// Remove deletes a file and syncs its directory. A file that does not exist is not an error.
func Remove(path string) error {
	err := os.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// MkdirAll is like [os.MkdirAll], and syncs the parent of each directory that it creates.
// Otherwise a power cut could remove a new directory together with the synced files in it.
func MkdirAll(dir string, mode fs.FileMode) error {
	dir = filepath.Clean(dir)
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return os.MkdirAll(dir, mode)
	}
	if err := MkdirAll(parent, mode); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, mode); err != nil {
		return err
	}
	return SyncDir(parent)
}

// SyncDir makes the creation, renaming and removal of the files in dir durable.
func SyncDir(dir string) error { return syncAndClose(os.Open(dir)) }

// syncAndClose syncs and closes f. It takes both results of an open call, and returns err unchanged
// if the open failed.
func syncAndClose(f *os.File, err error) error {
	if err != nil {
		return err
	}
	return errors.Join(syncFile(f), f.Close())
}
