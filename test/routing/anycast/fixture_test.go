//go:build integration

package anycast

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/routing/routerlab"
)

// TestMain lets three tests run at once by default, because they mostly wait.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "3") // The flag exists, and the command line overrides it.
	os.Exit(m.Run())
}

const waitTimeout = lab.DefaultTimeout / 2

var anycastAddresses = []string{routerlab.AnycastIPv4, routerlab.AnycastIPv6}

// fixture has three witnesses, and one router each with FRR and BIRD.
type fixture struct {
	lab       *lab.Lab
	witnesses *lab.WitnessCluster
	network   *routerlab.Network
}

// startLongTest skips the test unless this is a full run, and otherwise runs it in parallel.
func startLongTest(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("a long test: set QUORATE_FULL=1")
	}
	t.Parallel()
}

// newFixture starts the witnesses without a configuration. Each has another kind of listen address.
// wrappers has an optional command for each witness, which runs witnessd.
func newFixture(t *testing.T, routerAS int, wrappers map[string][]string) *fixture {
	lab.Build(t, "cmd/witness-bgp")
	f := &fixture{lab: lab.Open(t)}
	f.witnesses = f.lab.StartWitnesses(t, lab.WitnessOptions{
		Config: `dns: {listen: "LISTEN:53", rate_limit: 0}` + "\n",
		Prepare: func(n *lab.Node) {
			listen := map[string]string{"w1": n.Host.IP(), "w2": "0.0.0.0", "w3": "[::]"}[n.Name]
			script := fmt.Sprintf(`sed -i 's/LISTEN/%s/' %s/witnessd.yaml && exec "$@"`, listen, n.Dir)
			n.Wrapper = append([]string{"sh", "-c", script, "sh"}, wrappers[n.Name]...)
		},
	})
	f.network = routerlab.New(t, f.lab, f.witnesses.Hosts())
	for _, software := range []routerlab.Software{routerlab.FRR, routerlab.BIRD} {
		r := f.network.AddRouter(t, routerlab.Options{Software: software, AS: routerAS})
		// The hash then includes the source port, so that one client reaches all next hops.
		r.Host.Run(t, "sysctl", "net.ipv4.fib_multipath_hash_policy=1", "net.ipv6.fib_multipath_hash_policy=1")
	}
	return f
}

// applyExample applies the guide's file with the routers' addresses, after the given pairs of old and
// new text were replaced.
func (f *fixture) applyExample(t *testing.T, replacements ...string) {
	t.Helper()
	for i, r := range f.network.Routers {
		replacements = append(replacements, fmt.Sprintf("10.0.%d.1,", i+1), r.Host.IP()+",",
			fmt.Sprintf("2001:db8:%d::1", i+1), routerlab.IPv6(r.Host))
	}
	example := lab.ReadExample(t, "client-routing/quorate-anycast.yaml")
	f.witnesses.Apply(t, strings.NewReplacer(replacements...).Replace(example))
}

// waitNextHops waits until the kernel of every router has exactly these witnesses as next hops.
func (f *fixture) waitNextHops(t *testing.T, addresses []string, witnesses ...*lab.Node) {
	t.Helper()
	for _, r := range f.network.Routers {
		for _, address := range addresses {
			r.WaitNextHops(t, address, lab.Map(witnesses, func(n *lab.Node) *lab.Host { return n.Host })...)
		}
	}
}

// waitGroup waits until exactly the given witnesses answer the clients of all routers, on both
// anycast addresses and over UDP and TCP.
func (f *fixture) waitGroup(t *testing.T, witnesses ...*lab.Node) {
	t.Helper()
	start := time.Now()
	f.waitNextHops(t, anycastAddresses, witnesses...)
	want := lab.Map(witnesses, func(n *lab.Node) string { return n.Name })
	slices.Sort(want)
	t.Logf("the routers use %v after %v", want, time.Since(start).Round(time.Millisecond))
	for _, r := range f.network.Routers {
		for _, address := range anycastAddresses {
			for _, transport := range []string{"udp", "tcp"} {
				what := fmt.Sprintf("%v to answer on %s over %s behind %s", want, address, transport, r)
				lab.Wait(t, waitTimeout, what, func(ctx context.Context) error {
					got, err := listAnswering(ctx, r.Client, transport, address)
					if err != nil {
						return err
					}
					return lab.ErrorUnless(slices.Equal(got, want), got)
				})
			}
		}
	}
}

// listAnswering sends queries from different ports, and returns the witnesses that answered. It fails
// if a query gets no answer. The sockets are connected, so they accept only replies whose source is
// the anycast address.
func listAnswering(ctx context.Context, client *lab.Host, transport, address string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	query := new(dns.Msg).SetQuestion("id.server.", dns.TypeTXT)
	query.Question[0].Qclass = dns.ClassCHAOS
	names := map[string]bool{}
	for range 20 {
		conn, err := client.DialContext(ctx, transport, net.JoinHostPort(address, "53"))
		if err != nil {
			return nil, err
		}
		reply, _, err := new(dns.Client).ExchangeWithConnContext(ctx, query, &dns.Conn{Conn: conn})
		conn.Close()
		if err != nil {
			return nil, err
		}
		if len(reply.Answer) != 1 {
			return nil, fmt.Errorf("unexpected reply: %v", reply)
		}
		names[reply.Answer[0].(*dns.TXT).Txt[0]] = true
	}
	return slices.Sorted(maps.Keys(names)), nil
}

// partitionWitness cuts a witness off from the other witnesses. It keeps its sessions with the routers.
func (f *fixture) partitionWitness(t *testing.T, w *lab.Node) {
	others := lab.Map(f.witnesses.Others(w), func(n *lab.Node) *lab.Host { return n.Host })
	f.lab.Partition(t, []*lab.Host{w.Host}, others)
}

// waitOutput waits until a command on a host prints all the given parts.
func waitOutput(t *testing.T, h *lab.Host, command string, parts ...string) {
	t.Helper()
	lab.WaitText(t, waitTimeout, func(ctx context.Context) (string, error) {
		return h.TryRun(ctx, "sh", "-c", command)
	}, parts...)
}

// waitLog waits until a witness has logged all the given parts.
func waitLog(t *testing.T, w *lab.Node, parts ...string) {
	t.Helper()
	lab.WaitText(t, waitTimeout, func(context.Context) (string, error) { return w.Output(), nil }, parts...)
}
