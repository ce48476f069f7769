//go:build integration && linux

package raft

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// A worn card refuses writes, and ext4 makes itself read-only. The leader hands over,
// stays to answer reads, and says how old they are; it does not end, which would take
// that away and mend nothing.
func TestLeaderWithAReadOnlyDisk(t *testing.T) {
	disks := map[string]*frozen{"a": newFrozen(t), "b": newFrozen(t), "c": newFrozen(t)}
	r := newReal(t, func(o *Options) { o.DataDir = filepath.Join(disks[o.Name].dir, "data") }, "a", "b", "c")
	for _, idle := range []bool{true, false} { // noticed by the question for its health, or by a write
		lead := r.leader()
		name := lead.opts.Name
		put(t, lead.Node, "/before", "v")
		if err := lead.Healthy(t.Context()); err != nil {
			t.Fatal(err)
		}
		breakFileSystem(t, disks[name])
		began := time.Now()
		if idle {
			if err := lead.Healthy(t.Context()); err != nil {
				t.Error(err)
			}
		} else {
			_, _ = lead.Propose(t.Context(), putCmd("/lost", "v", 0)) // whether it is depends on who is faster
		}
		until(t, "it takes no more part", func() bool { return lead.ReadOnly() && !lead.IsLeader() })
		if idle {
			var next *running
			until(t, "another leader", func() bool {
				for other, n := range r.live {
					if other != name && n.IsLeader() && n.VerifyLeader(t.Context()) == nil {
						next = n
					}
				}
				return next != nil
			})
			put(t, next.Node, "/after", "v")
			t.Logf("writes go on after %s", time.Since(began))
		}
		until(t, "it says that what it shows is old", func() bool { return lead.Contact() > 2*time.Second })
		if err := lead.Healthy(t.Context()); err != nil {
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
		delete(r.live, name)
		lead.cancel()
		<-lead.done // with the complaint that the end of its log could not be noted
	}
}

func breakFileSystem(t *testing.T, f *frozen) {
	t.Helper()
	f.run("mount", "-o", "remount,errors=remount-ro", f.dir)
	device := filepath.Base(f.run("findmnt", "-n", "-o", "SOURCE", f.dir))
	if err := os.WriteFile(filepath.Join("/sys/fs/ext4", device, "trigger_fs_error"), []byte("a test"), 0); err != nil {
		t.Fatal(err)
	}
}
