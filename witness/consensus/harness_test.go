package consensus

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/consensus/memnet"
	"github.com/quorate/quorate/witness/consensus/raftlog"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
)

// This file has the test environment of the package. A simulated cluster costs a few milliseconds
// of CPU time for each simulated second, even when it is idle. Its tests therefore run
// sequentially, and wait no longer than necessary. Tests with real sockets and disks mostly wait,
// and run in parallel afterwards.

var long = flag.Bool("long", false, "campaigns and quiet times at their full length")

// shortOrLong returns full if the -long flag is set, and otherwise short.
func shortOrLong[T any](short, full T) T {
	if *long {
		return full
	}
	return short
}

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "6") // The command line is parsed later, and overrides this.
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}

var abc = []string{"a", "b", "c"}

// testCluster is a cluster of real nodes, each with its transport, Raft and state machine.
type testCluster struct {
	t         *testing.T
	net       *memnet.Net // net is nil if the cluster uses loopback TCP and logs on disk.
	dir       string
	peers     map[string]string
	disks     map[string]*memoryDisk
	nodes     map[string]*runningNode
	configure func(*Options)
}

// memoryDisk holds the in-memory stores of a node, which survive its restarts.
type memoryDisk struct {
	log   *stallStore
	snaps *raft.InmemSnapshotStore
}

// runningNode is a started node. done receives the result of Run.
type runningNode struct {
	*Node
	name   string
	cancel context.CancelFunc
	done   chan error
}

// withThreeWitnesses runs a test in virtual time, with the simulated witnesses a, b and c.
func withThreeWitnesses(t *testing.T, f func(*testing.T, *testCluster)) {
	synctest.Test(t, func(t *testing.T) { f(t, newSimulatedCluster(t, nil, abc...)) })
}

// forEachCase runs a subtest in virtual time for every case.
func forEachCase[C any](t *testing.T, cases map[string]C, f func(*testing.T, C)) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { f(t, c) }) })
	}
}

// newSimulatedCluster starts a cluster for use in a synctest bubble. The network and the logs are
// in memory, and the address of a witness is its name.
func newSimulatedCluster(t *testing.T, tune func(*Options), names ...string) *testCluster {
	l := &testCluster{t: t, net: memnet.New(), dir: fastDir(t), configure: tune}
	return l.bootstrapNodes(names, func(name string) string { return name })
}

// newRealCluster starts a cluster in real time, with sockets and files.
func newRealCluster(t *testing.T, tune func(*Options), names ...string) *testCluster {
	l := &testCluster{t: t, dir: t.TempDir(), configure: tune}
	return l.bootstrapNodes(names, func(string) string { return ports.Addr(t) })
}

// bootstrapNodes starts the named nodes as the initial voters, and stops all nodes when the test
// ends.
func (l *testCluster) bootstrapNodes(names []string, address func(name string) string) *testCluster {
	l.peers, l.disks, l.nodes = map[string]string{}, map[string]*memoryDisk{}, map[string]*runningNode{}
	for _, name := range names {
		l.peers[name] = address(name)
	}
	l.t.Cleanup(l.stopAll)
	l.startAll(names...)
	return l
}

// fastDir returns a temporary directory, in memory if possible, because a witness syncs a dozen
// small files at each start.
func fastDir(t *testing.T) string {
	if free, _ := freeSpace("/dev/shm"); free > 4*raftlog.MinFreeBytes {
		if dir, err := os.MkdirTemp("/dev/shm", "quorate-"); err == nil {
			t.Cleanup(func() { _ = os.RemoveAll(dir) })
			return dir
		}
	}
	return t.TempDir()
}

