package routing_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/routing"
)

const (
	address4 = "192.0.2.10"
	address6 = "2001:db8:1::10"
)

// fixture has the clusters pg (on h1 to h3) and crm (on h4). The host hN has the addresses 10.0.0.N
// and 2001:db8::N. The log checks the invariants of the routes after each entry.
type fixture struct {
	*scenario.Scenario
	t *testing.T
}

// newFixture gives pg two service addresses. The options are those of a scenario's line `config`.
func newFixture(t *testing.T, options string) fixture {
	f := fixture{scenario.New(t), t}
	f.Do(entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	f.Run("config pg=pg1@h1,pg2@h2,pg3@h3 crm=crm1@h4 " + options + "\nsettings pg")
	f.configure(func(cfg *witness.Config) {
		cfg.BGP.LocalAS = 65001
		cfg.Routers = []routing.RouterSpec{{Name: "r1", AS: 65000, Addresses: []string{"10.0.1.1", "2001:db8:2::1"}}}
		for i := range cfg.Hosts {
			cfg.Hosts[i].Addresses = []string{"fe80::" + fmt.Sprint(i+1), fmt.Sprint("10.0.0.", i+1)}
			cfg.Hosts[i].Addresses = append(cfg.Hosts[i].Addresses, fmt.Sprint("2001:db8::", i+1))
		}
		cfg.Clusters[0].ServiceAddresses = bgpAddresses(address4, address6)
	})
	return f
}

func bgpAddresses(addresses ...string) (out []cluster.ServiceAddress) {
	for _, address := range addresses {
		out = append(out, cluster.ServiceAddress{Address: address, Method: cluster.MethodBGP})
	}
	return out
}

// configure applies an edited configuration, and confirms its losses.
func (f fixture) configure(edit func(*witness.Config)) {
	f.t.Helper()
	cfg := f.Config()
	edit(&cfg)
	f.MustApply(witness.Configure{Config: cfg, ConfirmedLosses: []string{"pg", "crm"}})
}

// promote lets a member acquire the leader key, and returns its lease.
func (f fixture) promote(name, member string) uint64 {
	lease := f.State().Index
	f.Run(fmt.Sprintf("lease %[3]d\nmember %[1]s %[2]s role=master lease=%[3]d\n"+
		"create /service/%[1]s/leader %[2]s lease=%[3]d", name, member, lease))
	return lease
}

// restore replaces the state with a backup, at the given time.
func (f fixture) restore(backup *witness.State, now time.Time, lostWitnesses ...string) {
	index := must.Get(backup.RestoreIndex(now, 0))(f.t)
	f.SetState(memlog.RoundTripState(f.t, backup))
	cmd := f.RestoreCommand("n1")
	cmd.LostWitnesses = lostWitnesses
	if err := f.DoAtIndex(index, cmd).Err; err != nil {
		f.t.Fatal(err)
	}
}

func (f fixture) route(address string) routing.Route {
	route, _ := f.State().Routing.Route(netip.MustParseAddr(address))
	return route
}

// expect checks the next hop of an address. An empty next hop stands for "no primary".
func (f fixture) expect(address, nextHop string) {
	f.t.Helper()
	want, _ := netip.ParseAddr(nextHop)
	if route := f.route(address); !route.Address.IsValid() || route.NextHop != want {
		f.t.Fatalf("%s has the route %+v, want the next hop %q", address, route, nextHop)
	}
}

func TestRoutesFollowAFailover(t *testing.T) {
	f := newFixture(t, "")
	f.RestartAfterEachEntry = true
	f.expect(address4, "")
	lease := f.promote("pg", "pg1")
	f.expect(address4, "10.0.0.1")
	f.expect(address6, "2001:db8::1")
	first := f.route(address4)
	version := f.State().Routing.Version

	f.Run(fmt.Sprintf("lease 902\nmember pg pg2 lease=902\nlease 903\nmember pg pg3 lease=903\n"+
		"wait 30s\nexpire %d\ndecide", lease))
	must.Equal(t, f.State().Cluster("pg").PendingFence != nil, true, "the fence is pending")
	must.Equal(t, f.route(address4), first, "a primary keeps its route until it is fenced")
	must.Equal(t, f.State().Routing.Version, version)

	f.Run("finished h1 confirmed observed-off")
	f.expect(address4, "")
	f.Run("create /service/pg/leader pg2 lease=902")
	f.expect(address6, "2001:db8::2")
	last := f.route(address4)
	must.Equal(t, last.Member, "pg2")
	must.Equal(t, last.MED(), first.MED()-2)
	must.Equal(t, last.LocalPref(), first.LocalPref()+2)
	must.Equal(t, f.State().Routing.Version, f.State().Index)
}

// Without fencing, a member keeps the leader key after an operator has confirmed its host as off.
func TestRouteAvoidsAFencedHost(t *testing.T) {
	f := newFixture(t, "fencing=none")
	f.promote("pg", "pg1")
	f.Run("request confirm-off h1 reason=unplugged\ndecide")
	must.Equal(t, f.State().Host("h1").Fenced, true, "the host is fenced")
	must.Equal(t, f.State().Cluster("pg").Primary, "pg1")
	f.expect(address4, "")
}

func TestStandbyClusterHasNoPrimary(t *testing.T) {
	f := newFixture(t, "")
	f.promote("pg", "pg1")
	f.MustApply(memlog.PutTxn("/service/pg/config", `{"standby_cluster":{"host":"remote"}}`, 0))
	f.expect(address4, "")
	f.Run("settings pg")
	f.expect(address4, "10.0.0.1")
}

func TestMaintenanceModeKeepsTheRouteWithoutALeaderKey(t *testing.T) {
	f := newFixture(t, "fencing=none")
	lease := f.promote("pg", "pg1")
	f.Run(fmt.Sprint("settings pg pause=true\nexpire ", lease))
	must.Equal(t, f.State().Cluster("pg").Primary, "")
	f.expect(address4, "10.0.0.1")
	f.Run("settings pg")
	f.expect(address4, "")
}

func TestRoutesFollowTheConfiguration(t *testing.T) {
	f := newFixture(t, "")
	f.promote("pg", "pg1")
	f.promote("crm", "crm1")
	unchanged := f.route(address6)
	f.configure(func(cfg *witness.Config) { cfg.Hosts[0].Addresses = []string{"10.0.0.11", "2001:db8::1"} })
	f.expect(address4, "10.0.0.11")
	must.Equal(t, f.route(address6), unchanged)

	f.configure(func(cfg *witness.Config) {
		cfg.Clusters[0].ServiceAddresses = nil
		cfg.Clusters[1].ServiceAddresses = bgpAddresses(address4)
	})
	f.expect(address4, "10.0.0.4")
	must.Equal(t, f.State().Routing.Len(), 1)

	f.configure(func(cfg *witness.Config) {
		cfg.Clusters[1].ServiceAddresses = []cluster.ServiceAddress{{Address: address4, Method: cluster.MethodVIP}}
	})
	must.Equal(t, f.State().Routing.Len(), 0)
	must.Equal(t, f.State().Routing.Version, f.State().Index)
}

func TestRemovedAddressNeedsConfirmation(t *testing.T) {
	f := newFixture(t, "")
	f.promote("pg", "pg1")
	cfg := f.Config()
	cfg.Clusters[0].ServiceAddresses = bgpAddresses("2001:DB8:1:0::10")
	losses := f.State().ConfigLosses(&cfg)
	must.Equal(t, len(losses), 1, losses)
	must.Contain(t, losses[0].Text, "no longer route the service address "+address4)
	f.ExpectRejectedAs(entry.CodeRefused, api.RuleConfigConfirm, witness.Configure{Config: cfg}, "pg")
}

// TestGenerationsNeverDecrease plays a router that remembers the best route that it has ever heard.
// The current route must always be that route, whichever backup was restored.
func TestGenerationsNeverDecrease(t *testing.T) {
	memlog.RunSeeds(t, 0, 20, func(seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 0))
		f := newFixture(t, "fencing=none")
		backups := []*witness.State{f.State()}
		now := time.Date(2028, 1, 1, 0, 0, 0, 0, time.UTC)
		best := map[netip.Addr]routing.Route{}
		for step := range 60 {
			now = now.Add(time.Second)
			switch rng.IntN(8) {
			case 0:
				backups = append(backups, f.State())
			case 1:
				f.restore(backups[rng.IntN(len(backups))], now, []string{"w2", "w3"}[:rng.IntN(3)]...)
			case 2, 3:
				f.configure(func(cfg *witness.Config) {
					lists := make([][]string, 3) // The third list has the addresses that are not configured.
					for _, address := range []string{address4, address6, "192.0.2.11"} {
						i := rng.IntN(len(lists))
						lists[i] = append(lists[i], address)
					}
					cfg.Clusters[0].ServiceAddresses = bgpAddresses(lists[0]...)
					cfg.Clusters[1].ServiceAddresses = bgpAddresses(lists[1]...)
				})
			default:
				if lease := f.State().Cluster("pg").PrimaryLease; lease != 0 {
					f.Run(fmt.Sprint("revoke ", lease))
				} else {
					f.promote("pg", fmt.Sprint("pg", 1+rng.IntN(3)))
				}
			}
			for route := range f.State().Routing.Routes() {
				old, wasHeard := best[route.Address]
				isPreferred := route.MED() < old.MED() && route.LocalPref() > old.LocalPref()
				if wasHeard && route != old && !isPreferred {
					t.Fatalf("step %d: routers prefer the stale route %+v to %+v", step, old, route)
				}
				best[route.Address] = route
			}
		}
	})
}

