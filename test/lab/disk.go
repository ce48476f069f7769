package lab

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// MountSmallDisk moves a folder to a small disk of its own.
func MountSmallDisk(t testing.TB, dir string) {
	t.Helper()
	aside := dir + ".old"
	must.NoError(t, errors.Join(os.Rename(dir, aside), os.Mkdir(dir, 0o700), syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=300m,mode=700")))
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Errorf("unmount: %v", err)
		}
	})
	LocalHost(t).Run(t, "cp", "-a", aside+"/.", dir)
}

// FillDisk takes all room that is left on the disk of a file.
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