// nodeOptions returns the options of an initial witness, or of a joining witness if name is not one
// of the initial peers.
func (l *testCluster) nodeOptions(name, addr string) Options {
	o := Options{
		Name: name, Cluster: "lab", DataDir: filepath.Join(l.dir, name), Listen: addr, Advertise: addr,
		Peers: l.peers, Bootstrap: l.peers[name] != "", Join: l.peers[name] == "",
		Meta: map[string]string{"client": "http://" + name}, Log: testLog(l.t, name),
	}
	if l.net != nil {
		d := cmp.Or(l.disks[name], &memoryDisk{log: newStallStore(), snaps: raft.NewInmemSnapshotStore()})
		l.disks[name] = d
		o.Listener, o.Dial = must.Get(l.net.Listen(addr))(l.t), l.net.Dialer(addr)
		o.LogStore, o.StableStore, o.Snapshots = d.log, d.log, d.snaps
	}
	UseLANTimeouts(&o)
	if l.configure != nil {
		l.configure(&o)
	}
	return o
}

func (l *testCluster) start(name string) *runningNode {
	return l.startAt(name, cmp.Or(l.peers[name], name))
}

func (l *testCluster) startAll(names ...string) {
	for _, name := range names {
		l.start(name)
	}
}

// startAt starts a node at addr, which may differ from its previous address.
func (l *testCluster) startAt(name, addr string) *runningNode {
	return l.run(name, must.Get(Open(l.nodeOptions(name, addr)))(l.t))
}

// run runs an opened node in the background, and registers it under name.
func (l *testCluster) run(name string, n *Node) *runningNode {
	ctx, cancel := context.WithCancel(context.Background())
	r := &runningNode{Node: n, name: name, cancel: cancel, done: make(chan error, 1)}
	l.nodes[name] = r
	go func() { r.done <- n.Run(ctx) }()
	return r
}

// stopAndWait stops a node, and returns the result of its Run.
func (l *testCluster) stopAndWait(name string) error {
	r := l.nodes[name]
	delete(l.nodes, name)
	r.cancel()
	return <-r.done
}

// stop shuts nodes down gracefully, and fails the test if one returns an error.
func (l *testCluster) stop(names ...string) {
	for _, name := range names {
		if err := l.stopAndWait(name); err != nil {
			l.t.Errorf("node %s: %v", name, err)
		}
	}
}

func (l *testCluster) stopAll() {
	if l.net != nil {
		l.net.Heal()
	}
	l.stop(slices.Collect(maps.Keys(l.nodes))...)
}

// crash isolates nodes and then stops them. The last messages of a node arrive after it has
// stopped. For a leader, they may include Raft's TimeoutNow, which causes one more election.
func (l *testCluster) crash(names ...string) {
	for _, name := range names {
		l.net.Isolate(name)
		_ = l.stopAndWait(name)
		l.net.Rejoin(name)
	}
}

// crashAndRestart crashes nodes, and restarts them after length.
func (l *testCluster) crashAndRestart(length time.Duration, names ...string) {
	l.crash(names...)
	time.Sleep(length)
	l.startAll(names...)
}

// isolate disconnects each of the nodes from all others.
func (l *testCluster) isolate(names ...string) {
	for _, name := range names {
		l.net.Isolate(name)
	}
}

// isolateFor isolates nodes for length, and then heals the network.
func (l *testCluster) isolateFor(length time.Duration, names ...string) {
	l.isolate(names...)
	time.Sleep(length)
	l.net.Heal()
}

// leader waits for a leader among the running nodes, except those named. In real time, the leader
// must also verify its leadership, because leaders change often on a busy machine.
func (l *testCluster) leader(except ...string) *runningNode {
	l.t.Helper()
	var lead *runningNode
	began := time.Now()
	waitUntil(l.t, "there is a leader", func() bool {
		return l.anyNode(func(r *runningNode) bool {
			lead = r
			if !r.IsLeader() || slices.Contains(except, r.name) {
				return false
			}
			return l.net != nil || r.VerifyLeader(l.t.Context()) == nil
		})
	})
	if took := time.Since(began); l.net != nil && took > 30*time.Second {
		l.t.Fatalf("no leader for %s", took)
	}
	return lead
}

// deposeLeader isolates a leader and waits for the next one.
func (l *testCluster) deposeLeader(old *runningNode) {
	l.t.Helper()
	l.isolate(old.name)
	l.leader(old.name)
}

