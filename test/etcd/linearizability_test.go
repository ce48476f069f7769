//go:build integration

package etcd

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
)

const keyCount = 5

// soakVariable is the environment variable that sets the number of rounds of faults for a longer
// run.
const soakVariable = "QUORATE_ROUNDS"

// soakRounds returns the number of rounds that soakVariable requests, or 0 if it is not set, as in
// CI.
func soakRounds() int {
	n, _ := strconv.Atoi(os.Getenv(soakVariable))
	return n
}

// worker is a client that runs random operations one after the other, and records them in a
// history.
type worker struct {
	id      int
	cli     *clientv3.Client
	history *history
	random  *rand.Rand
	count   int
	seen    map[string]string // seen has the last known value of each key.
	stale   bool              // stale selects serializable reads, for the negative control.
}

// run performs random operations until ctx is canceled. The last operation may still finish, so
// that its outcome is known.
func (w *worker) run(ctx context.Context) {
	w.seen = map[string]string{}
	for ctx.Err() == nil {
		key := fmt.Sprintf("/linear/%d", w.random.IntN(keyCount))
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), 4*time.Second)
		w.count++
		value := fmt.Sprintf("%d-%d", w.id, w.count)
		switch n := w.random.IntN(100); {
		case n < 35:
			w.read(call, key)
		case n < 60:
			w.write(call, operation{Kind: opPut, Key: key, Value: value})
		case n < 65:
			w.write(call, operation{Kind: opRemove, Key: key})
		case n < 90:
			w.write(call, operation{Kind: opSwap, Key: key, Expect: w.seen[key], Value: value})
		default:
			w.putTwoKeys(call, value)
		}
		cancel()
		select {
		case <-ctx.Done():
		case <-time.After(time.Duration(w.random.Int64N(int64(20 * time.Millisecond)))):
		}
	}
}

// read gets a key and records the result.
func (w *worker) read(ctx context.Context, key string) {
	var opts []clientv3.OpOption
	if w.stale {
		opts = append(opts, clientv3.WithSerializable())
	}
	op := operation{Client: w.id, Kind: opRead, Key: key, Call: w.history.now()}
	resp, err := w.cli.Get(ctx, key, opts...)
	if err != nil {
		return // A read without a response has no effect and shows nothing.
	}
	op.Return = w.history.now()
	op.Revision = resp.Header.Revision
	if len(resp.Kvs) > 0 {
		op.Before = string(resp.Kvs[0].Value)
		op.Mod = resp.Kvs[0].ModRevision
	}
	w.record(op)
}

// write executes a put, a removal or a swap as a transaction, and records the result.
func (w *worker) write(ctx context.Context, op operation) {
	op.Client = w.id
	txn := w.cli.Txn(ctx)
	putValue := clientv3.OpPut(op.Key, op.Value, clientv3.WithPrevKV())
	switch {
	case op.Kind == opPut:
		txn = txn.Then(putValue)
	case op.Kind == opRemove:
		txn = txn.Then(clientv3.OpDelete(op.Key, clientv3.WithPrevKV()))
	case op.Expect == "":
		isMissing := clientv3.Compare(clientv3.CreateRevision(op.Key), "=", 0)
		txn = txn.If(isMissing).Then(putValue).Else(clientv3.OpGet(op.Key))
	default:
		hasExpectedValue := clientv3.Compare(clientv3.Value(op.Key), "=", op.Expect)
		txn = txn.If(hasExpectedValue).Then(putValue).Else(clientv3.OpGet(op.Key))
	}
	op.Call = w.history.now()
	resp, err := txn.Commit()
	w.record(w.completeWrite(op, resp, err, 0))
}

// putTwoKeys writes two keys in one transaction, each with value and a suffix, and records one
// operation for each key.
func (w *worker) putTwoKeys(ctx context.Context, value string) {
	first := w.random.IntN(keyCount)
	ops := []operation{
		{Client: w.id, Kind: opPut, Key: fmt.Sprintf("/linear/%d", first), Value: value + "-a"},
		{Client: w.id, Kind: opPut, Key: fmt.Sprintf("/linear/%d", (first+1)%keyCount), Value: value + "-b"},
	}
	call := w.history.now()
	putFirst := clientv3.OpPut(ops[0].Key, ops[0].Value, clientv3.WithPrevKV())
	putSecond := clientv3.OpPut(ops[1].Key, ops[1].Value, clientv3.WithPrevKV())
	resp, err := w.cli.Txn(ctx).Then(putFirst, putSecond).Commit()
	for i := range ops {
		ops[i].Call = call
		w.record(w.completeWrite(ops[i], resp, err, i))
	}
}

// completeWrite fills in the result of a write from the i-th response of its transaction. After an
// error, the outcome of the write is unknown.
func (w *worker) completeWrite(op operation, resp *clientv3.TxnResponse, err error, i int) operation {
	if err != nil {
		op.Unknown = true
		op.Return = never
		return op
	}
	op.Return = w.history.now()
	op.Revision = resp.Header.Revision
	op.Swapped = op.Kind == opSwap && resp.Succeeded
	r := resp.Responses[i]
	before := r.GetResponsePut().GetPrevKv()
	if d := r.GetResponseDeleteRange(); d != nil && len(d.PrevKvs) > 0 {
		before = d.PrevKvs[0]
	}
	if g := r.GetResponseRange(); g != nil && len(g.Kvs) > 0 {
		before = g.Kvs[0]
	}
	if before != nil {
		op.Before = string(before.Value)
		op.Mod = before.ModRevision
	}
	return op
}

// record adds an operation to the history, and updates the worker's last known value of the key.
func (w *worker) record(op operation) {
	w.history.add(op)
	switch {
	case op.Unknown:
	case op.Kind == opPut || op.Swapped:
		w.seen[op.Key] = op.Value
	case op.Kind == opRemove:
		w.seen[op.Key] = ""
	default:
		w.seen[op.Key] = op.Before
	}
}

