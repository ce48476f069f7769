// Package memapi is the backend of the HTTP API for tests of it and of its clients: the log of package
// memlog with stopped clocks, on a witness that describes itself and the others as the test says. It
// starts no server and no leader.
//
// Start at [New]; [Backend.RunLeaderUntilIdle] stands in for the leader.
package memapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/manifest"
)

type log = memlog.Node // under a name that leaves the method Node alone

// Backend is an [httpapi.Backend].
type Backend struct {
	*log
	mu   sync.Mutex
	info httpapi.NodeInfo
}

// New returns an empty log in the term that info names.
func New(info httpapi.NodeInfo) *Backend {
	b := &Backend{log: memlog.New(), info: info}
	b.FreezeClocks(time.UnixMilli(1_795_000_000_000))
	for range max(info.Term, 1) - 1 {
		b.SetLeader("w1")
	}
	return b
}

// NewThreeWitnesses is w1, which leads three witnesses with this peer port.
func NewThreeWitnesses(port int) *Backend {
	info := httpapi.NodeInfo{Name: "w1", Site: "north", Version: "0.1.0", Role: "leader", Leader: "w1", Term: 3, HasQuorum: true}
	for i := 1; i <= 3; i++ {
		info.Witnesses = append(info.Witnesses, adminapi.WitnessInfo{Name: fmt.Sprint("w", i), Peer: fmt.Sprintf("10.1.0.%d:%d", i, port), Alive: true, Voter: true})
	}
	return New(info)
}

// NodeInfo returns how the witness describes itself.
func (b *Backend) NodeInfo() httpapi.NodeInfo {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := b.info
	n.Index, n.Witnesses = b.State().Index, slices.Clone(n.Witnesses)
	return n
}

// UpdateNodeInfo changes that.
func (b *Backend) UpdateNodeInfo(edit func(*httpapi.NodeInfo)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	edit(&b.info)
}

// Barrier fails while the witness says that it has no quorum.
func (b *Backend) Barrier(context.Context) error {
	if !b.NodeInfo().HasQuorum {
		return entry.ErrNoQuorum
	}
	return nil
}

// Renew does so too.
func (b *Backend) Renew(ctx context.Context, lease int64) (int64, error) {
	if err := b.Barrier(ctx); err != nil {
		return 0, err
	}
	return b.log.Renew(ctx, lease)
}

// Propose does so too, and for a client that has gone.
func (b *Backend) Propose(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	if err := cmp.Or(ctx.Err(), b.Barrier(ctx)); err != nil {
		return witness.Result{}, err
	}
	return b.log.Propose(ctx, cmd)
}

// View has the witnesses as they are described.
func (b *Backend) View() witness.View {
	v := b.log.View()
	v.Voters, v.Alive = nil, nil
	for _, m := range b.NodeInfo().Witnesses {
		if !m.Voter {
			v.NonVoters = append(v.NonVoters, m.Name)
			continue
		}
		v.Voters = append(v.Voters, m.Name)
		if m.Impaired != nil {
			v.Impaired = append(v.Impaired, *m.Impaired)
		}
		if m.Alive {
			v.Alive = append(v.Alive, m.Name)
		}
	}
	return v
}

// Do applies commands. One that is refused fails the test and lets it go on, so any goroutine may call it.
func (b *Backend) Do(t testing.TB, cmds ...entry.Command) {
	t.Helper()
	for _, cmd := range cmds {
		if _, err := b.Apply(cmd); err != nil {
			t.Errorf("%T: %v", cmd, err)
		}
	}
}

// RunLeaderUntilIdle decides as a leader does, and lets execute carry out each pending action, until nothing is left to do now.
func (b *Backend) RunLeaderUntilIdle(t testing.TB, execute func(*cluster.Action) cluster.ActionResult) {
	t.Helper()
	for !t.Failed() {
		for _, verdict := range witness.DecidePools(b.View()) {
			b.Do(t, verdict)
		}
		for _, c := range b.State().Clusters() {
			if end, over := c.ExpiredPreparation(b.View().Now); over {
				b.Do(t, end)
			}
		}
		steps := b.View().Recovery(time.Now()).DueCommands()
		for _, cmd := range steps {
			_, _ = b.Apply(cmd) // one of them may end the execution
		}
		plan := witness.Decide(b.View())
		if plan != nil {
			b.Do(t, cluster.DecisionCmd{Decision: *plan})
		}
		pending := b.State().PendingActions()
		for _, act := range pending {
			b.Do(t, execute(act))
		}
		if plan == nil && len(pending)+len(steps) == 0 {
			return
		}
	}
}

