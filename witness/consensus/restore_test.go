package consensus

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
)

// begin is the change with which a survivor, or a backup, goes on.
func begin(lost ...string) func(*witness.State) (entry.Entry, error) {
	return func(s *witness.State) (entry.Entry, error) {
		cmd := witness.Restore{ClusterID: 99, Level: entry.MaxFeatureLevel, Source: "a test", LostWitnesses: lost, Node: "x", PublicKey: "key"}
		return entry.Entry{Index: s.Index + 1<<40, Term: s.Term, Cmd: cmd}, nil
	}
}

func TestRestoredStateIsTheFirst(t *testing.T) {
	t.Parallel()
	r, o := single(t)
	n := r.start("a")
	until(t, "the state is there", func() bool { return n.IsLeader() && n.State().KV.Len() == 50 })
	e, _ := begin()(n.State())
	s, _, _ := n.State().Apply(e)
	fresh := Options{Name: "x", Cluster: o.Cluster, DataDir: filepath.Join(t.TempDir(), "x"), Listen: "127.0.0.1:0", Advertise: "127.0.0.1:7400", Peers: map[string]string{"x": "127.0.0.1:7400", "y": "127.0.0.1:7401"}, Bootstrap: true}
	must.NoError(t, Restore(fresh, s))
	if err := Restore(fresh, s); !says(err, "Use an empty data directory") {
		t.Errorf("restored over a witness: %v", err)
	}
	for range 2 { // and it is still so after a restart
		x := r.run("x", must.Get(Open(fresh))(t))
		until(t, "the restored witness leads alone", x.IsLeader)
		put(t, x.Node, "/after", "v")
		if got := x.State(); got.ClusterID != 99 || got.Incarnation != 1 || got.KV.Len() != 51 || got.Index <= s.Index || len(x.Witnesses()) != 1 || got.Term <= s.Term {
			t.Errorf("cluster %d, life %d, %d keys, index %d after %d, term %d after %d, members %v", got.ClusterID, got.Incarnation, got.KV.Len(), got.Index, s.Index, got.Term, s.Term, x.Witnesses())
		}
		// A witness of the old cluster is refused, and refuses.
		conn := must.Get(net.Dial("tcp", n.transport.ln.Addr().String()))(t)
		c := must.Get(x.transport.track(conn))(t)
		if _, err := x.transport.initiate(c, kindRPC, ""); !says(err, "different witness clusters") {
			t.Errorf("the old cluster was let in: %v", err)
		}
		_ = c.Close()
		r.stop("x")
	}
}

// elected ends the log of a stopped witness with an election that no command followed.
func elected(t *testing.T, o Options) {
	t.Helper()
	must.NoError(t, o.complete())
	st := must.Get(openStores(&o))(t)
	last := must.Get(st.readEnd())(t)
	next := &raft.Log{Index: last.Index + 1, Term: last.Term + 1, Type: raft.LogNoop}
	must.NoError(t, errors.Join(st.log.StoreLog(next), st.stable.SetUint64(stableTerm, next.Term), st.close()))
}

func TestRecoverASurvivor(t *testing.T) {
	t.Parallel()
	r := newReal(t, nil, abc...)
	for i := range 20 {
		r.put("/k", strings.Repeat("v", i+1))
	}
	r.settle()
	until(t, "the cluster is written down", func() bool { return r.live["b"].clusterID.Load() != 0 })
	o := r.options("a", r.peers["a"])
	if _, err := Recover(t.Context(), o, []string{"b", "c"}, begin("b", "c")); !says(err, "in use") {
		t.Fatalf("a running witness was recovered: %v", err)
	}
	r.stop(abc...)
	// Without a majority it does not know what of its log is confirmed; it still says
	// whose it is, or a new cluster would take it for a newcomer.
	b := r.start("b")
	if s := b.State(); s.ClusterID != 0 || b.ownHandshake().ClusterID == 0 {
		t.Errorf("a restarted witness calls itself one of cluster %x, its state is one of %x", b.ownHandshake().ClusterID, s.ClusterID)
	}
	r.stop("b")
	for lost, want := range map[string]string{"b": "(missing: c)", "b,c,d": `"d" is not one of the other witnesses`} {
		if _, err := Recover(t.Context(), o, strings.Split(lost, ","), begin()); !says(err, want) {
			t.Errorf("lost %s: %v", lost, err)
		}
	}
	elected(t, o)
	// A crash in the middle: the witness does not start until the recovery is complete.
	failed := func(*witness.State) (entry.Entry, error) { return entry.Entry{}, os.ErrClosed }
	if _, err := Recover(t.Context(), o, []string{"b", "c"}, failed); err == nil {
		t.Fatal("no error")
	}
	if _, err := Open(o); !says(err, "interrupted") {
		t.Fatalf("half a recovery was started: %v", err)
	}
	s := must.Get(Recover(t.Context(), o, []string{"b", "c"}, begin("b", "c")))(t)
	// A crash at the very end: what is done is not done again.
	must.NoError(t, writeJSON(filepath.Join(o.DataDir, recoveryFile), recovery{LostWitnesses: []string{"b", "c"}, ClusterID: s.ClusterID}))
	if again, err := Recover(t.Context(), o, []string{"b", "c"}, failed); err != nil || again.Hash() != s.Hash() {
		t.Fatalf("one more life begins: %v", err)
	}
	n := r.start("a")
	until(t, "the survivor leads alone", n.IsLeader)
	put(t, n.Node, "/after", "v")
	if got := n.State(); got.KV.Len() != 2 || got.ClusterID != 99 || got.WitnessRemovalIndex("b") == 0 || got.Index <= s.Index {
		t.Errorf("%d keys, cluster %d, b removed at %d", got.KV.Len(), got.ClusterID, got.WitnessRemovalIndex("b"))
	}
}

func TestRecoverForgetsWhatWasKept(t *testing.T) {
	t.Parallel()
	r := newReal(t, nil, abc...)
	r.put("/k", "v")
	r.settle()
	o := r.options("a", r.peers["a"])
	r.stop(abc...)
	must.NoError(t, writeJSON(filepath.Join(o.DataDir, bootRecordFile), bootRecord{Rollback: &rollback{ExpectedIndex: 4, FoundIndex: 2, FirstLostIndex: 3, Resolved: true, SavedEntriesFile: "lost"}}))
	must.Get(Recover(t.Context(), o, []string{"b", "c"}, begin("b", "c")))(t)
	_ = must.Get(Open(o))(t).Close()
}
