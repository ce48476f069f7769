//go:build integration && linux

package pid1

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// Only root can give files away.

// TestLinksOfTheWitness: a witness that somebody has taken over puts links into its
// folders, and waits for the first process to write there, or to give it what is there.
func TestLinksOfTheWitness(t *testing.T) {
	own, disk := t.TempDir(), filepath.Join(t.TempDir(), "vda")
	must.WriteFile(t, disk, "boot loader")
	for _, name := range []string{"witnessd.yaml", "witnessd.yaml.tmp", "versions"} {
		must.NoError(t, os.Symlink(disk, filepath.Join(own, name)))
	}
	if raw, err := readOwn(own, "witnessd.yaml"); err == nil {
		t.Errorf("it reads %q for the witness", raw)
	}
	if err := export(own, "versions/1.yaml", []byte("news")); err == nil {
		t.Error("a folder that is none is no error")
	}
	must.NoError(t, export(own, "witnessd.yaml", []byte("name: w1")))
	raw, err := os.ReadFile(disk)
	if err != nil || string(raw) != "boot loader" {
		t.Errorf("the disk has %q, %v", raw, err)
	}
	info := must.Get(os.Stat(disk))(t)
	if owner := info.Sys().(*syscall.Stat_t).Uid; owner == uid {
		t.Error("the witness owns the disk now")
	}
	if raw, err := readOwn(own, "witnessd.yaml"); err != nil || string(raw) != "name: w1" {
		t.Errorf("%q, %v", raw, err)
	}
}

// TestRelays: the witness of an appliance could switch no relay of its own board.
func TestRelays(t *testing.T) {
	dev := folderWith(t, map[string]string{"gpiochip0": "", "vda": ""})
	grantRelays(dev)
	for name, want := range map[string]uint32{"gpiochip0": uid, "vda": 0} {
		info := must.Get(os.Stat(filepath.Join(dev, name)))(t)
		if got := info.Sys().(*syscall.Stat_t).Uid; got != want {
			t.Errorf("%s belongs to %d, want %d", name, got, want)
		}
	}
}

// TestCopiedTwice: the power goes while the folder of a witness is removed from the boot
// partition. What is left there is removed at the next start; another witness is not.
func TestCopiedTwice(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	putFile(t, from, "identity/node.key", "key")
	if err := copyNode(from, to); err == nil || there(to, nodeName) {
		t.Errorf("a folder without a configuration is taken: %v", err)
	}
	putFile(t, from, nodeName, "name: w1\n")
	must.NoError(t, copyNode(from, to))
	must.NoError(t, export(to, nodeName, []byte("name: w1\nqnetd: {}\n")))
	if !isCopied(from, to) {
		t.Error("the whole folder is still there, and counts as another witness")
	}
	must.NoError(t, os.Remove(filepath.Join(from, nodeName)))
	if !isCopied(from, to) {
		t.Error("what is left of the folder counts as another witness")
	}
	putFile(t, from, "identity/node.key", "that of w2")
	if isCopied(from, to) {
		t.Error("another witness counts as copied, and is removed")
	}
}