// awaitUpgraded waits until the cluster uses the newest feature level, and returns its leader.
func (l *testCluster) awaitUpgraded() *runningNode {
	l.t.Helper()
	waitUntil(l.t, "the feature level rises", func() bool {
		return l.leader().State().FeatureLevel == entry.MaxFeatureLevel
	})
	return l.leader()
}

func (l *testCluster) followers() []*runningNode {
	lead := l.leader()
	return slices.DeleteFunc(slices.Collect(maps.Values(l.nodes)), func(r *runningNode) bool { return r == lead })
}

func (l *testCluster) follower() *runningNode { return l.followers()[0] }

// anyNode reports whether the predicate is true for any running node.
func (l *testCluster) anyNode(is func(*runningNode) bool) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(l.nodes)), is)
}

// allKnow reports whether the predicate is true for every witness in the view of every running
// node.
func (l *testCluster) allKnow(is func(Witness) bool) bool {
	return !l.anyNode(func(r *runningNode) bool {
		return slices.ContainsFunc(r.Witnesses(), func(m Witness) bool { return !is(m) })
	})
}

// awaitConvergence waits until all running nodes have applied the same entries, and checks that
// their states are equal.
func (l *testCluster) awaitConvergence() {
	l.t.Helper()
	lead, states := l.leader(), map[string]*witness.State{}
	waitUntil(l.t, "all nodes apply everything", func() bool {
		index := lead.State().Index
		return !l.anyNode(func(r *runningNode) bool {
			states[r.name] = r.State()
			return states[r.name].Index != index
		})
	})
	want := states[lead.name].Hash()
	for name, s := range states {
		if got := s.Hash(); got != want {
			l.t.Errorf("state of %s has hash %s, leader %s", name, got, want)
		}
	}
}

// healAndConverge restores all network links, and waits until all nodes have caught up.
func (l *testCluster) healAndConverge() {
	l.t.Helper()
	l.net.Heal()
	l.awaitConvergence()
}

// put writes a key through the leader.
func (l *testCluster) put(key, value string) {
	l.t.Helper()
	put(l.t, l.leader().Node, key, value)
}

// putKeys writes the given number of keys under a prefix.
func (l *testCluster) putKeys(prefix string, keys int) {
	l.t.Helper()
	for i := range keys {
		l.put(fmt.Sprint(prefix, i), "v")
	}
}

// matchingEvents returns the leader's events, formatted as "kind: text", that match the regular
// expression.
func (l *testCluster) matchingEvents(pattern string) (out []string) {
	match := regexp.MustCompile(pattern)
	for _, ev := range l.leader().State().Events(0) {
		if line := ev.Kind + ": " + ev.Text(); match.MatchString(line) {
			out = append(out, line)
		}
	}
	return out
}

func (r *runningNode) hasLease(id int64) bool {
	_, ok := r.State().KV.Lease(id)
	return ok
}

// errorContains reports whether err is not nil and its message contains text.
func errorContains(err error, text string) bool {
	return err != nil && strings.Contains(err.Error(), text)
}

// randomDelay returns a network delay function. Each message takes base plus a random time below
// more. On average, one message in rare takes spike longer.
func randomDelay(seed uint64, base, more, spike time.Duration, rare int) func(string, string) time.Duration {
	var mu sync.Mutex
	rnd := rand.New(rand.NewPCG(seed, 0))
	return func(string, string) time.Duration {
		mu.Lock()
		defer mu.Unlock()
		d := base + time.Duration(rnd.Int64N(int64(more)))
		if rnd.IntN(rare) == 0 {
			d += spike
		}
		return d
	}
}

// waitUntil polls a condition, and fails the test if it is not true within 90 seconds.
func waitUntil(t *testing.T, what string, cond func() bool) {
	t.Helper()
	for start := time.Now(); !cond(); time.Sleep(10 * time.Millisecond) {
		if time.Since(start) > 90*time.Second {
			t.Fatalf("did not happen: %s", what)
		}
	}
}

