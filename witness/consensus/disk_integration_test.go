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

// freezableDisk is a separate ext4 file system whose writes can be made to hang.
type freezableDisk struct {
	t   *testing.T
	dir string
}

func newFreezableDisk(t *testing.T) *freezableDisk {
	t.Helper()
	if os.Getuid() != 0 {
		t.Fatal("this test mounts a file system: run it as root")
	}
	base := t.TempDir()
	image, dir := filepath.Join(base, "image"), filepath.Join(base, "disk")
	f := &freezableDisk{t, dir}
	must.NoError(t, os.Mkdir(dir, 0o700))
	f.run("truncate", "-s", "64M", image)
	f.run("mkfs.ext4", "-q", "-F", image)
	loop := f.run("losetup", "--find", "--show", image)
	t.Cleanup(func() { f.run("losetup", "--detach", loop) })
	f.run("mount", loop, dir)
	t.Cleanup(func() {
		// This fails harmlessly if the file system is not frozen.
		_ = exec.Command("fsfreeze", "--unfreeze", dir).Run()
		f.run("umount", dir)
	})
	return f
}

// run runs a command and returns its trimmed output. It fails the test on an error.
func (f *freezableDisk) run(name string, args ...string) string {
	f.t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		f.t.Fatalf("%s %s: %v: %s", name, strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// The leader's disk stops responding, as a worn SD card does for seconds, and another witness takes
// over. hashicorp/raft alone would keep the leadership during the whole stall.
func TestLeaderWithAFrozenDiskIsReplaced(t *testing.T) {
	disks := map[string]*freezableDisk{"a": newFreezableDisk(t), "b": newFreezableDisk(t), "c": newFreezableDisk(t)}
	r := newRealCluster(t, func(o *Options) {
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
		if took > 10*time.Second { // This allows for DiskTimeout, an election and a generous margin.
			t.Errorf("writes stood still for %s", took)
		}
		if err := lead.VerifyLeader(t.Context()); err == nil {
			t.Error("the frozen leader proved its leadership")
		}
		disks[name].run("fsfreeze", "--unfreeze", disks[name].dir)
		waitUntil(t, "the thawed witness follows", func() bool {
			kv := lead.State().KV.Get("/meanwhile")
			return kv != nil && string(kv.Value) == name
		})
		r.put("/after", name)
		r.awaitConvergence()
	}
}

// A worn SD card rejects writes, and ext4 remounts itself read-only. The leader transfers its
// leadership, continues to serve reads, and reports their age. It does not stop, which would end
// the reads and fix nothing.
func TestLeaderWithAReadOnlyDisk(t *testing.T) {
	disks := map[string]*freezableDisk{"a": newFreezableDisk(t), "b": newFreezableDisk(t), "c": newFreezableDisk(t)}
	r := newRealCluster(t, func(o *Options) { o.DataDir = filepath.Join(disks[o.Name].dir, "data") }, abc...)
	for _, idle := range []bool{true, false} { // Either the health check or a write detects the failure.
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
			_, _ = lead.Propose(t.Context(), putCmd("/lost", "v", 0)) // The outcome depends on a race.
		}
		waitUntil(t, "it takes no more part", func() bool { return lead.IsDiskReadOnly() && !lead.IsLeader() })
		if idle {
			put(t, r.leader(name).Node, "/after", "v")
			t.Logf("writes go on after %s", time.Since(began))
		}
		waitUntil(t, "the witness reports that its state is stale", func() bool {
			return lead.ContactAge() > 2*time.Second
		})
		if err := lead.CheckHealth(t.Context()); err != nil {
			t.Errorf("the health check failed, although a restart would not help: %v", err)
		}
		if kv := lead.State().KV.Get("/before"); kv == nil || lead.State().KV.Get("/lost") != nil {
			t.Error("it does not show what it had")
		}
		select {
		case err := <-lead.done:
			t.Fatalf("it ended: %v", err)
		default:
		}
		_ = r.stopAndWait(name) // Run returns an error, because it cannot save the end of its log.
	}
}

// breakFileSystem injects an ext4 error, which makes the file system read-only.
func breakFileSystem(t *testing.T, f *freezableDisk) {
	t.Helper()
	f.run("mount", "-o", "remount,errors=remount-ro", f.dir)
	device := filepath.Base(f.run("findmnt", "-n", "-o", "SOURCE", f.dir))
	must.NoError(t, os.WriteFile(filepath.Join("/sys/fs/ext4", device, "trigger_fs_error"), []byte("a test"), 0))
}

// Open fails on a disk that is too full for its write probe.
func TestOpenRejectsAFullDisk(t *testing.T) {
	if _, err := Open(onTmpfs(t, "16k").nodeOptions("a", "127.0.0.1:0")); !errorContains(err, "disk space") {
		t.Errorf("full disk: %v", err)
	}
}

// onTmpfs returns a cluster for witness "a", which is not started, on a file system of this size.
func onTmpfs(t *testing.T, size string) *testCluster {
	r := newRealCluster(t, nil)
	must.NoError(t, syscall.Mount("tmpfs", r.dir, "tmpfs", 0, "size="+size))
	t.Cleanup(func() { must.NoError(t, syscall.Unmount(r.dir, syscall.MNT_DETACH)) })
	r.peers["a"] = ports.Addr(t)
	return r
}

// The witness stops when its log cannot grow. Its supervisor would restart it, and Open reports the
// problem until there is free space.
func TestFullDiskEndsTheWitness(t *testing.T) {
	r := onTmpfs(t, "24m")
	n := r.start("a")
	waitUntil(t, "it leads", n.IsLeader)
	for i := 0; ; i++ {
		select {
		case err := <-n.done:
			delete(r.nodes, "a")
			if !errors.Is(err, raftlog.ErrSegmentCreate) || !strings.Contains(err.Error(), "Free up disk space") {
				t.Errorf("the witness ended with: %v", err)
			}
			return
		default:
		}
		if i > 1000 {
			t.Fatal("the disk never was full")
		}
		// This fails once the disk is full.
		_, _ = n.Propose(t.Context(), putCmd("/k", fmt.Sprint(i)+strings.Repeat("v", 200<<10), 0))
	}
}
