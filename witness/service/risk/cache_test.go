package risk_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/fakepatroni"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/service/risk"
)

var (
	onlySeed = flag.Uint64("seed", 0, "run only this seed of TestRefreshMatchesFullAnalysis")
	lastSeed = flag.Uint64("seeds", 12, "the number of seeds for TestRefreshMatchesFullAnalysis")
)

// randomFleet applies random changes to three similar clusters, which can share their trials.
type randomFleet struct {
	*fixture
	*rand.Rand
	lags      []recovery.StandbyLag
	detection map[string]time.Duration
	position  int64
}

func pick[T any](r *randomFleet, choices ...T) T { return choices[r.IntN(len(choices))] }

func newRandomFleet(t *testing.T, seed uint64) *randomFleet {
	r := &randomFleet{Rand: rand.New(rand.NewPCG(seed, 0)), detection: map[string]time.Duration{}, position: 5000}
	cfg := fakepatroni.ServicesConfig(3, 5432)
	cfg.Tiers[0].RTO = entry.Duration(pick(r, 5*time.Second, 2*time.Minute))
	cfg.Tiers[0].RPO = new(entry.Duration(pick(r, 0, time.Second)))
	fencing := pick(r, cluster.FencingSelf, cluster.FencingRequired, cluster.FencingRequired, cluster.FencingNone)
	hasThirdMember := r.IntN(2) == 0
	for i := range cfg.Clusters {
		c := &cfg.Clusters[i]
		c.Fencing = fencing
		c.FenceLimit = 1
		if hasThirdMember {
			h := host.Host{Name: c.Name + "c", Site: cfg.Sites[(i+2)%3].Name}
			h.Addresses = []string{fmt.Sprint("10.9.0.", i+1)}
			cfg.Hosts = append(cfg.Hosts, h)
			c.Members = append(c.Members, cluster.MemberSpec{Name: "c", Host: h.Name})
		}
	}
	for i := range cfg.Hosts {
		if h := &cfg.Hosts[i]; fencing == cluster.FencingRequired {
			cfg.Devices = append(cfg.Devices, host.Device{Name: h.Name, Driver: "fake"})
			h.Fence = []host.FenceStep{{Level: 1, Device: h.Name}}
		}
	}
	r.fixture = startClusters(t, memlog.New("w1", "w2", "w3"), &cfg)
	for _, h := range cfg.Hosts {
		r.observe("w1", host.Observation{Host: h.Name, Kind: host.SignalSession})
	}
	for _, d := range cfg.Devices {
		r.observe("w1", host.Observation{Host: d.Name, Kind: host.SignalFence, Device: d.Name})
	}
	r.try(memlog.MarkDevicesTested(r.node.State()))
	if r.IntN(3) == 0 {
		for _, c := range cfg.Clusters {
			r.putKey(c.Name, "config", `{"ttl":30}`)
		}
	}
	r.node.Advance(time.Minute)
	r.try(entry.Noop{})
	return r
}

// try applies a command. The state machine may refuse a random command.
func (r *randomFleet) try(cmd entry.Command) { _, _ = r.node.Apply(cmd) }

func (r *randomFleet) observe(by string, o host.Observation) {
	r.try(host.Observe{Witness: by, Items: []host.Observation{o}})
}

func (r *randomFleet) view() witness.View {
	v := r.node.View()
	v.MeasuredDetection = func(name string) time.Duration { return r.detection[name] }
	return v
}

// writeMember writes the key of a member with a new position and the given additional fields. It
// restarts the member if it has no lease.
func (r *randomFleet) writeMember(c *cluster.Cluster, name string, lag int64, fields string) {
	role, lease := "replica", int64(0)
	if name == c.Primary {
		role = "primary"
	}
	if m := c.MemberNamed(name); m != nil {
		lease = m.Lease
	} else {
		r.lease++
		lease = r.lease
		r.try(cluster.LeaseGrant{ID: lease, TTL: pick[int64](r, 30, 30, 20)})
	}
	value := strings.TrimSuffix(fakepatroni.MemberJSON("10.0.0.1", 8008, role, r.position-lag), "}") + fields + "}"
	r.try(memlog.PutTxn(c.Spec.Prefix()+"members/"+name, value, lease))
}

