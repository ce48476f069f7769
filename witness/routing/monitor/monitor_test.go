package monitor_test

import (
	"context"
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/routing"
	"github.com/quorate/quorate/witness/routing/monitor"
)

const serviceAddress, anycastAddress = "10.100.0.10", "10.100.0.53"

var witnesses = []string{"w1", "w2", "w3"}

// fixture runs the monitors of three witnesses, which have two routers and one service address.
type fixture struct {
	node *memlog.Node
	w1   *monitor.Monitor

	mu sync.Mutex
	// faults has words such as "r1" (a router is down), "w1-r1" (a session is down) and
	// "w1-speaker".
	faults string
}

func runFixture(t *testing.T, faults string, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{node: memlog.New(witnesses...), faults: faults}
		f.node.SetUpPatroni(t, "")
		cfg := *f.node.State().Config
		cfg.Clusters = []cluster.ClusterSpec{cfg.Clusters[0]}
		cfg.Clusters[0].ServiceAddresses = []cluster.ServiceAddress{
			{Address: serviceAddress, Method: cluster.MethodBGP},
		}
		cfg.Sites = []host.Site{{Name: "north"}, {Name: "west"}}
		cfg.Witnesses = []membership.WitnessSpec{{Name: "w3", Site: "west"}}
		cfg.BGP = routing.BGPSpec{LocalAS: 65100, DNSAnycast: []string{anycastAddress}}
		for _, n := range []string{"1", "2"} {
			cfg.Routers = append(cfg.Routers,
				routing.RouterSpec{Name: "r" + n, Site: "north", AS: 65000, Addresses: []string{"10.9.0." + n}})
		}
		f.node.Must(t, witness.Configure{Config: cfg})
		for _, name := range witnesses {
			m := f.newMonitor(name)
			if name == "w1" {
				f.w1 = m
			}
			defer must.Run(t, m.Run)()
		}
		test(t, f)
	})
}

func (f *fixture) hasFault(word string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return strings.Contains(" "+f.faults+" ", " "+word+" ")
}

func (f *fixture) newMonitor(name string) *monitor.Monitor {
	m := &monitor.Monitor{Node: f.node.Witness(name), Speaker: func() api.SpeakerStatus { return f.speakerOf(name) }}
	m.CheckAddress = func(_ context.Context, _ *witness.State, _, member string, _ netip.Addr) api.AddressCheck {
		if f.hasFault("address") || f.hasFault(name+"-address") {
			return api.AddressCheck{Result: api.AddressFailed, Failure: api.FailureNoResponse}
		}
		return api.AddressCheck{Result: api.AddressPassed, Text: member}
	}
	f.node.Witness(name).SetCallHandler(func(ctx context.Context, method string, req []byte) ([]byte, error) {
		if f.hasFault(name) {
			return nil, context.DeadlineExceeded
		}
		return m.HandleRPC(ctx, method, req)
	})
	return m
}

func (f *fixture) speakerOf(name string) (status api.SpeakerStatus) {
	if f.hasFault(name + "-speaker") {
		return api.SpeakerStatus{Error: "witness-bgp is not installed"}
	}
	s := f.node.State()
	for _, r := range s.Config.Routers {
		isUp := !f.hasFault(r.Name) && !f.hasFault(name+"-"+r.Name)
		status.Sessions = append(status.Sessions, api.BGPSession{Address: r.Addresses[0], Established: isUp})
	}
	route, _ := s.Routing.Route(netip.MustParseAddr(serviceAddress))
	if f.hasFault(name + "-stale") {
		route.Generation--
	}
	status.Routes = []api.AnnouncedRoute{
		{Address: serviceAddress, MED: route.MED()}, {Address: anycastAddress, Standby: f.hasFault(name + "-standby")},
	}
	return status
}

// runWith sets the faults, evaluates the conditions twice a second, and returns the last ones.
func (f *fixture) runWith(faults string, d time.Duration) (conditions []alert.Condition) {
	f.mu.Lock()
	f.faults = faults
	f.mu.Unlock()
	for range 2 * d / time.Second {
		time.Sleep(time.Second / 2)
		conditions = f.w1.Conditions(f.node.View())
	}
	return conditions
}

func includeAll(string) bool { return true }

// formatRoots lists the kind and the subject of each condition that has no cause among the others.
func formatRoots(conditions []alert.Condition) string {
	var roots []string
	for _, c := range conditions {
		isEffect := false
		for _, other := range conditions {
			isEffect = isEffect || slices.Contains(c.Causes, other.Subject)
		}
		if !isEffect {
			roots = append(roots, c.Kind+" "+c.Subject)
		}
	}
	return strings.Join(roots, ", ")
}

func TestEachCauseHasOneCondition(t *testing.T) {
	for faults, want := range map[string]string{
		"":            "",
		"w2":          "",
		"w2-r1":       "bgp-session-down bgp-router/r1",
		"w2-r1 w2-r2": "bgp-session-down bgp-router/witness/w2",
		"r1":          "bgp-router-down bgp-router/r1",
		"r1 w2":       "bgp-router-down bgp-router/r1",
		"r1 address":  "bgp-router-down bgp-router/r1",
		"w2-speaker":  "bgp-speaker-down bgp-speaker-down",
		"w2-standby":  "anycast-standby anycast-standby",
		"address":     "service-address-failing service-address/demo",
		"w2-address":  "service-address-partly-failing service-address/demo",
		"w3-address":  "", // The site of w3 has no router.

		"w1-speaker w2-speaker w3-speaker address": "bgp-speaker-down bgp-speaker-down",
	} {
		runFixture(t, faults, func(t *testing.T, f *fixture) {
			must.Equal(t, formatRoots(f.runWith(faults, 30*time.Second)), want, faults)
			must.Equal(t, len(f.runWith("", 15*time.Second)), 0, faults)
		})
	}
}

