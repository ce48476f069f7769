package view

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/sim"
)

// In simulated failure schedules, every change in the DNS view of a cluster is reported by
// DNSChangesSince and changes the DNS index.
func TestEveryDNSChangeIsReported(t *testing.T) {
	changes := 0
	check := func(prev, next *witness.State) {
		reported, _, all := next.DNSChangesSince(prev.DNSCheckpoint())
		for name, c := range next.Clusters() {
			if all || t.Failed() {
				return
			}
			if was, is := clusterView(prev, prev.Cluster(name)), clusterView(next, c); !reflect.DeepEqual(was, is) {
				if changes++; !slices.Contains(reported, name) || prev.DNSIndex == next.DNSIndex {
					t.Errorf("entry %d reports changes to %v, which does not cover the change from\n%+v to\n%+v",
						next.Index, reported, was, is)
				}
			}
		}
	}
	for seed := range uint64(20) {
		sim.Run(seed, sim.Options{OnApply: check})
		sim.Run(seed, sim.Options{OnApply: check, Corosync: true, Steps: 4000})
	}
	if changes < 200 {
		t.Errorf("%d changes prove too little", changes)
	}
}

// fleet is a state with n clusters of three members in one zone, a static record and a pool.
type fleet struct{ s *witness.State }

func fleetConfig(n int) witness.Config {
	cfg := configWithRecords("app A 10.1.0.0\ndb CNAME primary.c0")
	cfg.Hosts, cfg.Clusters = nil, nil
	for i := range n {
		c := cluster.ClusterSpec{
			Name:    fmt.Sprint("c", i),
			Kind:    patroni.Name,
			Fencing: cluster.FencingNone,
			Zone:    "db.test",
		}
		for m := range 3 {
			name := fmt.Sprintf("h%d-%d", i, m)
			cfg.Hosts = append(cfg.Hosts, host.Host{
				Name:      name,
				Addresses: []string{fmt.Sprintf("10.%d.%d.%d", m+1, i>>8, i&255)},
			})
			c.Members = append(c.Members, cluster.MemberSpec{Name: fmt.Sprint("pg", m), Host: name})
		}
		cfg.Clusters = append(cfg.Clusters, c)
	}
	cfg.Pools = []pool.PoolSpec{{
		Name: "web", Zone: "db.test", Check: pool.CheckSpec{Kind: pool.CheckNone},
		Targets: []pool.TargetSpec{{Name: "a", Host: "h0-0"}, {Name: "b", Host: "h0-1"}},
	}}
	return cfg
}

func newFleet(t testing.TB, n int) *fleet {
	f := &fleet{witness.New()}
	f.apply(entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	f.apply(witness.Configure{Config: fleetConfig(n)})
	for i := range n {
		for m := range 3 {
			f.putKey(i, fmt.Sprint("members/pg", m), `{"role":"replica","state":"running"}`)
		}
		f.putKey(i, "leader", "pg0")
	}
	if c := f.s.Cluster(fmt.Sprint("c", n-1)); c == nil || c.Primary != "pg0" {
		t.Fatalf("the last cluster is %+v", c)
	}
	return f
}

// apply applies a command one second after the previous one, and ignores a rejection.
func (f *fleet) apply(cmd entry.Command) {
	f.s, _, _ = f.s.Apply(entry.Entry{
		Index: f.s.Index + 1,
		Term:  1,
		Stamp: entry.Stamp{Time: f.s.Now.Add(1e9)},
		Cmd:   cmd,
	})
}

func (f *fleet) putKey(c int, key, value string) {
	f.apply(memlog.PutTxn(fmt.Sprintf("/service/c%d/%s", c, key), value, 0))
}

func (f *fleet) fenceMember(c, member int) {
	f.apply(cluster.RequestCmd{
		Request: cluster.Request{
			Kind:   cluster.RequestConfirmOff,
			Host:   fmt.Sprintf("h%d-%d", c, member),
			By:     "anna",
			Reason: "test",
		},
	})
	if plan := witness.Decide(witness.View{State: f.s, Presence: host.Presence{Now: f.s.Now}}); plan != nil {
		f.apply(cluster.DecisionCmd{Decision: *plan})
	}
}

func (f *fleet) view(t testing.TB, b *Builder) *dnsfailover.View {
	return must.Get(b.View(f.s))(t)
}

// A builder that follows the log and skips some states produces the same zone as a new builder.
func TestIncrementalViewEqualsFullBuild(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	pick := func(of ...string) string { return of[rnd.IntN(len(of))] }
	f, b, fenced := newFleet(t, 3), new(Builder), 0
	for step := range 1500 {
		switch c, m := rnd.IntN(3), rnd.IntN(3); rnd.IntN(12) {
		case 0, 1:
			f.putKey(c, "leader", pick("pg0", "pg1", "pg2", ""))
		case 2:
			f.putKey(c, "config", pick(`{}`, `{"pause":true}`, `{"standby_cluster":{"host":"192.0.2.1"}}`))
		case 3:
			f.fenceMember(c, m)
		case 4:
			f.apply(pool.OverrideRequest{
				Pool:   "web",
				Target: pick("a", "b"),
				State:  pick(entry.OverrideDown, entry.OverrideUp),
				By:     "anna",
				Reason: "test",
			})
			for _, verdict := range witness.DecidePools(witness.View{State: f.s}) {
				f.apply(verdict)
			}
		case 5:
			if step%10 == 0 {
				f.apply(witness.Configure{Config: fleetConfig(3 + m)})
			}
		default:
			f.putKey(c, fmt.Sprint("members/pg", m),
				fmt.Sprintf(`{"role":%q,"state":%q,%s}`, pick("primary", "replica"), pick("running", "stopped"),
					pick(`"timeline":1`, `"api_url":1`, `"replication_state":1`, `"tags":{"noloadbalance":true}`,
						`"conn_url":"postgres://h:6432"`)))
		}
		if rnd.IntN(3) > 0 {
			continue
		}
		var got, want strings.Builder
		_, _ = f.view(t, b).WriteZone(&got, "db.test"), f.view(t, new(Builder)).WriteZone(&want, "db.test")
		if got.Len() == 0 || got.String() != want.String() {
			t.Fatalf("step %d:\n%s\nwant\n%s", step, &got, &want)
		}
		for _, addr := range f.s.FencedAddresses() {
			if fenced++; strings.Contains(got.String(), addr.String()+"\n") {
				t.Fatalf("step %d: %s is off:\n%s", step, addr, &got)
			}
		}
	}
	if fenced < 100 {
		t.Errorf("hosts were off %d times only", fenced)
	}
}

// The work for a failover, measured in allocations, is about the same among 300 clusters as among
// 10, although all clusters have renewed their keys.
func TestViewUpdateCostIsIndependentOfClusterCount(t *testing.T) {
	cost := func(n int) float64 {
		f, b := newFleet(t, n), new(Builder)
		before := *f
		for i := range n {
			f.putKey(i, "members/pg2", `{"role":"replica","state":"running","xlog_location":7}`)
		}
		f.fenceMember(5, 0)
		f.putKey(5, "leader", "pg1")
		return testing.AllocsPerRun(5, func() { before.view(t, b); f.view(t, b) })
	}
	if few, many := cost(10), cost(300); many > 1.3*few {
		t.Errorf("%.0f allocations among 10 clusters, %.0f among 300", few, many)
	}
}
