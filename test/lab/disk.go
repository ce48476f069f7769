package lab

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// MountSmallDisk mounts a tmpfs of 300 MiB on dir until the test ends, and copies the previous
// content into it.
func MountSmallDisk(t testing.TB, dir string) {
	t.Helper()
	aside := dir + ".old"
	renameErr := os.Rename(dir, aside)
	mkdirErr := os.Mkdir(dir, 0o700)
	mountErr := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=300m,mode=700")
	must.NoError(t, errors.Join(renameErr, mkdirErr, mountErr))
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Errorf("unmount: %v", err)
		}
	})
	LocalHost(t).Run(t, "cp", "-a", aside+"/.", dir)
}

// FillDisk creates a file at path, and writes to it until its file system is full.
func FillDisk(t testing.TB, path string) {
	t.Helper()
	f, err := os.Create(path)
	must.NoError(t, err)
	defer f.Close()
	for block := make([]byte, 1<<20); err == nil; {
		_, err = f.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
}
