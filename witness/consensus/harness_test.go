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

// The laboratory of this package. A simulated cluster costs some milliseconds of processor
// for each of its seconds, whether anything happens in it or not: its tests run one after the
// other, and wait no longer than they have to. Those with real sockets and disks only
// wait, and run side by side afterwards.

var long = flag.Bool("long", false, "campaigns and quiet times at their full length")

// size is short, or full with -long.
func size[T any](short, full T) T {
	if *long {
		return full
	}
	return short
}

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "6") // the command line is read later, and wins
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}

var abc = []string{"a", "b", "c"}

// lab is a cluster of real nodes: transport, Raft and state machine.
type lab struct {
	t     *testing.T
	net   *memnet.Net // nil: loopback TCP, and logs on the disk
	dir   string
	peers map[string]string
	disks map[string]*disk
	live  map[string]*running
	tune  func(*Options)
}

// disk outlives the process of its node.
type disk struct {
	log   *stallStore
	snaps *raft.InmemSnapshotStore
}

type running struct {
	*Node
	name   string
	cancel context.CancelFunc
	done   chan error
}

// trio runs a test in virtual time, with the simulated witnesses a, b and c.
func trio(t *testing.T, f func(*testing.T, *lab)) {
	synctest.Test(t, func(t *testing.T) { f(t, newLab(t, nil, abc...)) })
}

// each runs a subtest in virtual time for every case.
func each[C any](t *testing.T, cases map[string]C, f func(*testing.T, C)) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { f(t, c) }) })
	}
}

// newLab starts a simulated cluster, for a synctest bubble: network and logs are in memory,
// and the address of a witness is its name.
func newLab(t *testing.T, tune func(*Options), names ...string) *lab {
	l := &lab{t: t, net: memnet.New(), dir: fastDir(t), tune: tune}
	return l.found(names, func(name string) string { return name })
}

// newReal starts a cluster in real time, with sockets and files.
func newReal(t *testing.T, tune func(*Options), names ...string) *lab {
	l := &lab{t: t, dir: t.TempDir(), tune: tune}
	return l.found(names, func(string) string { return ports.Addr(t) })
}

func (l *lab) found(names []string, address func(name string) string) *lab {
	l.peers, l.disks, l.live = map[string]string{}, map[string]*disk{}, map[string]*running{}
	for _, name := range names {
		l.peers[name] = address(name)
	}
	l.t.Cleanup(l.stopAll)
	l.startAll(names...)
	return l
}

// fastDir is in memory if it can be: a witness syncs a dozen small files at each start.
func fastDir(t *testing.T) string {
	if free, _ := freeSpace("/dev/shm"); free > 4*raftlog.MinFreeBytes {
		if dir, err := os.MkdirTemp("/dev/shm", "quorate-"); err == nil {
			t.Cleanup(func() { _ = os.RemoveAll(dir) })
			return dir
		}
	}
	return t.TempDir()
}

// options are those of a founder, or of a witness that joins if it is none of the peers.
func (l *lab) options(name, addr string) Options {
	o := Options{
		Name: name, Cluster: "lab", DataDir: filepath.Join(l.dir, name), Listen: addr, Advertise: addr,
		Peers: l.peers, Bootstrap: l.peers[name] != "", Join: l.peers[name] == "",
		Meta: map[string]string{"client": "http://" + name}, Log: testLog(l.t, name),
	}
	if l.net != nil {
		d := cmp.Or(l.disks[name], &disk{log: newStallStore(), snaps: raft.NewInmemSnapshotStore()})
		l.disks[name] = d
		o.Listener, o.Dial = must.Get(l.net.Listen(addr))(l.t), l.net.Dialer(addr)
		o.LogStore, o.StableStore, o.Snapshots = d.log, d.log, d.snaps
	}
	UseLANTimeouts(&o)
	if l.tune != nil {
		l.tune(&o)
	}
	return o
}

func (l *lab) start(name string) *running { return l.startAt(name, cmp.Or(l.peers[name], name)) }

