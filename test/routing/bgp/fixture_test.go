//go:build integration

package bgp

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/test/routing/routerlab"
)

// TestMain lets three tests run at once by default, because they mostly wait.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "3") // The flag exists, and the command line overrides it.
	os.Exit(m.Run())
}

var serviceAddresses = []string{routerlab.ServiceIPv4, routerlab.ServiceIPv6}

// serviceAddressesYAML is a key of a cluster.
var serviceAddressesYAML = fmt.Sprintf("service_addresses: [{address: %q, method: bgp}, {address: %q, method: bgp}]",
	routerlab.ServiceIPv4, routerlab.ServiceIPv6)

// sessionsPerRouter counts the IPv4 and IPv6 sessions of three witnesses.
const sessionsPerRouter = 6

// fixture is a Redis pair with an IPv4 and an IPv6 service address, and its routers.
type fixture struct {
	*pairs.Pair
	network *routerlab.Network
	// routers are the routers that must follow the primary.
	routers []*routerlab.Router
	clients []*routerlab.Client
}

type options struct {
	ttl     time.Duration // The default is 4 s.
	bgpKeys string
	// addRouters returns the routers that must follow the primary. By default, there is one with FRR
	// and one with BIRD.
	addRouters func(*routerlab.Network) []*routerlab.Router
	// noClients leaves it to the test to start clients. By default, each router has one for each address.
	noClients bool
}

// startLongTest skips the test unless this is a full run, and otherwise runs it in parallel.
func startLongTest(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("a long test: set QUORATE_FULL=1")
	}
	t.Parallel()
}

// newFixture returns when all routers and clients have found the primary. When the test ends, it checks
// that no router has ever split the traffic.
func newFixture(t *testing.T, o options) *fixture {
	t.Helper()
	f := &fixture{Pair: pairs.Prepare(t, pairs.Options{
		Service: routerlab.Redis{}, Port: routerlab.RedisPort, TTL: o.ttl, RealClock: true,
		WitnessConfig: routerlab.DNSConfig, WriteInterval: 100 * time.Millisecond,
	})}
	databases := lab.Map(f.Members, func(m *pairs.Member) *lab.Host { return m.Host })
	routerlab.AddServiceAddresses(t, databases...)
	f.network = routerlab.New(t, f.Lab, f.Witnesses.Hosts())
	if o.addRouters != nil {
		f.routers = o.addRouters(f.network)
	} else {
		f.routers = addBothRouters(t, f.network)
	}
	manifest := f.network.YAML(t, o.bgpKeys) + routerlab.ZoneYAML + formatHosts(databases)
	f.Witnesses.Apply(t, manifest+fmt.Sprintf(`clusters:
- {name: %s, kind: lease, ttl: %s, fence_window: 1s, power_on: manual, zone: %s, %s,
   members: [{name: a, host: h1, port: %d}, {name: b, host: h2, port: %[5]d}]}
`, pairs.LeaseName, f.TTL, routerlab.Zone, serviceAddressesYAML, routerlab.RedisPort))
	t.Cleanup(func() { checkNeverSplit(t, f.routers, databases) })
	if !o.noClients {
		for _, r := range f.routers {
			f.startClients(t, r.Client)
		}
	}
	primary := f.Heal(t)
	f.waitReceived(t, primary.Host, primary.Host, primary.Host)
	f.waitFollowed(t, primary)
	return f
}

func addBothRouters(t *testing.T, n *routerlab.Network) []*routerlab.Router {
	return []*routerlab.Router{
		n.AddRouter(t, routerlab.Options{Software: routerlab.FRR}),
		n.AddRouter(t, routerlab.Options{Software: routerlab.BIRD}),
	}
}

// formatHosts returns the section hosts of quorate.yaml, with the addresses of both families.
func formatHosts(hosts []*lab.Host) string {
	text := "hosts:\n"
	for i, h := range hosts {
		text += fmt.Sprintf("- {name: %s, site: site%d, addresses: [%s, %q], fence: [{level: 1, device: bmc%[2]d}]}\n",
			h.Name(), i+1, h.IP(), routerlab.IPv6(h))
	}
	return text
}

func checkNeverSplit(t *testing.T, routers []*routerlab.Router, databases []*lab.Host) {
	for _, r := range routers {
		for _, address := range serviceAddresses {
			if err := r.CheckNeverSplit(t, address, time.Time{}, databases...); err != nil {
				t.Error(err)
			}
		}
	}
}

// startClients starts one client for each service address on a host.
func (f *fixture) startClients(t *testing.T, h *lab.Host) {
	for _, address := range serviceAddresses {
		name := fmt.Sprintf("of %s on %s", address, h.Name())
		f.clients = append(f.clients,
			routerlab.StartClient(t, name, 100*time.Millisecond, routerlab.WriteToRedis(h, address)))
	}
}

// waitReceived waits until the BGP table of every router has exactly these next hops.
func (f *fixture) waitReceived(t *testing.T, hosts ...*lab.Host) {
	t.Helper()
	for _, r := range f.routers {
		for _, address := range serviceAddresses {
			r.WaitReceived(t, address, hosts...)
		}
	}
}

// waitNextHops waits until the kernel of every router has exactly these next hops.
func (f *fixture) waitNextHops(t *testing.T, hosts ...*lab.Host) {
	t.Helper()
	for _, r := range f.routers {
		for _, address := range serviceAddresses {
			r.WaitNextHops(t, address, hosts...)
		}
	}
}

// waitFollowed waits until every client writes to the member, and every router points only to its host.
func (f *fixture) waitFollowed(t *testing.T, m *pairs.Member) {
	t.Helper()
	now := time.Now()
	for _, c := range f.clients {
		c.WaitWrite(t, now, m.Name)
	}
	f.waitNextHops(t, m.Host)
}

// switchTo makes a member the primary, and ignores the given witnesses. It retries, because the
// witnesses may be electing a leader, or the member may still be catching up.
func (f *fixture) switchTo(t *testing.T, m *pairs.Member, ignored ...*lab.Node) {
	t.Helper()
	current := *f.Witnesses
	current.Nodes = slices.DeleteFunc(slices.Clone(current.Nodes), func(n *lab.Node) bool {
		return slices.Contains(ignored, n)
	})
	lab.Wait(t, lab.DefaultTimeout/2, "a switchover to "+m.Name, func(ctx context.Context) error {
		if current.Get(ctx, "/v1/clusters/"+pairs.LeaseName+"/role/primary/"+m.Name, nil) == nil {
			return nil
		}
		_, err := current.TryCtl(ctx, "switchover", pairs.LeaseName, "--to", m.Name,
			"--by", "anna", "--reason", "a test")
		return err
	})
}

// partitionWitness cuts a witness off from the other witnesses. It keeps its sessions with the routers.
func (f *fixture) partitionWitness(t *testing.T, w *lab.Node) {
	others := lab.Map(f.Witnesses.Others(w), func(n *lab.Node) *lab.Host { return n.Host })
	f.Lab.Partition(t, []*lab.Host{w.Host}, others)
}

// pickFollower returns a witness that is not the Raft leader.
func (f *fixture) pickFollower(t *testing.T) *lab.Node {
	return f.Witnesses.Others(f.Witnesses.WaitLeader(t))[0]
}