// RunOnChange calls work now and after every change of the log, until stop returns.
func (b *Backend) RunOnChange(work func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for done := false; !done; {
			changed := b.Changed()
			work()
			select {
			case <-changed:
			case <-ctx.Done():
				done = true
			}
		}
	})
	return func() { cancel(); running.Wait() }
}

// BootstrapFromFile begins the log with the configuration in a file.
func (b *Backend) BootstrapFromFile(t testing.TB, file string) {
	t.Helper()
	cfg, faults := manifest.Load(file, must.ReadFile(t, file), nil)
	if cfg == nil {
		t.Fatal(faults)
	}
	b.Must(t, entry.Bootstrap{ClusterID: 0xabcdef, Level: entry.MaxFeatureLevel}, witness.Configure{Config: *cfg, By: "anna"})
}

// Configure edits a copy of the configuration and applies it, confirming any loss of protection.
func (b *Backend) Configure(t testing.TB, edit func(*witness.Config)) {
	t.Helper()
	var cfg witness.Config
	must.NoError(t, json.Unmarshal(must.Get(json.Marshal(b.State().Config))(t), &cfg))
	edit(&cfg)
	cmd := witness.Configure{Config: cfg, By: "anna"}
	for _, loss := range b.State().ConfigLosses(&cfg) {
		cmd.ConfirmedLosses = append(cmd.ConfirmedLosses, loss.Name)
	}
	b.Must(t, cmd)
}

// StartDemo lets the Patroni cluster "demo" come up: pg1 holds it at a position of its WAL, and pg2 and pg3
// are each lag bytes further behind. Their leases are 1, 2 and 3. w1 finds every fence device ready.
func (b *Backend) StartDemo(t testing.TB, position, lag int64) {
	t.Helper()
	b.Put(t, "config", `{"ttl":20,"loop_wait":5,"maximum_lag_on_failover":1048576}`, 0)
	for i := range int64(3) {
		b.Must(t, cluster.LeaseGrant{ID: i + 1, TTL: 20})
		role, state := "replica", "streaming"
		if i == 0 {
			role, state = "master", "running"
		}
		b.Put(t, fmt.Sprint("members/pg", i+1), fmt.Sprintf(`{"role":%q,"state":%q,"xlog_location":%d,"timeline":1,"version":"3.0.2"}`, role, state, position-i*lag), i+1)
		if i == 0 {
			b.Promote(t, "pg1", 1)
			b.Put(t, "status", fmt.Sprintf(`{"optime":%d}`, position), 0)
		}
	}
	b.Advance(90 * time.Second)
	ready := host.Observe{Witness: "w1"}
	for _, h := range b.State().Config.Hosts {
		for _, step := range h.Fence {
			ready.Items = append(ready.Items, host.Observation{Kind: host.SignalFence, Host: h.Name, Device: step.Device})
		}
	}
	b.Must(t, ready)
}

const prefix = "/service/demo/"

// Put writes a key of "demo".
func (b *Backend) Put(t testing.TB, key, value string, lease int64) {
	t.Helper()
	b.Do(t, cluster.Txn{Req: kv.PutTxn(kv.PutRequest{Key: []byte(prefix + key), Value: []byte(value), Lease: lease})})
}

// Delete removes one.
func (b *Backend) Delete(t testing.TB, key string) {
	t.Helper()
	b.Do(t, cluster.Txn{Req: kv.DeleteTxn(kv.DeleteRequest{Key: []byte(prefix + key)})})
}

// Promote lets a member take the leader key, as Patroni does.
func (b *Backend) Promote(t testing.TB, member string, lease int64) {
	t.Helper()
	key := []byte(prefix + "leader")
	b.Do(t, cluster.Txn{Req: kv.TxnRequest{
		Compare: []kv.Compare{{Key: key, Target: kv.CompareCreate, Result: kv.Equal}},
		Success: []kv.Op{{Put: &kv.PutRequest{Key: key, Value: []byte(member), Lease: lease}}},
	}})
}
