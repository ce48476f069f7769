//go:build integration && linux

package consensus

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness/consensus/raftlog"
)

// frozen is a file system of its own, whose writes can be made to hang.
type frozen struct {
	t   *testing.T
	dir string
}

func newFrozen(t *testing.T) *frozen {
	t.Helper()
	if os.Getuid() != 0 {
		t.Fatal("this test mounts a file system: run it as root")
	}
	base := t.TempDir()
	image, dir := filepath.Join(base, "image"), filepath.Join(base, "disk")
	f := &frozen{t, dir}
	must.NoError(t, os.Mkdir(dir, 0o700))
	f.run("truncate", "-s", "64M", image)
	f.run("mkfs.ext4", "-q", "-F", image)
	loop := f.run("losetup", "--find", "--show", image)
	t.Cleanup(func() { f.run("losetup", "--detach", loop) })
	f.run("mount", loop, dir)
	t.Cleanup(func() {
		_ = exec.Command("fsfreeze", "--unfreeze", dir).Run() // fails if it is not frozen, which is well
		f.run("umount", dir)
	})
	return f
}

func (f *frozen) run(name string, args ...string) string {
	f.t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		f.t.Fatalf("%s %s: %v: %s", name, strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// The disk of the leader stops answering, as a worn SD card does for seconds.
// hashicorp/raft alone would keep the leadership for as long as it takes.
func TestLeaderWithAFrozenDiskIsReplaced(t *testing.T) {
	disks := map[string]*frozen{"a": newFrozen(t), "b": newFrozen(t), "c": newFrozen(t)}
	r := newReal(t, func(o *Options) {
		o.DataDir = filepath.Join(disks[o.Name].dir, "data")
		o.DiskTimeout = 2 * time.Second
	}, abc...)
	for range 3 {
		lead := r.leader()
		name := lead.name
		put(t, lead.Node, "/before", "v")
		disks[name].run("fsfreeze", "--freeze", disks[name].dir)
		began := time.Now()
		go func() { _, _ = lead.Propose(t.Context(), putCmd("/stuck", "v", 0)) }()
		next := r.leader(name)
		put(t, next.Node, "/meanwhile", name)
		took := time.Since(began)
		t.Logf("disk of %s frozen: writes go on after %s", name, took)
		if took > 10*time.Second { // DiskTimeout, an election, and much patience
			t.Errorf("writes stood still for %s", took)
		}
		if err := lead.VerifyLeader(t.Context()); err == nil {
			t.Error("the frozen leader proved its leadership")
		}
		disks[name].run("fsfreeze", "--unfreeze", disks[name].dir)
		until(t, "the thawed witness follows", func() bool {
			kv := lead.State().KV.Get("/meanwhile")
			return kv != nil && string(kv.Value) == name
		})
		r.put("/after", name)
		r.settle()
	}
}

// A worn card refuses writes, and ext4 makes itself read-only. The leader hands over,
// stays to answer reads, and says how old they are; it does not end, which would take
// that away and mend nothing.
func TestLeaderWithAReadOnlyDisk(t *testing.T) {
	disks := map[string]*frozen{"a": newFrozen(t), "b": newFrozen(t), "c": newFrozen(t)}
	r := newReal(t, func(o *Options) { o.DataDir = filepath.Join(disks[o.Name].dir, "data") }, abc...)
	for _, idle := range []bool{true, false} { // noticed by the question for its health, or by a write
		lead := r.leader()
		name := lead.name
		put(t, lead.Node, "/before", "v")
		must.NoError(t, lead.CheckHealth(t.Context()))
		breakFileSystem(t, disks[name])
		began := time.Now()
		if idle {
			if err := lead.CheckHealth(t.Context()); err != nil {
				t.Error(err)
			}
		} else {
			_, _ = lead.Propose(t.Context(), putCmd("/lost", "v", 0)) // whether it is depends on who is faster
		}
		until(t, "it takes no more part", func() bool { return lead.IsDiskReadOnly() && !lead.IsLeader() })
		if idle {
			put(t, r.leader(name).Node, "/after", "v")
			t.Logf("writes go on after %s", time.Since(began))
		}
		until(t, "it says that what it shows is old", func() bool { return lead.ContactAge() > 2*time.Second })
		if err := lead.CheckHealth(t.Context()); err != nil {
			t.Errorf("it asks to be restarted, which mends nothing: %v", err)
		}
		if kv := lead.State().KV.Get("/before"); kv == nil || lead.State().KV.Get("/lost") != nil {
			t.Error("it does not show what it had")
		}
		select {
		case err := <-lead.done:
			t.Fatalf("it ended: %v", err)
		default:
		}
		_ = r.end(name) // with the complaint that the end of its log could not be noted
	}
}

func breakFileSystem(t *testing.T, f *frozen) {
	t.Helper()
	f.run("mount", "-o", "remount,errors=remount-ro", f.dir)
	device := filepath.Base(f.run("findmnt", "-n", "-o", "SOURCE", f.dir))
	must.NoError(t, os.WriteFile(filepath.Join("/sys/fs/ext4", device, "trigger_fs_error"), []byte("a test"), 0))
}

// Nobody begins on a disk without room for the probe of it.
func TestFullDiskIsSaidAtOnce(t *testing.T) {
	if _, err := Open(onTmpfs(t, "16k").options("a", "127.0.0.1:0")); !says(err, "disk space") {
		t.Errorf("full disk: %v", err)
	}
}

// onTmpfs is a lab for witness "a", not started, on a file system of this size.
func onTmpfs(t *testing.T, size string) *lab {
	r := newReal(t, nil)
	must.NoError(t, syscall.Mount("tmpfs", r.dir, "tmpfs", 0, "size="+size))
	t.Cleanup(func() { must.NoError(t, syscall.Unmount(r.dir, syscall.MNT_DETACH)) })
	r.peers["a"] = ports.Addr(t)
	return r
}

// A log that cannot go on ends the witness: its supervisor starts it again, and
// Open says what is wrong until there is room.
func TestFullDiskEndsTheWitness(t *testing.T) {
	r := onTmpfs(t, "24m")
	n := r.start("a")
	until(t, "it leads", n.IsLeader)
	for i := 0; ; i++ {
		select {
		case err := <-n.done:
			delete(r.live, "a")
			if !errors.Is(err, raftlog.ErrSegmentCreate) || !strings.Contains(err.Error(), "Free up disk space") {
				t.Errorf("the witness ended with: %v", err)
			}
			return
		default:
		}
		if i > 1000 {
			t.Fatal("the disk never was full")
		}
		_, _ = n.Propose(t.Context(), putCmd("/k", fmt.Sprint(i)+strings.Repeat("v", 200<<10), 0)) // fails when it is
	}
}
