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

// fat is a file system FAT32 with some files.
type fat struct {
	label   string
	size    int64 // 33 MB at least: what has fewer clusters is no FAT32
	created time.Time
	files   []File
}

// write makes the file system in a file, with mkfs.vfat, mmd and mcopy.
func (f *fat) write(file string) error {
	if err := sparse(file, f.size); err != nil {
		return err
	}
	epoch := []string{fmt.Sprintf("SOURCE_DATE_EPOCH=%d", f.created.Unix())}
	if err := run(epoch, "/usr/sbin/mkfs.vfat", "--invariant", "-F", "32", "-s", "1", "-n", f.label, file); err != nil {
		return fmt.Errorf("cannot create the FAT file system. Check that the packages dosfstools and mtools are installed. Cause: %w", err)
	}
	work, err := os.MkdirTemp("", "quorate-fat-")
	if err != nil {
		return err
	}
	made := map[string]bool{".": true}
	for i, one := range f.files {
		if err := f.add(epoch, file, filepath.Join(work, fmt.Sprint("file", i)), one, made); err != nil {
			return errors.Join(err, os.RemoveAll(work))
		}
	}
	return os.RemoveAll(work)
}

// add copies one file in, by way of source, after the folders that it is in.
func (f *fat) add(epoch []string, file, source string, one File, made map[string]bool) error {
	name := strings.TrimPrefix(one.Path, "/")
	var dirs []string
	for dir := path.Dir(name); !made[dir]; dir = path.Dir(dir) {
		made[dir] = true
		dirs = append([]string{"::" + dir}, dirs...)
	}
	for _, dir := range dirs {
		if err := run(epoch, "mmd", "-i", file, dir); err != nil {
			return err
		}
	}
	if err := errors.Join(os.WriteFile(source, one.Data, 0o600), os.Chtimes(source, f.created, f.created)); err != nil {
		return err
	}
	return run(epoch, "mcopy", "-m", "-i", file, source, "::"+name)
}
