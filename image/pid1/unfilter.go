//go:build linux

package pid1

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"quorate/image/bcj"
)

// unfilter gives a program its own bytes and its name, if the image has it in the form that
// compresses better. That happens in place: a small machine has no memory for a copy.
func unfilter(name string) error {
	f, err := os.OpenFile(name+bcj.Suffix, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	data, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_POPULATE)
	if err != nil {
		return err
	}
	program, err := bcj.Decode(data)
	if err = errors.Join(err, unix.Munmap(data)); err != nil {
		return err
	}
	return errors.Join(f.Truncate(int64(len(program))), os.Rename(f.Name(), name))
}
