package image

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"
)

// fatFilesystem describes a FAT32 file system and its files.
type fatFilesystem struct {
	label   string
	size    int64 // size is in bytes. The minimum cluster count of FAT32 requires 33 MB.
	created time.Time
	files   []File
}

// write creates the file system in file, using mkfs.vfat, mmd and mcopy.
func (f *fatFilesystem) write(file string) error {
	if err := createSparseFile(file, f.size); err != nil {
		return err
	}
	env := []string{fmt.Sprintf("SOURCE_DATE_EPOCH=%d", f.created.Unix())}
	args := []string{"--invariant", "-F", "32", "-s", "1", "-n", f.label, file}
	if err := runCommand(env, "/usr/sbin/mkfs.vfat", args...); err != nil {
		return fmt.Errorf("cannot create the FAT file system. "+
			"Check that the packages dosfstools and mtools are installed. Cause: %w", err)
	}
	workDir, err := os.MkdirTemp("", "quorate-fat-")
	if err != nil {
		return err
	}
	createdDirs := map[string]bool{".": true}
	for i, entry := range f.files {
		if err := f.addFile(env, file, filepath.Join(workDir, fmt.Sprint("file", i)), entry, createdDirs); err != nil {
			return errors.Join(err, os.RemoveAll(workDir))
		}
	}
	return os.RemoveAll(workDir)
}

// addFile copies entry into the file system image in file. It first creates the parent directories
// that are not yet in createdDirs. The data is staged in tempFile, from which mcopy reads it.
func (f *fatFilesystem) addFile(env []string, file, tempFile string, entry File, createdDirs map[string]bool) error {
	name := strings.TrimPrefix(entry.Path, "/")
	var dirs []string
	for dir := path.Dir(name); !createdDirs[dir]; dir = path.Dir(dir) {
		createdDirs[dir] = true
		dirs = append([]string{"::" + dir}, dirs...)
	}
	for _, dir := range dirs {
		if err := runCommand(env, "mmd", "-i", file, dir); err != nil {
			return err
		}
	}
	writeErr := os.WriteFile(tempFile, entry.Data, 0o600)
	timesErr := os.Chtimes(tempFile, f.created, f.created)
	if err := errors.Join(writeErr, timesErr); err != nil {
		return err
	}
	return runCommand(env, "mcopy", "-m", "-i", file, tempFile, "::"+name)
}