func (l *lab) startAll(names ...string) {
	for _, name := range names {
		l.start(name)
	}
}

// startAt starts a node whose address may be another one than before.
func (l *lab) startAt(name, addr string) *running {
	return l.run(name, must.Get(Open(l.options(name, addr)))(l.t))
}

func (l *lab) run(name string, n *Node) *running {
	ctx, cancel := context.WithCancel(context.Background())
	r := &running{Node: n, name: name, cancel: cancel, done: make(chan error, 1)}
	l.live[name] = r
	go func() { r.done <- n.Run(ctx) }()
	return r
}

// end ends a node and returns what Run said.
func (l *lab) end(name string) error {
	r := l.live[name]
	delete(l.live, name)
	r.cancel()
	return <-r.done
}

// stop ends nodes in good order.
func (l *lab) stop(names ...string) {
	for _, name := range names {
		if err := l.end(name); err != nil {
			l.t.Errorf("node %s: %v", name, err)
		}
	}
}

func (l *lab) stopAll() {
	if l.net != nil {
		l.net.Heal()
	}
	l.stop(slices.Collect(maps.Keys(l.live))...)
}

// crash ends nodes that nobody reaches any more. What one sent last arrives after
// its end: if it led, that may be Raft's TimeoutNow, and one more election follows.
func (l *lab) crash(names ...string) {
	for _, name := range names {
		l.net.Isolate(name)
		_ = l.end(name)
		l.net.Rejoin(name)
	}
}

// outage crashes nodes, and starts them again after a while.
func (l *lab) outage(length time.Duration, names ...string) {
	l.crash(names...)
	time.Sleep(length)
	l.startAll(names...)
}

// isolate cuts each of the nodes off from all others.
func (l *lab) isolate(names ...string) {
	for _, name := range names {
		l.net.Isolate(name)
	}
}

// partition isolates nodes for a while.
func (l *lab) partition(length time.Duration, names ...string) {
	l.isolate(names...)
	time.Sleep(length)
	l.net.Heal()
}

// leader waits for a leader among the live nodes, except those named. In real time it has to
// prove itself: on a busy machine leaders come and go.
func (l *lab) leader(except ...string) *running {
	l.t.Helper()
	var lead *running
	began := time.Now()
	until(l.t, "there is a leader", func() bool {
		return l.any(func(r *running) bool {
			lead = r
			return r.IsLeader() && !slices.Contains(except, r.name) && (l.net != nil || r.VerifyLeader(l.t.Context()) == nil)
		})
	})
	if took := time.Since(began); l.net != nil && took > 30*time.Second {
		l.t.Fatalf("no leader for %s", took)
	}
	return lead
}

// depose isolates a leader and waits for the next one.
func (l *lab) depose(old *running) {
	l.t.Helper()
	l.isolate(old.name)
	l.leader(old.name)
}

// upgraded waits until the cluster uses the newest feature level, and returns its leader.
func (l *lab) upgraded() *running {
	l.t.Helper()
	until(l.t, "the feature level rises", func() bool { return l.leader().State().FeatureLevel == entry.MaxFeatureLevel })
	return l.leader()
}

func (l *lab) followers() []*running {
	lead := l.leader()
	return slices.DeleteFunc(slices.Collect(maps.Values(l.live)), func(r *running) bool { return r == lead })
}

func (l *lab) follower() *running { return l.followers()[0] }

func (l *lab) any(is func(*running) bool) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(l.live)), is)
}

// allKnow says whether every node knows that of every member.
func (l *lab) allKnow(is func(Witness) bool) bool {
	return !l.any(func(r *running) bool {
		return slices.ContainsFunc(r.Witnesses(), func(m Witness) bool { return !is(m) })
	})
}

