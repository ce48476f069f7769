//go:build integration && linux

package pid1

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// These tests need root, because they change the owners of files.

// TestInitDoesNotFollowSymlinks checks that init does not read, write or change the owner of a file
// through a symbolic link that a compromised witness has put into its directory.
func TestInitDoesNotFollowSymlinks(t *testing.T) {
	own, disk := t.TempDir(), filepath.Join(t.TempDir(), "vda")
	must.WriteFile(t, disk, "boot loader")
	for _, name := range []string{"witnessd.yaml", "witnessd.yaml.tmp", "versions"} {
		must.NoError(t, os.Symlink(disk, filepath.Join(own, name)))
	}
	if raw, err := readWitnessFile(own, "witnessd.yaml"); err == nil {
		t.Errorf("it reads %q for the witness", raw)
	}
	if err := writeWitnessFile(own, "versions/1.yaml", []byte("news")); err == nil {
		t.Error("writing below a path that is not a directory succeeded, want an error")
	}
	must.NoError(t, writeWitnessFile(own, "witnessd.yaml", []byte("name: w1")))
	raw, err := os.ReadFile(disk)
	if err != nil || string(raw) != "boot loader" {
		t.Errorf("the disk has %q, %v", raw, err)
	}
	info := must.Get(os.Stat(disk))(t)
	if owner := info.Sys().(*syscall.Stat_t).Uid; owner == uid {
		t.Error("the witness owns the disk now")
	}
	if raw, err := readWitnessFile(own, "witnessd.yaml"); err != nil || string(raw) != "name: w1" {
		t.Errorf("%q, %v", raw, err)
	}
}

// TestWitnessGetsOnlyGPIODevices checks that the witness gets access to the GPIO chips, which it
// needs for relays, and to no other device.
func TestWitnessGetsOnlyGPIODevices(t *testing.T) {
	dev := tempDirWith(t, map[string]string{"gpiochip0": "", "vda": ""})
	grantGPIOAccess(dev)
	for name, want := range map[string]uint32{"gpiochip0": uid, "vda": 0} {
		info := must.Get(os.Stat(filepath.Join(dev, name)))(t)
		if got := info.Sys().(*syscall.Stat_t).Uid; got != want {
			t.Errorf("%s belongs to %d, want %d", name, got, want)
		}
	}
}

// TestInterruptedDirectoryImport simulates a power failure while a witness directory is being
// removed from the boot partition. The remaining files count as copied, but the files of another
// witness do not.
func TestInterruptedDirectoryImport(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	putFile(t, from, "identity/node.key", "key")
	if err := copyWitnessDir(from, to); err == nil || fileExists(to, witnessConfigName) {
		t.Errorf("a directory without a configuration was copied, want an error: %v", err)
	}
	putFile(t, from, witnessConfigName, "name: w1\n")
	must.NoError(t, copyWitnessDir(from, to))
	must.NoError(t, writeWitnessFile(to, witnessConfigName, []byte("name: w1\nqnetd: {}\n")))
	if !isCopied(from, to) {
		t.Error("the intact source directory counts as another witness, want it to count as copied")
	}
	must.NoError(t, os.Remove(filepath.Join(from, witnessConfigName)))
	if !isCopied(from, to) {
		t.Error("the rest of the source directory counts as another witness, want it to count as copied")
	}
	putFile(t, from, "identity/node.key", "that of w2")
	if isCopied(from, to) {
		t.Error("another witness counts as copied, and is removed")
	}
}
