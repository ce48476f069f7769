// Package memapi is an in-memory backend for tests of the HTTP API and its clients. It combines the
// log of package memlog, with frozen clocks, and a description of the witnesses that the test
// controls. It starts no server and no leader loop.
//
// Start at [New]. [Backend.RunLeaderUntilIdle] stands in for the leader loop.
package memapi

import (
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

type log = memlog.Node // log is an alias that keeps the embedded field of Backend from being named Node.

// Backend implements [httpapi.Backend] on an in-memory log.
type Backend struct {
	*log
	mu   sync.Mutex
	info httpapi.NodeInfo
}

// New returns a backend with an empty log, in the Raft term that info specifies.
func New(info httpapi.NodeInfo) *Backend {
	b := &Backend{log: memlog.New(), info: info}
	b.FreezeClocks(time.UnixMilli(1_795_000_000_000))
	for range max(info.Term, 1) - 1 {
		b.SetLeader("w1")
	}
	return b
}

// NewThreeWitnesses returns the backend of w1, which is the leader of three healthy witnesses that
// use the given peer port.
func NewThreeWitnesses(port int) *Backend {
	info := httpapi.NodeInfo{
		Name:      "w1",
		Site:      "north",
		Version:   "0.1.0",
		Role:      "leader",
		Leader:    "w1",
		Term:      3,
		HasQuorum: true,
	}
	for i := 1; i <= 3; i++ {
		info.Witnesses = append(info.Witnesses, adminapi.WitnessInfo{
			Name:  fmt.Sprint("w", i),
			Peer:  fmt.Sprintf("10.1.0.%d:%d", i, port),
			Alive: true,
			Voter: true,
		})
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

// UpdateNodeInfo lets edit change the description that NodeInfo returns.
func (b *Backend) UpdateNodeInfo(edit func(*httpapi.NodeInfo)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	edit(&b.info)
}

// Barrier returns [entry.ErrNoQuorum] if NodeInfo reports no quorum.
func (b *Backend) Barrier(context.Context) error {
	if !b.NodeInfo().HasQuorum {
		return entry.ErrNoQuorum
	}
	return nil
}

// Renew renews leases and returns their TTLs in seconds. It fails if NodeInfo reports no quorum.
func (b *Backend) Renew(ctx context.Context, leases ...int64) ([]int64, error) {
	if err := b.Barrier(ctx); err != nil {
		return nil, err
	}
	return b.log.Renew(ctx, leases...)
}

// Propose commits a command. It fails if ctx is done, or if NodeInfo reports no quorum.
func (b *Backend) Propose(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	if err := ctx.Err(); err != nil {
		return witness.Result{}, err
	}
	if err := b.Barrier(ctx); err != nil {
		return witness.Result{}, err
	}
	return b.log.Propose(ctx, cmd)
}

// View returns the view of the log, with the membership and the liveness of the witnesses taken
// from NodeInfo.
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

// Do applies commands. A rejected command fails the test without stopping it, so any goroutine may
// call Do.
func (b *Backend) Do(t testing.TB, cmds ...entry.Command) {
	t.Helper()
	for _, cmd := range cmds {
		if _, err := b.Apply(cmd); err != nil {
			t.Errorf("%T: %v", cmd, err)
		}
	}
}

// RunLeaderUntilIdle makes the decisions that the leader loop would make, and calls execute for
// each pending action. It returns when nothing more is due at the current time, or when the test
// has failed.
func (b *Backend) RunLeaderUntilIdle(t testing.TB, execute func(*cluster.Action) cluster.ActionResult) {
	t.Helper()
	for !t.Failed() {
		for _, verdict := range witness.DecidePools(b.View()) {
			b.Do(t, verdict)
		}
		for _, c := range b.State().Clusters() {
			if end, isExpired := c.ExpiredPreparation(b.View().Now); isExpired {
				b.Do(t, end)
			}
		}
		steps := b.View().Recovery(time.Now()).DueCommands()
		for _, cmd := range steps {
			_, _ = b.Apply(cmd) // An earlier command may have ended the execution.
		}
		decision := witness.Decide(b.View())
		if decision != nil {
			b.Do(t, cluster.DecisionCmd{Decision: *decision})
		}
		pending := b.State().PendingActions()
		for _, action := range pending {
			b.Do(t, execute(action))
		}
		if decision == nil && len(pending)+len(steps) == 0 {
			return
		}
	}
}

// RunOnChange calls work on another goroutine, once at the start and again after the log changes.
// The function stop ends these calls, and waits for the current one.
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

// BootstrapFromFile bootstraps the log, and applies the configuration in a YAML file.
func (b *Backend) BootstrapFromFile(t testing.TB, file string) {
	t.Helper()
	cfg, problems := manifest.Load(file, must.ReadFile(t, file), nil)
	if cfg == nil {
		t.Fatal(problems)
	}
	b.Must(t, entry.Bootstrap{ClusterID: 0xabcdef, Level: entry.MaxFeatureLevel},
		witness.Configure{Config: *cfg, By: "anna"})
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

// StartDemo starts the Patroni cluster "demo". The member pg1 is primary at the given WAL position,
// pg2 is lag bytes behind pg1, and pg3 is lag bytes behind pg2. Their leases have the IDs 1, 2 and
// 3. The witness w1 reports every fence device as ready.
func (b *Backend) StartDemo(t testing.TB, position, lag int64) {
	t.Helper()
	b.Put(t, "config", `{"ttl":20,"loop_wait":5,"maximum_lag_on_failover":1048576}`, 0)
	for i := range int64(3) {
		b.Must(t, cluster.LeaseGrant{ID: i + 1, TTL: 20})
		role, state := "replica", "streaming"
		if i == 0 {
			role, state = "master", "running"
		}
		b.Put(t, fmt.Sprint("members/pg", i+1),
			fmt.Sprintf(`{"role":%q,"state":%q,"xlog_location":%d,"timeline":1,"version":"3.0.2"}`, role, state,
				position-i*lag), i+1)
		if i == 0 {
			b.Promote(t, "pg1", 1)
			b.Put(t, "status", fmt.Sprintf(`{"optime":%d}`, position), 0)
		}
	}
	b.Advance(90 * time.Second)
	ready := host.Observe{Witness: "w1"}
	for _, h := range b.State().Config.Hosts {
		for _, step := range h.Fence {
			ready.Items = append(ready.Items, host.Observation{
				Kind:   host.SignalFence,
				Host:   h.Name,
				Device: step.Device,
			})
		}
	}
	b.Must(t, ready)
}

const prefix = "/service/demo/"

// Put writes a key of the cluster "demo".
func (b *Backend) Put(t testing.TB, key, value string, lease int64) {
	t.Helper()
	b.Do(t, cluster.Txn{Req: kv.PutTxn(kv.PutRequest{Key: []byte(prefix + key), Value: []byte(value), Lease: lease})})
}

// Delete deletes a key of the cluster "demo".
func (b *Backend) Delete(t testing.TB, key string) {
	t.Helper()
	b.Do(t, cluster.Txn{Req: kv.DeleteTxn(kv.DeleteRequest{Key: []byte(prefix + key)})})
}

// Promote makes a member create the leader key of the cluster "demo" if the key does not exist, as
// Patroni does.
func (b *Backend) Promote(t testing.TB, member string, lease int64) {
	t.Helper()
	key := []byte(prefix + "leader")
	b.Do(t, cluster.Txn{Req: kv.TxnRequest{
		Compare: []kv.Compare{{Key: key, Target: kv.CompareCreate, Result: kv.Equal}},
		Success: []kv.Op{{Put: &kv.PutRequest{Key: key, Value: []byte(member), Lease: lease}}},
	}})
}