func TestAttributesDoNotOverflow(t *testing.T) {
	f := newFixture(t, "fencing=none")
	backup := f.State()
	var before routing.Route
	for _, year := range []int{2028, 2089, 2090, 2200} {
		f.restore(backup, time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC))
		restored := f.route(address4)
		f.configure(func(cfg *witness.Config) {
			cfg.Clusters[0].ServiceAddresses = nil
			cfg.Clusters[1].ServiceAddresses = bgpAddresses(address4)
		})
		for _, route := range []routing.Route{restored, f.route(address4)} {
			if route.MED() >= before.MED() || route.LocalPref() <= before.LocalPref() {
				t.Errorf("in %d, routers prefer %+v to %+v", year, before, route)
			}
			before = route
		}
	}
}

func TestDamagedSnapshotIsRejected(t *testing.T) {
	address := netip.MustParseAddr(address4)
	for _, route := range []routing.Route{
		{Generation: 1}, {Address: address}, {Address: address, Generation: math.MaxUint32},
	} {
		snap := &routing.Snapshot{Routes: []routing.Route{route}, HighestGeneration: math.MaxUint32}
		if new(routing.State).Load(snap) == nil {
			t.Errorf("the route %+v is accepted", route)
		}
	}
}

func TestInvariantsDetectWrongRoutes(t *testing.T) {
	f := newFixture(t, "")
	lease := f.promote("pg", "pg1")
	stale := f.State().Routing
	f.Run(fmt.Sprintf("lease 902\nmember pg pg2 lease=902\nwait 30s\nexpire %d\ndecide\n"+
		"finished h1 confirmed observed-off", lease))
	s := f.State()
	must.Contain(t, fmt.Sprint(routing.CheckInvariants(&s.Routing, &stale, &s.Registry)),
		"points to the fenced host h1", "does not match", "lower generation", "has decreased")

	snap := s.Routing.Save()
	snap.Routes[0].Generation--
	var reused routing.State
	must.NoError(t, reused.Load(snap))
	must.Contain(t, fmt.Sprint(routing.CheckInvariants(&stale, &reused, &s.Registry)), "in the same generation")
}