// writePositions simulates routine traffic, in which a replica sometimes falls behind.
func (r *randomFleet) writePositions(c *cluster.Cluster) {
	r.position += pick[int64](r, 0, 100, 100, 2<<20)
	if r.IntN(4) > 0 {
		r.try(memlog.PutTxn(c.Spec.Prefix()+"status", fmt.Sprintf(`{"optime":%d}`, r.position), 0))
	}
	for _, m := range c.Spec.Members {
		if r.IntN(4) > 0 {
			r.writeMember(c, m.Name, pick[int64](r, 0, 0, 0, 0, 50, min(3<<20, r.position-1)), "")
		}
	}
}

// changeCluster changes the keys, the leases or the hosts of a cluster.
func (r *randomFleet) changeCluster(c *cluster.Cluster) {
	m, by := pick(r, c.Spec.Members...), pick(r, "w1", "w2", "w3")
	put := func(key string, values ...string) { r.try(memlog.PutTxn(c.Spec.Prefix()+key, pick(r, values...), 0)) }
	switch r.IntN(13) {
	case 0:
		put("config", `{"ttl":30}`, `{"synchronous_mode":true}`, `{"synchronous_mode":"quorum"}`, `{"pause":true}`,
			`{"synchronous_mode":true,"synchronous_mode_strict":true}`, `{"maximum_lag_on_failover":10}`,
			`{"synchronous_mode":true,"failsafe_mode":true}`, `{"failsafe_mode":true}`)
	case 1, 2:
		put("sync", `{"leader":"a","sync_standby":"b"}`, `{"leader":"a","sync_standby":"c"}`, `{"leader":"a"}`,
			`{"leader":"a","sync_standby":"b,c","quorum":1}`)
	case 3:
		put("failsafe", `{"a":"","b":"","c":""}`, `{"a":""}`)
		put("history", `[]`, `[]`, `[[1,6000]]`)
	case 4, 5:
		r.writeMember(c, m.Name, 0, pick(r, `,"tags":{"nofailover":true}`, `,"tags":{"nofailover":"yes"}`,
			`,"tags":{"nosync":true}`, `,"tags":{"quorate_watchdog":{"mode":"required"}}`, `,"state":"stopped"`,
			`,"timeline":2`, `,"version":"4.1.0"`))
		if w := patroni.StateOf(r.node.State().Cluster(c.Name)).Watchdog; w != nil {
			r.try(patroni.ConfirmWatchdogs{Items: []patroni.WatchdogRef{{Cluster: c.Name, Index: w.Index}}})
		}
	case 6:
		if running := c.MemberNamed(m.Name); running != nil {
			r.try(cluster.LeaseExpire{IDs: []int64{running.Lease}, Term: r.node.State().Term})
		}
	case 7, 8:
		kind := pick(r, host.SignalReach, host.SignalSession, host.SignalRejected, host.SignalFence)
		o := host.Observation{Host: m.Host, Kind: kind, Device: m.Host, Down: r.IntN(2) == 0}
		for _, name := range pick(r, []string{by}, []string{"w1", "w2", "w3"}) {
			r.observe(name, o)
		}
	case 9:
		finding := pick(r, cluster.ProbeFailsafe, cluster.ProbeAnswered)
		r.try(cluster.MemberProbe{Witness: by, Cluster: c.Name, Epoch: c.Epoch, Member: m.Name, Finding: finding})
	case 10:
		request := cluster.Request{Kind: cluster.RequestFenceOff, Host: m.Host, By: "ann", Reason: "a test"}
		r.try(cluster.RequestCmd{Request: request})
	case 11:
		r.detection[m.Host] = pick(r, 0, time.Second, 9*time.Second)
	case 12:
		r.observe("w1", host.Observation{Cluster: c.Name, Kind: host.SignalRenewal, Down: r.IntN(2) == 0})
	}
}

