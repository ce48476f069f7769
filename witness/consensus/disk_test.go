package consensus

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
)

func TestRestartOnDisk(t *testing.T) {
	t.Parallel()
	r := newRealCluster(t, nil, abc...)
	f := r.follower()
	for i := range 20 {
		put(t, f.Node, fmt.Sprintf("/k/%d", i), "v")
	}
	name := f.name
	cluster := f.State().ClusterID
	r.stop(name)
	r.put("/while-away", "v")
	f = r.start(name)
	put(t, f.Node, "/back", "v")
	r.awaitConvergence()
	if f.State().KV.Len() != 22 || f.State().ClusterID != cluster {
		t.Errorf("after the restart: %d keys, cluster %x (was %x)", f.State().KV.Len(), f.State().ClusterID, cluster)
	}
	// The whole cluster stops and restarts.
	r.stop(abc...)
	r.startAll(abc...)
	must.NoError(t, r.follower().Barrier(t.Context()))
	r.awaitConvergence()
	if s := r.leader().State(); s.KV.Len() != 22 || s.ClusterID != cluster {
		t.Errorf("after all restarted: %d keys, cluster %x", s.KV.Len(), s.ClusterID)
	}
}

func TestWipedDiskMustJoinUnderANewName(t *testing.T) {
	t.Parallel()
	r := newRealCluster(t, nil, abc...)
	f := r.follower().name
	r.put("/k", "v")
	// Once all witnesses have exchanged hellos, they know each other's disk IDs.
	waitUntil(t, "the members have met", func() bool {
		return r.allKnow(func(m Witness) bool { return !m.LastContact.IsZero() })
	})
	r.stop(f)
	must.NoError(t, os.RemoveAll(filepath.Join(r.dir, f)))
	w := r.start(f) // The witness has the same name, but an empty disk.
	lead := r.leader()
	conn, err := w.transport.dial(t.Context(), kindRPC, lead.name, r.peers[lead.name])
	if !errorContains(err, "without its Raft log") {
		t.Errorf("a witness with a wiped disk got through: %v, %v", conn, err)
	}
	if _, err := w.Propose(t.Context(), entry.Noop{}); !errors.Is(err, entry.ErrNoQuorum) {
		t.Errorf("a witness with a wiped disk proposed: %v", err)
	}
	if w.State().Index != 0 {
		t.Errorf("a witness with a wiped disk was sent entry %d", w.State().Index)
	}
	r.stop(f)
	// This is retried, because the two remaining witnesses easily lose their leader on a busy
	// machine.
	waitUntil(t, "it is removed", func() bool {
		lead := r.leader()
		return !lead.isMember(f) || lead.RemoveMember(t.Context(), f) == nil
	})
	addr := r.peers[f]
	delete(r.peers, f)
	d := r.startAt("d", addr)
	waitUntil(t, "the new member is taken in", func() bool {
		err := r.leader().AddWitness(t.Context(), "d", addr)
		return err == nil || strings.Contains(err.Error(), "already a voting witness")
	})
	put(t, d.Node, "/joined", "v")
	r.awaitConvergence()
	if d.State().KV.Len() != 2 {
		t.Errorf("%d keys on the new member", d.State().KV.Len())
	}
}

// newStoppedSingleWitness runs a cluster of only witness "a", writes some entries, and stops it. It
// returns the cluster and the options of the witness.
func newStoppedSingleWitness(t *testing.T) (*testCluster, Options) {
	t.Helper()
	r := newRealCluster(t, nil, "a")
	for i := range 50 {
		r.put(fmt.Sprint("/k/", i), strings.Repeat("v", 500))
	}
	r.stop("a")
	return r, r.nodeOptions("a", "127.0.0.1:0")
}

func TestOpenRefuses(t *testing.T) {
	t.Parallel()
	_, good := newStoppedSingleWitness(t)
	stable := filepath.Join("raft", "stable.db")
	segments, err := fs.Glob(os.DirFS(good.DataDir), "raft/*.wal")
	if err != nil || len(segments) != 1 {
		t.Fatalf("segments %v: %v", segments, err)
	}
	// Each case gets its own copy, because a file stays locked after bbolt has panicked on it.
	damage := func(file string, f func([]byte) []byte) func(*Options) {
		return func(o *Options) {
			dir := t.TempDir()
			must.NoError(t, os.CopyFS(dir, os.DirFS(good.DataDir)))
			raw := must.ReadFile(t, filepath.Join(dir, file))
			must.NoError(t, os.WriteFile(filepath.Join(dir, file), f(raw), 0o600))
			o.DataDir = dir
		}
	}
	garbage := func([]byte) []byte { return []byte(strings.Repeat("garbage ", 4096)) }
	cut := func(b []byte) []byte { return b[:12000] }
	overwritten := func(b []byte) []byte {
		for i := 16384; i < len(b); i++ {
			b[i] ^= 0x5a
		}
		return b
	}
	for _, tc := range []struct {
		name string
		do   func(*Options)
		want string
	}{
		{
			"other name",
			func(o *Options) { o.Name = "b"; o.Peers = map[string]string{"b": "x:1"} },
			`belongs to witness "a", but this witness is named "b"`,
		},
		{"other cluster", func(o *Options) { o.Cluster = "other" }, `belongs to witness cluster "lab"`},
		{"entries: garbage", damage(segments[0], garbage), "is damaged. Remove this witness"},
		{"entries: cut short", damage(segments[0], cut), "is damaged. Remove this witness"},
		{
			"entries: zeroed",
			damage(segments[0], func(b []byte) []byte { clear(b[8192:]); return b }),
			"is damaged. Remove this witness",
		},
		{"entries: overwritten", damage(segments[0], overwritten), "is damaged. Remove this witness"},
		{"list of segments: garbage", damage("raft/wal-meta.db", garbage), "is damaged. Remove this witness"},
		{"list of segments: cut short", damage("raft/wal-meta.db", cut), "is damaged. Remove this witness"},
		{"vote: garbage", damage(stable, garbage), "is damaged. Remove this witness"},
		{"vote: cut short", damage(stable, cut), "is damaged. Remove this witness"},
		{"vote: overwritten", damage(stable, overwritten), "is damaged. Remove this witness"},
		{
			"a file in the way",
			func(o *Options) { o.DataDir = filepath.Join(o.DataDir, stable) },
			"cannot create the data directory",
		},
		{"no disk to write to", func(o *Options) { o.DataDir = "/proc/self" }, "is not writable. Free up disk space"},
		{"not among the peers", func(o *Options) { o.Peers = nil }, "is not one of the initial peers"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := good
			tc.do(&o)
			n, err := Open(o)
			if err == nil {
				_ = n.Close()
				t.Fatal("it was opened")
			}
			if !strings.Contains(err.Error(), tc.want) {
				t.Errorf("error %q does not contain %q", err, tc.want)
			}
		})
	}
	t.Run("in use", func(t *testing.T) {
		n := must.Get(Open(good))(t)
		defer n.Close()
		o := good
		if _, err := Open(o); !errorContains(err, "in use by another process") {
			t.Errorf("second open: %v", err)
		}
	})
}

