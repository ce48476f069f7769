package libvirtlab

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// BlockableGuest is a guest whose disk can stop responding, as a SAN does that has lost all paths.
// The disk is a loop device whose backing file is on a file system of its own.
type BlockableGuest struct {
	*Guest
	mountPoint string
}

// StartBlockableGuest is like [Hypervisor.StartGuest]. The test's cleanup unblocks and removes the
// storage.
func (h *Hypervisor) StartBlockableGuest(t testing.TB, name string) *BlockableGuest {
	t.Helper()
	g := &BlockableGuest{Guest: h.cluster.NewGuest(t, name, ""), mountPoint: t.TempDir()}
	image, original := g.disk+".ext4", g.disk
	runLocally(t, "mkfs.ext4", "-q", image, "16M")
	runLocally(t, "mount", "-o", "loop", image, g.mountPoint)
	t.Cleanup(func() { runLocally(t, "umount", "--lazy", g.mountPoint) })

	g.disk = filepath.Join(g.mountPoint, "disk")
	must.NoError(t, os.WriteFile(g.disk, must.Get(os.ReadFile(original))(t), 0o644))
	device := runLocally(t, "losetup", "--find", "--show", g.disk)
	t.Cleanup(func() {
		_ = exec.Command("fsfreeze", "--unfreeze", g.mountPoint).Run() // It fails unless the storage is blocked.
		runLocally(t, "losetup", "--detach", device)
	})
	g.XML = strings.NewReplacer("<disk type='file'>", "<disk type='block'>", "type='raw'", "type='raw' cache='none'",
		"file='"+original, "dev='"+device).Replace(g.XML)
	h.Define(t, g.XML)
	h.Virsh(t, "start", name)
	g.WaitForWrite(t)
	return g
}

// BlockStorage makes the next write of the guest wait in the kernel, where no signal can end it.
func (g *BlockableGuest) BlockStorage(t testing.TB) {
	t.Helper()
	runLocally(t, "fsfreeze", "--freeze", g.mountPoint)
}

// UnblockStorage lets a waiting write reach the disk.
func (g *BlockableGuest) UnblockStorage(t testing.TB) {
	t.Helper()
	runLocally(t, "fsfreeze", "--unfreeze", g.mountPoint)
}

// runLocally runs a command outside of the hypervisors, and returns its output.
func runLocally(t testing.TB, program string, args ...string) string {
	t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s has failed: %v\n%s", program, err, out)
	}
	return strings.TrimSpace(string(out))
}