func TestWitnessThatHasReachedTheAddressCanFail(t *testing.T) {
	runFixture(t, "", func(t *testing.T, f *fixture) {
		f.runWith("", 5*time.Second)
		must.Contain(t, formatRoots(f.runWith("w3-address", 30*time.Second)), alert.ServiceAddressPartlyFailing)
	})
}

func TestShortProblemsAreNoConditions(t *testing.T) {
	runFixture(t, "", func(t *testing.T, f *fixture) {
		for range 6 {
			must.Equal(t, formatRoots(f.runWith("r1 w2-speaker w3-standby address", 7*time.Second)), "")
			must.Equal(t, formatRoots(f.runWith("", 5*time.Second)), "")
		}
	})
}

func TestStatusShowsStaleAndUnknownWitnesses(t *testing.T) {
	runFixture(t, "", func(t *testing.T, f *fixture) {
		f.runWith("", 5*time.Second)
		f.runWith("w2-stale w3", 10*time.Second)
		status := f.w1.Status(f.node.View(), includeAll)
		var got []string
		for i, a := range status.Addresses[0].Announcements {
			got = append(got, a.State+" "+status.Addresses[0].Checks[i].Result)
		}
		must.Equal(t, strings.Join(got, ", "), "current passed, stale passed, unknown unknown")
		must.Equal(t, fmt.Sprint(status.Summarize().Sessions), "map[unknown:2 up:4]")
	})
}

func TestResultOfFormerPrimaryIsNotShown(t *testing.T) {
	runFixture(t, "", func(t *testing.T, f *fixture) {
		f.runWith("", 5*time.Second)
		describe := func() string {
			a := f.w1.Status(f.node.View(), includeAll).Addresses[0]
			return a.Result + ": " + a.Text
		}
		must.Equal(t, describe(), "passed: pg1")
		time.Sleep(time.Second / 4)
		f.node.ExpireLease(t, 1)
		must.Equal(t, describe(), "unknown: the cluster has no working primary")
	})
}

func TestCheckNowReturnsOnlyNewResults(t *testing.T) {
	runFixture(t, "", func(t *testing.T, f *fixture) {
		f.runWith("", 3*time.Second)
		time.Sleep(time.Second / 4)
		f.runWith("address w2", 0)
		address := f.w1.CheckNow(context.Background(), includeAll).Addresses[0]
		must.Equal(t, address.Result, api.AddressFailed)
		must.Equal(t, address.Checks[1].Result, api.AddressUnknown)
	})
}

func TestReportFromBeforeRouteChangeIsNotStale(t *testing.T) {
	for faults, want := range map[string]string{"": api.RouteCurrent, "w2-stale": api.RouteStale} {
		runFixture(t, "", func(t *testing.T, f *fixture) {
			describe := func() string {
				return f.w1.Status(f.node.View(), includeAll).Addresses[0].Announcements[1].State
			}
			f.runWith("", 5*time.Second)
			time.Sleep(time.Second / 4)
			must.Equal(t, describe(), api.RouteCurrent)
			f.node.Must(t, witness.Configure{Config: withNewHostAddresses(f.node.State().Config)})
			must.Equal(t, describe(), api.RouteUnknown)
			f.runWith("w2-stale", time.Second) // The first new report arrives before w2 has the route.
			must.Equal(t, describe(), api.RouteUnknown)
			f.runWith(faults, time.Second)
			must.Equal(t, describe(), want)
		})
	}
}

// withNewHostAddresses returns a configuration that changes the next hop of every route.
func withNewHostAddresses(current *witness.Config) witness.Config {
	cfg := *current
	cfg.Hosts = slices.Clone(cfg.Hosts)
	for i := range cfg.Hosts {
		cfg.Hosts[i].Addresses = []string{fmt.Sprint("10.77.0.", i+1)}
	}
	return cfg
}

func TestMissingAddressIsTheFirstLikelyCause(t *testing.T) {
	runFixture(t, "address", func(t *testing.T, f *fixture) {
		f.runWith("address", 5*time.Second)
		steps := f.w1.Status(f.node.View(), includeAll).Addresses[0].NextSteps
		must.Contain(t, steps[0].Text, "the host of pg1", "ip address add 10.100.0.10 dev lo", "permanent")
	})
}

// A report refers to whole states, so each replaced witness would otherwise leak their memory.
func TestRemovedWitnessKeepsNoStateInMemory(t *testing.T) {
	runFixture(t, "", func(t *testing.T, f *fixture) {
		time.Sleep(3 * time.Second)
		oldState := weak.Make(f.node.State())
		f.node.SetVoters("w1", "w2")
		f.node.Must(t, entry.Noop{})
		time.Sleep(10 * time.Second)
		runtime.GC()
		must.Equal(t, oldState.Value() == nil, true, "the state from before the removal was freed")
	})
}
