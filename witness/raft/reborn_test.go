package raft

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"quorate/witness"
)

// begin is the change with which a survivor, or a backup, goes on.
func begin(lost ...string) func(*witness.State) (witness.Entry, error) {
	return func(s *witness.State) (witness.Entry, error) {
		cmd := witness.Reborn{ClusterID: 99, Level: witness.Level, From: "a test", Lost: lost, Node: "x", Public: "key"}
		return witness.Entry{Index: s.Index + 1<<40, Term: s.Term, Cmd: cmd}, nil
	}
}

func TestPlantedStateIsTheFirst(t *testing.T) {
	o := single(t)
	n, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	old := &running{Node: n}
	stop := start(t, old)
	until(t, "the state is there", func() bool { return n.IsLeader() && n.State().KV.Len() == 50 })
	e, _ := begin()(n.State())
	s, _, _ := n.State().Apply(e)
	fresh := Options{Name: "x", Cluster: o.Cluster, DataDir: filepath.Join(t.TempDir(), "x"), Listen: "127.0.0.1:0", Advertise: "127.0.0.1:7400", Peers: map[string]string{"x": "127.0.0.1:7400", "y": "127.0.0.1:7401"}, Bootstrap: true}
	if err := Plant(fresh, s); err != nil {
		t.Fatal(err)
	}
	if err := Plant(fresh, s); err == nil || !strings.Contains(err.Error(), "takes an empty one") {
		t.Errorf("planted over a witness: %v", err)
	}
	for range 2 { // and it is still so after a restart
		x, err := Open(fresh)
		if err != nil {
			t.Fatal(err)
		}
		halt := start(t, &running{Node: x})
		until(t, "the planted witness leads alone", x.IsLeader)
		put(t, x, "/after", "v")
		if got := x.State(); got.ClusterID != 99 || got.Life != 1 || got.KV.Len() != 51 || got.Index <= s.Index || len(x.Members()) != 1 || got.Term <= s.Term {
			t.Errorf("cluster %d, life %d, %d keys, index %d after %d, term %d after %d, members %v", got.ClusterID, got.Life, got.KV.Len(), got.Index, s.Index, got.Term, s.Term, x.Members())
		}
		// A witness of the old cluster is refused, and refuses.
		conn, err := net.Dial("tcp", n.port.ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		c, err := x.port.track(conn)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := x.port.greet(c, kindRPC, ""); err == nil || !strings.Contains(err.Error(), "different witness clusters") {
			t.Errorf("the old cluster was let in: %v", err)
		}
		_ = c.Close()
		halt()
	}
	stop()
}

func start(t *testing.T, r *running) (stop func()) {
	t.Helper()
	l := &lab{t: t, live: map[string]*running{}}
	run := l.run(r.opts.Name, r.Node)
	return func() {
		run.cancel()
		if err := <-run.done; err != nil {
			t.Errorf("Run: %v", err)
		}
	}
}

// elected ends the log of a stopped witness with an election that no command followed.
func elected(t *testing.T, o Options) {
	t.Helper()
	if err := o.complete(); err != nil {
		t.Fatal(err)
	}
	st, err := openStores(&o)
	if err != nil {
		t.Fatal(err)
	}
	var last raft.Log
	i, err := st.log.LastIndex()
	if err == nil {
		err = st.log.GetLog(i, &last)
	}
	next := &raft.Log{Index: i + 1, Term: last.Term + 1, Type: raft.LogNoop}
	if err = errors.Join(err, st.log.StoreLog(next), st.stable.SetUint64(stableTerm, next.Term), st.close()); err != nil {
		t.Fatal(err)
	}
}

func TestRecoverASurvivor(t *testing.T) {
	r := newReal(t, nil, "a", "b", "c")
	for i := range 20 {
		put(t, r.leader().Node, "/k", strings.Repeat("v", i+1))
	}
	r.settle()
	until(t, "the cluster is written down", func() bool { return r.live["b"].born.Load() != 0 })
	o := r.options("a")
	o.Listener, o.Listen = nil, "127.0.0.1:0"
	if _, err := Recover(t.Context(), o, []string{"b", "c"}, begin("b", "c")); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Fatalf("a running witness was recovered: %v", err)
	}
	for _, name := range []string{"a", "b", "c"} {
		r.stop(name)
	}
	// Without a majority it does not know what of its log is confirmed; it still says
	// whose it is, or a new cluster would take it for a newcomer.
	b := r.start("b")
	if s := b.State(); s.ClusterID != 0 || b.greeting().ClusterID == 0 {
		t.Errorf("a restarted witness greets as one of cluster %x, its state is one of %x", b.greeting().ClusterID, s.ClusterID)
	}
	r.stop("b")
	for lost, want := range map[string]string{"b": "c may still live", "b,c,d": `"d" is no other witness`} {
		if _, err := Recover(t.Context(), o, strings.Split(lost, ","), begin()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("lost %s: %v", lost, err)
		}
	}
	elected(t, o)
	// A crash in the middle: the witness does not start until the recovery is complete.
	failed := func(*witness.State) (witness.Entry, error) { return witness.Entry{}, os.ErrClosed }
	if _, err := Recover(t.Context(), o, []string{"b", "c"}, failed); err == nil {
		t.Fatal("no error")
	}
	if _, err := Open(o); err == nil || !strings.Contains(err.Error(), "interrupted") {
		t.Fatalf("half a recovery was started: %v", err)
	}
	s, err := Recover(t.Context(), o, []string{"b", "c"}, begin("b", "c"))
	if err != nil {
		t.Fatal(err)
	}
	// A crash at the very end: what is done is not done again.
	if err := writeJSON(filepath.Join(o.DataDir, recoveryFile), recovery{Lost: []string{"b", "c"}, ClusterID: s.ClusterID}); err != nil {
		t.Fatal(err)
	}
	if again, err := Recover(t.Context(), o, []string{"b", "c"}, failed); err != nil || again.Hash() != s.Hash() {
		t.Fatalf("one more life begins: %v", err)
	}
	n, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	stop := start(t, &running{Node: n})
	until(t, "the survivor leads alone", n.IsLeader)
	put(t, n, "/after", "v")
	if got := n.State(); got.KV.Len() != 2 || got.ClusterID != 99 || got.Removed("b") == 0 || got.Index <= s.Index {
		t.Errorf("%d keys, cluster %d, b removed at %d", got.KV.Len(), got.ClusterID, got.Removed("b"))
	}
	stop()
}