// startLoad starts ten workers, and returns a function that stops them. Each node has three workers
// on its own host, so that a node that is cut off keeps its clients. The tenth worker uses all
// nodes. With stale, the workers read serializably.
func (c *cluster) startLoad(h *history, seed uint64, stale bool) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var work sync.WaitGroup
	for i := range 10 {
		from, endpoints := c.Client, c.Addrs(lab.EtcdPort)
		if i < 9 {
			n := c.Nodes[i%3]
			from, endpoints = n.Host, []string{n.Addr(lab.EtcdPort)}
		}
		w := &worker{
			id:      i,
			cli:     etcdclient.New(c.t, from, endpoints...),
			history: h,
			random:  rand.New(rand.NewPCG(seed, uint64(i))),
			stale:   stale,
		}
		work.Go(func() { w.run(ctx) })
	}
	return func() {
		cancel()
		work.Wait()
	}
}

// shuffledFaults returns one round of all faults that a witness can suffer, in random order. long
// adds a 40 s pause and a 20 s partition.
func (c *cluster) shuffledFaults(random *rand.Rand, long bool) []func() {
	leader := c.waitLeader
	anyNode := func() *lab.Node { return c.Nodes[random.IntN(3)] }
	all := []func(){
		func() { c.killLeader(time.Second) },
		func() {
			n := anyNode()
			n.Kill()
			c.sleep(2 * time.Second)
			c.Start(c.t, n)
		},
		func() { c.pauseNode(leader(), 300*time.Millisecond) },
		func() { c.pauseNode(leader(), time.Second) },
		func() { c.pauseNode(leader(), 5*time.Second) },
		func() { c.pauseNode(anyNode(), time.Second) },
		func() { c.cutOff(leader(), 4*time.Second) },
		func() { c.cutOff(anyNode(), 3*time.Second) },
		func() { // The leader and one follower lose only their link to each other.
			l := leader()
			f := c.Others(l)[random.IntN(2)]
			c.Lab.Cut(c.t, l.Host, f.Host)
			c.sleep(3 * time.Second)
			c.Lab.Heal(c.t, f.Host)
		},
		func() { // The whole site loses power.
			c.Kill()
			c.Start(c.t, c.Nodes...)
		},
	}
	if long {
		all = append(all, func() {
			c.pauseNode(leader(), 40*time.Second)
		}, func() { c.cutOff(leader(), 20*time.Second) })
	}
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// TestLinearizable drives the witnesses through kills, pauses and partitions under load, and
// verifies what the clients saw with two independent checks. QUORATE_ROUNDS sets the number of
// rounds, and adds a 40 s pause and a long partition to each.
func TestLinearizable(t *testing.T) {
	t.Parallel()
	c := startWitnesses(t, lab.Open(t), lab.WitnessOptions{})
	rounds := max(2, soakRounds())
	for round := range rounds {
		seed := uint64(time.Now().UnixNano())
		random := rand.New(rand.NewPCG(seed, 1))
		h := &history{start: time.Now()}
		c.deleteTestKeys()
		stop := c.startLoad(h, seed, false)
		for _, fault := range c.shuffledFaults(random, soakRounds() > 0) {
			c.sleep(500 * time.Millisecond)
			fault()
		}
		c.waitLeader()
		c.sleep(2 * time.Second)
		stop()
		unknown := len(h.ops) - len(withKnownOutcome(h.ops))
		t.Logf("round %d seed %d: %d operations, %d of unknown outcome", round, seed, len(h.ops), unknown)
		if len(h.ops) < 1000 {
			t.Errorf("only %d operations: nothing was tested", len(h.ops))
		}
		if r := checkLinearizable(h.ops); r != porcupine.Ok {
			h.saveToFile(t)
			t.Errorf("porcupine returned %s, want a linearizable history", r)
		}
		if err := checkRevisions(h.ops); err != nil {
			h.saveToFile(t)
			t.Error(err)
		}
	}
}

// deleteTestKeys removes the keys of an earlier round, because a history must start with an empty
// store.
func (c *cluster) deleteTestKeys() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	c.waitLeader()
	if _, err := c.dial(c.Nodes...).Delete(ctx, "/linear/", clientv3.WithPrefix()); err != nil {
		c.t.Fatal(err)
	}
}

// saveToFile writes the history as JSON below out/lab, for the analysis of a failure.
func (h *history) saveToFile(t *testing.T) {
	t.Helper()
	path := filepath.Join(lab.ModuleRoot(t), "out", "lab", fmt.Sprintf("history-%d.json", h.start.UnixNano()))
	raw, err := json.Marshal(h.ops)
	if err == nil {
		err = os.WriteFile(path, raw, 0o644)
	}
	t.Logf("the history is in %s (%v)", path, err)
}

// TestStaleReadsAreFound is the negative control. It runs the same load with serializable reads,
// which a node that is cut off answers from its old state. Both checks must detect those reads.
func TestStaleReadsAreFound(t *testing.T) {
	t.Parallel()
	c := startWitnesses(t, lab.Open(t), lab.WitnessOptions{})
	h := &history{start: time.Now()}
	stop := c.startLoad(h, 1, true)
	c.sleep(time.Second)
	c.cutOff(c.Others(c.waitLeader())[0], 3*time.Second)
	stop()
	if r := checkLinearizable(h.ops); r != porcupine.Illegal {
		h.saveToFile(t)
		t.Errorf("porcupine returned %s for a history with stale reads", r)
	}
	if err := checkRevisions(h.ops); err == nil {
		h.saveToFile(t)
		t.Error("stale reads are called right")
	}
}