// changeEnvironment changes the sources, the witnesses or the configuration.
func (r *randomFleet) changeEnvironment() {
	switch r.IntN(6) {
	case 0:
		r.node.SetAlive(pick(r, []string{"w1", "w2"}, []string{"w1", "w2", "w3"}, []string{"w1", "w2", "w3"})...)
	case 1:
		cfg := fakepatroni.ServicesConfig(3, 5432)
		next := *r.node.State().Config
		next.Witnesses = cfg.Witnesses
		next.Witnesses[1].Site = pick(r, "site1", "site2", "site2")
		r.node.Must(r.t, witness.Configure{Config: next})
	case 2:
		r.roundTrip = pick(r, 0, time.Millisecond, 2*time.Second)
	case 3:
		r.backups.NewestAt = pick(r, time.Time{}, time.Now().Add(time.Minute-24*time.Hour))
		r.slots = pick(r, nil, []api.LogicalSlot{{Name: "cdc", Survives: api.SlotIsLost}})
	default:
		r.lags = []recovery.StandbyLag{{Member: "b", Measured: true, Lag: pick(r, 0, time.Second, time.Minute)}}
	}
}

// runLeader makes one decision, ends the power-offs, and lets a member take a vacant leader key.
func (r *randomFleet) runLeader() {
	for _, action := range r.node.State().PendingActions() {
		r.node.Advance(time.Duration(r.IntN(3000)) * time.Millisecond)
		r.try(cluster.ActionResult{
			Action:       action.ID,
			Executor:     action.Executor,
			Outcome:      cluster.OutcomeConfirmed,
			EvidenceKind: host.EvidenceObservedOff,
		})
	}
	if decision := witness.Decide(r.view()); decision != nil {
		r.try(cluster.DecisionCmd{Decision: *decision})
	}
	for _, c := range r.node.State().Clusters() {
		if c.Primary == "" && len(c.Members) > 0 {
			m := pick(r, c.Members...)
			r.try(memlog.CreateTxn(c.Spec.Prefix()+"leader", m.Name, m.Lease))
		}
	}
}

func (r *randomFleet) applyRandomChange() {
	c := r.node.State().Cluster(fakepatroni.ClusterName(r.IntN(3)))
	switch r.IntN(10) {
	case 0, 1, 2:
		r.changeCluster(c)
	case 3:
		r.changeEnvironment()
	case 4, 5, 6:
		r.writePositions(c)
	default:
		d := pick(r, time.Second, 7*time.Second, 16*time.Second, 70*time.Second, 11*time.Minute)
		time.Sleep(d)
		r.node.Advance(d)
		if r.IntN(4) > 0 { // Without an entry, only the time of the view advances.
			r.try(entry.Noop{})
		}
		r.runLeader()
	}
}

func expectSameLines(t *testing.T, step int, got, want []string) {
	t.Helper()
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("step %d:\ngot  %s\nwant %s", step, got[i], want[i])
		}
	}
	must.Equal(t, len(got), len(want), "step", step)
}