// settle waits until all live nodes have applied the same entries, and compares their states.
func (l *lab) settle() {
	l.t.Helper()
	lead, states := l.leader(), map[string]*witness.State{}
	until(l.t, "all nodes apply everything", func() bool {
		index := lead.State().Index
		return !l.any(func(r *running) bool {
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

// heal joins all links and waits until all have caught up.
func (l *lab) heal() {
	l.t.Helper()
	l.net.Heal()
	l.settle()
}

// put writes a key through the leader.
func (l *lab) put(key, value string) {
	l.t.Helper()
	put(l.t, l.leader().Node, key, value)
}

// fill writes so many keys below a prefix.
func (l *lab) fill(prefix string, keys int) {
	l.t.Helper()
	for i := range keys {
		l.put(fmt.Sprint(prefix, i), "v")
	}
}

// events returns "kind: text" of the leader's events that match.
func (l *lab) events(pattern string) (out []string) {
	match := regexp.MustCompile(pattern)
	for _, ev := range l.leader().State().Events(0) {
		if line := ev.Kind + ": " + ev.Text(); match.MatchString(line) {
			out = append(out, line)
		}
	}
	return out
}

func (r *running) hasLease(id int64) bool {
	_, ok := r.State().KV.Lease(id)
	return ok
}

// says is whether there is an error with this text.
func says(err error, text string) bool { return err != nil && strings.Contains(err.Error(), text) }

// jitter is a network that takes base, and up to more on top of it. One message
// in rare takes spike.
func jitter(seed uint64, base, more, spike time.Duration, rare int) func(string, string) time.Duration {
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

// until waits for a condition, generously.
func until(t *testing.T, what string, cond func() bool) {
	t.Helper()
	for start := time.Now(); !cond(); time.Sleep(10 * time.Millisecond) {
		if time.Since(start) > 90*time.Second {
			t.Fatalf("did not happen: %s", what)
		}
	}
}

// put writes a key through n and repeats it until it is confirmed.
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

func putCmd(key, value string, lease int64) entry.Command {
	return cluster.Txn{Req: kv.TxnRequest{Success: []kv.Op{{Put: &kv.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease}}}}}
}

// grant makes a lease and repeats until it is confirmed.
func grant(t *testing.T, n *Node, id, ttl int64) {
	t.Helper()
	until(t, fmt.Sprintf("lease %d is granted", id), func() bool {
		_, err := n.Propose(t.Context(), cluster.LeaseGrant{ID: id, TTL: ttl})
		return err == nil || strings.Contains(err.Error(), "already exists")
	})
}

var showLogs = flag.Bool("logs", false, "print the logs of the nodes")

func testLog(t *testing.T, name string) *slog.Logger {
	if !*showLogs {
		return nil
	}
	return slog.New(slog.NewTextHandler(t.Output(), nil)).With("node", name)
}

// stallStore is a disk in memory whose writes can be made to hang.
type stallStore struct {
	*raft.InmemStore
	gate chan struct{} // one token: the disk works
	full atomic.Bool   // it has no room for entries

	writes atomic.Int64 // of entries
}

func newStallStore() *stallStore {
	s := &stallStore{InmemStore: raft.NewInmemStore(), gate: make(chan struct{}, 1)}
	s.gate <- struct{}{}
	return s
}

func (s *stallStore) stall() { <-s.gate }
func (s *stallStore) thaw()  { s.gate <- struct{}{} }
func (s *stallStore) pass() {
	<-s.gate
	s.gate <- struct{}{}
}

func (s *stallStore) StoreLog(l *raft.Log) error { s.pass(); return s.InmemStore.StoreLog(l) }
func (s *stallStore) StoreLogs(l []*raft.Log) error {
	s.writes.Add(1)
	s.pass()
	if s.full.Load() {
		return syscall.ENOSPC
	}
	return s.InmemStore.StoreLogs(l)
}
func (s *stallStore) Set(k, v []byte) error { s.pass(); return s.InmemStore.Set(k, v) }
func (s *stallStore) SetUint64(k []byte, v uint64) error {
	s.pass()
	return s.InmemStore.SetUint64(k, v)
}

// counter reads a counter of the node by name and label value ("" = any).
func counter(t *testing.T, n *Node, name, label string) float64 {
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