// put writes a key through n, and retries until the write is committed.
func put(t *testing.T, n *Node, key, value string) witness.Result {
	t.Helper()
	for range 60 {
		res, err := n.Propose(t.Context(), putCmd(key, value, 0))
		if err == nil {
			return res
		}
		time.Sleep(50 * time.Millisecond)
	}
	t.Fatalf("put %s was never confirmed", key)
	return witness.Result{}
}

// putCmd returns a transaction that writes one key, attached to the lease unless that is 0.
func putCmd(key, value string, lease int64) entry.Command {
	return cluster.Txn{
		Req: kv.TxnRequest{
			Success: []kv.Op{{Put: &kv.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease}}},
		},
	}
}

// grantLease creates a lease, and retries until the grant is committed.
func grantLease(t *testing.T, n *Node, id, ttl int64) {
	t.Helper()
	waitUntil(t, fmt.Sprintf("lease %d is granted", id), func() bool {
		_, err := n.Propose(t.Context(), cluster.LeaseGrant{ID: id, TTL: ttl})
		return err == nil || strings.Contains(err.Error(), "already exists")
	})
}

var showLogs = flag.Bool("logs", false, "print the logs of the nodes")

// testLog returns a logger for the named node if the -logs flag is set, and otherwise nil.
func testLog(t *testing.T, name string) *slog.Logger {
	if !*showLogs {
		return nil
	}
	return slog.New(slog.NewTextHandler(t.Output(), nil)).With("node", name)
}

// stallStore is an in-memory Raft store whose writes can be made to hang or fail.
type stallStore struct {
	*raft.InmemStore
	latency atomic.Int64  // latency is the duration of each write in nanoseconds.
	gate    chan struct{} // gate holds one token while the disk works.
	full    atomic.Bool   // full makes writes and deletions of entries fail with ENOSPC.

	writes atomic.Int64 // writes counts the calls of StoreLogs.
}

func newStallStore() *stallStore {
	s := &stallStore{InmemStore: raft.NewInmemStore(), gate: make(chan struct{}, 1)}
	s.gate <- struct{}{}
	return s
}

// stall blocks all writes until resume is called.
func (s *stallStore) stall()  { <-s.gate }
func (s *stallStore) resume() { s.gate <- struct{}{} }
func (s *stallStore) waitWhileStalled() {
	time.Sleep(time.Duration(s.latency.Load()))
	<-s.gate
	s.gate <- struct{}{}
}

func (s *stallStore) StoreLog(l *raft.Log) error {
	s.waitWhileStalled()
	return s.InmemStore.StoreLog(l)
}

func (s *stallStore) StoreLogs(l []*raft.Log) error {
	s.writes.Add(1)
	s.waitWhileStalled()
	if s.full.Load() {
		return syscall.ENOSPC
	}
	return s.InmemStore.StoreLogs(l)
}

func (s *stallStore) DeleteRange(first, last uint64) error {
	if s.full.Load() {
		return fmt.Errorf("%w. Cause: %w", raftlog.ErrSegmentCreate, syscall.ENOSPC)
	}
	return s.InmemStore.DeleteRange(first, last)
}

func (s *stallStore) Set(k, v []byte) error { s.waitWhileStalled(); return s.InmemStore.Set(k, v) }
func (s *stallStore) SetUint64(k []byte, v uint64) error {
	s.waitWhileStalled()
	return s.InmemStore.SetUint64(k, v)
}

// readCounter returns the value of a node's counter with this label value. An empty label sums all
// values.
func readCounter(t *testing.T, n *Node, name, label string) float64 {
	t.Helper()
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(n.metrics)
	families := must.Get(reg.Gather())(t)
	sum := 0.0
	for _, f := range families {
		if f.GetName() != "quorate_raft_"+name {
			continue
		}
		for _, m := range f.GetMetric() {
			if label == "" || m.GetLabel()[0].GetValue() == label {
				sum += m.GetCounter().GetValue()
			}
		}
	}
	return sum
}