// One runner analyzes after every change, and another starts from scratch each time.
func TestRefreshMatchesFullAnalysis(t *testing.T) {
	predictions, reused := 0, 0
	memlog.RunSeeds(t, *onlySeed, *lastSeed, func(seed uint64) {
		synctest.Test(t, func(t *testing.T) {
			r := newRandomFleet(t, seed)
			sources := r.sources()
			sources.StandbyLags = func(string) []recovery.StandbyLag { return r.lags }
			sources.Backups = func(*witness.State) map[string]api.ClusterBackups {
				return map[string]api.ClusterBackups{fakepatroni.ClusterName(0): r.backups}
			}
			runner := risk.NewRunner(sources)
			previous := must.Get(runner.Analyze(t.Context(), r.view(), 0))(t)
			identities := map[string]any{}
			for step := range 60 {
				before := previous.Describe()
				r.applyRandomChange()
				v, fresh := r.view(), risk.NewRunner(sources)
				got := must.Get(runner.Analyze(t.Context(), v, 0))(t)
				want := must.Get(fresh.Analyze(t.Context(), v, 0))(t)
				for name := range v.State.Clusters() {
					gotLines, identity := runner.DescribePrediction(name)
					wantLines, _ := fresh.DescribePrediction(name)
					expectSameLines(t, step, gotLines, wantLines)
					predictions++
					if identity == identities[name] {
						reused++
					}
					identities[name] = identity
				}
				expectSameLines(t, step, got.Describe(), want.Describe())
				expectSameLines(t, step, previous.Describe(), before) // An analysis is immutable.
				previous = got
			}
		})
	})
	t.Logf("%d of %d predictions were reused", reused, predictions)
	if *onlySeed == 0 && reused < predictions/3 {
		t.Error("too few predictions were reused to check anything")
	}
}

func TestOnlyRoutineWritesKeepPredictions(t *testing.T) {
	writeReplica := func(f *fixture, position int64, fields string) {
		value := strings.TrimSuffix(fakepatroni.MemberJSON("10.0.0.1", 8008, "replica", position), "}") + fields + "}"
		f.node.Must(f.t, memlog.PutTxn("/service/orders/members/b", value, 2))
	}
	observe := func(f *fixture, o host.Observation) {
		f.node.Must(f.t, host.Observe{Witness: "w1", Items: []host.Observation{o}})
	}
	var detection time.Duration
	for _, c := range []struct {
		name   string
		change func(*fixture)
		// isKept tells whether the prediction is reused after the change, and then once more.
		isKept [2]bool
	}{
		{"positions", func(f *fixture) {
			f.putKey("orders", "status", `{"optime":9000000}`)
			writeReplica(f, 9000000, "")
		}, [2]bool{true, true}},
		{"lag", func(f *fixture) { f.putKey("orders", "status", `{"optime":9000000}`) }, [2]bool{false, true}},
		{"tags", func(f *fixture) { writeReplica(f, 5000, `,"tags":{"nosync":true}`) }, [2]bool{false, true}},
		{"new key", func(f *fixture) { f.putKey("orders", "history", "[]") }, [2]bool{false, true}},
		{"detection time", func(*fixture) { detection += time.Minute }, [2]bool{false, true}},
		{"witnesses", func(f *fixture) { f.node.SetAlive("w1", "w2") }, [2]bool{false, true}},
		{"old signal", func(f *fixture) {
			observe(f, host.Observation{Host: "o1", Kind: host.SignalSession})
			f.node.Advance(time.Minute)
			f.node.Must(f.t, entry.Noop{})
		}, [2]bool{false, true}},
		{name: "recent signal", change: func(f *fixture) {
			observe(f, host.Observation{Host: "o1", Kind: host.SignalSession})
		}},
		{name: "overdue renewal", change: func(f *fixture) {
			observe(f, host.Observation{Cluster: "orders", Kind: host.SignalRenewal, Down: true})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t, "")
			runner := risk.NewRunner(f.sources())
			predict := func() any {
				v := f.node.View()
				v.MeasuredDetection = func(string) time.Duration { return detection }
				must.Get(runner.Analyze(t.Context(), v, -time.Hour))(t)
				_, identity := runner.DescribePrediction("orders")
				return identity
			}
			first := predict()
			c.change(f)
			second := predict()
			must.Equal(t, [2]bool{second == first, predict() == second}, c.isKept)
		})
	}
}
