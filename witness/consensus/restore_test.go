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

// restoreEntry returns the change function that starts a new incarnation of the cluster, after a
// recovery or a restore.
func restoreEntry(lost ...string) func(*witness.State) (entry.Entry, error) {
	return func(s *witness.State) (entry.Entry, error) {
		cmd := witness.Restore{
			ClusterID:     99,
			FeatureLevel:  entry.MaxFeatureLevel,
			Source:        "a test",
			LostWitnesses: lost,
			Node:          "x",
			PublicKey:     "key",
		}
		return entry.Entry{Index: s.Index + 1<<40, Term: s.Term, Cmd: cmd}, nil
	}
}

func TestRestoreSetsTheInitialState(t *testing.T) {
	t.Parallel()
	r, o := newStoppedSingleWitness(t)
	n := r.start("a")
	waitUntil(t, "the state is there", func() bool { return n.IsLeader() && n.State().KV.Len() == 50 })
	e, _ := restoreEntry()(n.State())
	s, _, _ := n.State().Apply(e)
	fresh := Options{
		Name:      "x",
		Cluster:   o.Cluster,
		DataDir:   filepath.Join(t.TempDir(), "x"),
		Listen:    "127.0.0.1:0",
		Advertise: "127.0.0.1:7400",
		Peers:     map[string]string{"x": "127.0.0.1:7400", "y": "127.0.0.1:7401"},
		Bootstrap: true,
	}
	must.NoError(t, Restore(fresh, s))
	if err := Restore(fresh, s); !errorContains(err, "Use an empty data directory") {
		t.Errorf("restored over a witness: %v", err)
	}
	for range 2 { // The second pass checks the same after a restart.
		x := r.run("x", must.Get(Open(fresh))(t))
		waitUntil(t, "the restored witness leads alone", x.IsLeader)
		put(t, x.Node, "/after", "v")
		got := x.State()
		isNewIncarnation := got.ClusterID == 99 && got.Incarnation == 1
		continuesLog := got.Index > s.Index && got.Term > s.Term
		hasExpectedContents := got.KV.Len() == 51 && len(x.Witnesses()) == 1
		if !isNewIncarnation || !continuesLog || !hasExpectedContents {
			t.Errorf("cluster %d, life %d, %d keys, index %d after %d, term %d after %d, members %v",
				got.ClusterID, got.Incarnation, got.KV.Len(), got.Index, s.Index, got.Term, s.Term, x.Witnesses())
		}
		// The restored witness and a witness of the old cluster reject each other.
		conn := must.Get(net.Dial("tcp", n.transport.ln.Addr().String()))(t)
		c := must.Get(x.transport.trackConn(conn))(t)
		if _, err := x.transport.initiateHandshake(c, kindRPC, ""); !errorContains(err, "different witness clusters") {
			t.Errorf("the old cluster was let in: %v", err)
		}
		_ = c.Close()
		r.stop("x")
	}
}

// appendElectionNoop appends the no-op entry of a new term to the log of a stopped witness, like an
// election that no command followed.
func appendElectionNoop(t *testing.T, o Options) {
	t.Helper()
	must.NoError(t, o.setDefaultsAndValidate())
	st := must.Get(openStores(&o))(t)
	last := must.Get(st.readLogEnd())(t)
	next := &raft.Log{Index: last.Index + 1, Term: last.Term + 1, Type: raft.LogNoop}
	must.NoError(t, errors.Join(st.log.StoreLog(next), st.stable.SetUint64(stableTerm, next.Term), st.close()))
}

func TestRecoverASurvivor(t *testing.T) {
	t.Parallel()
	r := newRealCluster(t, nil, abc...)
	for i := range 20 {
		r.put("/k", strings.Repeat("v", i+1))
	}
	r.awaitConvergence()
	waitUntil(t, "the cluster is written down", func() bool { return r.nodes["b"].clusterID.Load() != 0 })
	o := r.nodeOptions("a", r.peers["a"])
	if _, err := Recover(t.Context(), o, []string{"b", "c"}, restoreEntry("b", "c")); !errorContains(err, "in use") {
		t.Fatalf("a running witness was recovered: %v", err)
	}
	r.stop(abc...)
	// Without a quorum, a restarted witness does not know which entries are committed. It must
	// still report its cluster ID, or a new cluster would mistake it for a joining witness.
	b := r.start("b")
	if s := b.State(); s.ClusterID != 0 || b.ownHandshake().ClusterID == 0 {
		t.Errorf("a restarted witness calls itself one of cluster %x, its state is one of %x",
			b.ownHandshake().ClusterID, s.ClusterID)
	}
	r.stop("b")
	for lost, want := range map[string]string{"b": "not include c.", "b,c,d": `"d" is not one of the other witnesses`} {
		if _, err := Recover(t.Context(), o, strings.Split(lost, ","), restoreEntry()); !errorContains(err, want) {
			t.Errorf("lost %s: %v", lost, err)
		}
	}
	appendElectionNoop(t, o)
	// After a crash in the middle of a recovery, the witness does not start until the recovery is
	// complete.
	failed := func(*witness.State) (entry.Entry, error) { return entry.Entry{}, os.ErrClosed }
	if _, err := Recover(t.Context(), o, []string{"b", "c"}, failed); err == nil {
		t.Fatal("no error")
	}
	if _, err := Open(o); !errorContains(err, "interrupted") {
		t.Fatalf("half a recovery was started: %v", err)
	}
	s := must.Get(Recover(t.Context(), o, []string{"b", "c"}, restoreEntry("b", "c")))(t)
	// After a crash at the very end, the completed steps are not repeated.
	must.NoError(t, writeJSON(filepath.Join(o.DataDir, recoveryFile), recoveryMarker{
		LostWitnesses: []string{"b", "c"},
		ClusterID:     s.ClusterID,
	}))
	if again, err := Recover(t.Context(), o, []string{"b", "c"}, failed); err != nil || again.Hash() != s.Hash() {
		t.Fatalf("repeating the recovery failed or changed the state: %v", err)
	}
	n := r.start("a")
	waitUntil(t, "the survivor leads alone", n.IsLeader)
	put(t, n.Node, "/after", "v")
	got := n.State()
	if got.KV.Len() != 2 || got.ClusterID != 99 || got.WitnessRemovalIndex("b") == 0 {
		t.Errorf("%d keys, cluster %d, b removed at %d", got.KV.Len(), got.ClusterID, got.WitnessRemovalIndex("b"))
	}
	if got.Index <= s.Index {
		t.Errorf("the log index is %d, want more than %d", got.Index, s.Index)
	}
}

// Recover resets the boot record, so a record of saved lost entries does not keep the witness from
// starting.
func TestRecoverResetsTheBootRecord(t *testing.T) {
	t.Parallel()
	r := newRealCluster(t, nil, abc...)
	r.put("/k", "v")
	r.awaitConvergence()
	o := r.nodeOptions("a", r.peers["a"])
	r.stop(abc...)
	must.NoError(t, writeJSON(filepath.Join(o.DataDir, bootRecordFile), bootRecord{
		Rollback: &rollback{
			ExpectedIndex:    4,
			FoundIndex:       2,
			FirstLostIndex:   3,
			Resolved:         true,
			SavedEntriesFile: "lost",
		},
	}))
	must.Get(Recover(t.Context(), o, []string{"b", "c"}, restoreEntry("b", "c")))(t)
	_ = must.Get(Open(o))(t).Close()
}