func TestEmptyDirectoryNeedsBootstrapOrJoin(t *testing.T) {
	o := Options{Name: "a", DataDir: t.TempDir(), Listen: "127.0.0.1:0"}
	n := must.Get(Open(o))(t)
	if err := n.Run(t.Context()); !errorContains(err, "is empty. Check that its disk is mounted") {
		t.Errorf("Run: %v", err)
	}
}

// Open rejects a directory that has an identity but no log. The witness has lost the record of its
// votes, but would show its peers the old disk ID.
func TestOpenRejectsAnIdentityWithoutALog(t *testing.T) {
	dir := t.TempDir()
	opts := Options{
		Name: "w1", Cluster: "c", DataDir: dir, Listen: "127.0.0.1:0", Advertise: "127.0.0.1:7", Bootstrap: true,
		Peers: map[string]string{"w1": "127.0.0.1:7", "w2": "127.0.0.1:8", "w3": "127.0.0.1:9"},
	}
	n, err := Open(opts)
	must.NoError(t, err)
	must.NoError(t, n.Close())
	must.NoError(t, os.RemoveAll(filepath.Join(dir, "raft")))
	if n, err = Open(opts); err == nil {
		_ = n.Close()
		t.Fatal("the node opened with an empty log and the old disk ID, so its peers cannot detect the loss")
	}
	if !strings.Contains(err.Error(), "under a new name") {
		t.Errorf("the error does not give the next step: %v", err)
	}
}

// A follower that missed more entries than the leader has kept receives a snapshot, and continues
// its log after it. It can then restart from the snapshot and the log.
func TestSnapshotInstallOnDisk(t *testing.T) {
	t.Parallel()
	r := newRealCluster(t, func(o *Options) { o.SnapshotThreshold, o.TrailingLogs = 50, 10 }, abc...)
	name := r.follower().name
	r.putKeys("/before/", 20)
	r.awaitConvergence()
	r.stop(name)
	r.putKeys("/away/", 200)
	waitUntil(t, "the leader has compacted its log", func() bool {
		lead := r.leader()
		if err := lead.runningRaft().Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
			t.Fatal(err)
		}
		first, err := lead.stores.log.FirstIndex()
		return err == nil && first > 100
	})
	r.start(name)
	r.awaitConvergence()
	r.putKeys("/after/", 20)
	r.awaitConvergence()
	n := r.nodes[name]
	first, err := n.stores.log.FirstIndex()
	if err != nil || first < 50 {
		t.Errorf("the log of the late follower starts at %d (%v), so it received no snapshot", first, err)
	}
	r.stop(name)
	n = r.start(name)
	r.awaitConvergence()
	if n.State().KV.Len() != 240 {
		t.Errorf("%d keys after the restart", n.State().KV.Len())
	}
}

// An isolated leader has entries that no other witness has. They are removed from its log when it
// reconnects, and it can restart from the remaining log.
func TestConflictingSuffixOnDisk(t *testing.T) {
	t.Parallel()
	r := newRealCluster(t, nil, abc...)
	for round := range 3 {
		old := r.leader()
		name := old.name
		put(t, old.Node, fmt.Sprintf("/common/%d", round), "v")
		before := must.Get(old.stores.log.LastIndex())(t)
		old.transport.setIsolated(true)
		for i := range 5 {
			go func() { _, _ = old.Propose(t.Context(), putCmd(fmt.Sprintf("/lost/%d/%d", round, i), "v", 0)) }()
		}
		waitUntil(t, "the one that is cut off has entries of its own", func() bool {
			last, err := old.stores.log.LastIndex()
			return err == nil && last >= before+1
		})
		next := r.leader(name)
		for i := range 10 {
			put(t, next.Node, fmt.Sprintf("/kept/%d/%d", round, i), "v")
		}
		old.transport.setIsolated(false)
		r.awaitConvergence()
		r.stop(name)
		r.start(name)
		r.awaitConvergence()
	}
	for name, n := range r.nodes {
		if n.State().KV.Get("/lost/0/0") != nil {
			t.Errorf("%s holds an entry that no majority had", name)
		}
		if n.State().KV.Get("/kept/2/9") == nil {
			t.Errorf("%s lacks an entry that a majority had", name)
		}
	}
}
