//go:build integration

package bgp

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/routing/routerlab"
)

var bothSuites = []routerlab.Software{routerlab.FRR, routerlab.BIRD}

// TestSessionTypes performs a switchover with a stale witness. For each routing suite, one router uses
// iBGP, one is two hops away from the witnesses and the databases, and one has the wrong password.
func TestSessionTypes(t *testing.T) {
	startLongTest(t)
	var rejecting []*routerlab.Router
	setWrongPassword := strings.NewReplacer(routerlab.Password, "wrong").Replace
	addRouters := func(n *routerlab.Network) (following []*routerlab.Router) {
		for _, software := range bothSuites {
			internal := n.AddRouter(t, routerlab.Options{Software: software, AS: routerlab.WitnessAS})
			remote := n.AddRouter(t, routerlab.Options{Software: software, Behind: internal})
			following = append(following, internal, remote)
			rejecting = append(rejecting, n.AddRouter(t, routerlab.Options{Software: software, Edit: setWrongPassword}))
		}
		return following
	}
	f := newFixture(t, options{ttl: 10 * time.Second, addRouters: addRouters})
	old, stale := f.Heal(t), f.pickFollower(t)
	f.partitionWitness(t, stale)
	f.switchTo(t, old.Peer, stale)
	f.waitFollowed(t, old.Peer)
	f.waitReceived(t, old.Host, old.Peer.Host, old.Peer.Host)
	for _, r := range rejecting {
		must.Equal(t, must.Get(r.CountSessions(t.Context()))(t), 0, r)
		for _, address := range serviceAddresses {
			must.Equal(t, len(r.Changes(t, address, time.Time{})), 0, r)
		}
	}
}

// TestWitnessIsNoTransit lets two routers of different autonomous systems offer a route to the
// witnesses. The filter of each router would accept the other's route.
func TestWitnessIsNoTransit(t *testing.T) {
	startLongTest(t)
	const fromFRR, fromBIRD = "10.100.0.98", "10.100.0.99"
	offerFromFRR := strings.NewReplacer(
		" address-family ipv4 unicast\n",
		" no bgp network import-check\n address-family ipv4 unicast\n  network "+fromFRR+"/32\n",
		"prefix-list nothing out", "prefix-list service out",
	).Replace
	offerFromBIRD := strings.NewReplacer(
		"protocol device {}", "protocol device {}\nprotocol static { ipv4; route "+fromBIRD+"/32 blackhole; }",
		"export none", "export where source = RTS_STATIC",
	).Replace
	addRouters := func(n *routerlab.Network) []*routerlab.Router {
		const otherAS = routerlab.RouterAS + 1
		return []*routerlab.Router{
			n.AddRouter(t, routerlab.Options{Software: routerlab.FRR, Edit: offerFromFRR}),
			n.AddRouter(t, routerlab.Options{Software: routerlab.BIRD, Edit: offerFromBIRD, AS: otherAS}),
		}
	}
	f := newFixture(t, options{ttl: 10 * time.Second, addRouters: addRouters})
	frr, bird := f.routers[0], f.routers[1]
	waitOutput := func(r *routerlab.Router, command, want string) {
		query := func(ctx context.Context) (string, error) { return r.Query(ctx, command) }
		lab.WaitText(t, lab.DefaultTimeout/2, query, want)
	}
	for _, w := range f.Witnesses.Nodes {
		waitOutput(frr, "show bgp ipv4 unicast neighbors "+w.Host.IP()+" advertised-routes", fromFRR)
		waitOutput(bird, "show route export "+w.Name+"_v4", fromBIRD)
	}
	// A forwarded route would reach the routers before the later update for the switchover.
	next := f.Heal(t).Peer
	f.switchTo(t, next)
	f.waitReceived(t, next.Host, next.Host, next.Host)
	for r, address := range map[*routerlab.Router]string{frr: fromBIRD, bird: fromFRR} {
		must.Equal(t, len(must.Get(r.ReceivedNextHops(t.Context(), address))(t)), 0, r)
		must.Equal(t, len(r.Changes(t, address, time.Time{})), 0, r)
	}
}

// TestClientOnPrimarySubnet checks that clients follow a switchover although their router forwards the
// packets back into the same subnet. With the guide's settings, the routers must send no ICMP redirects.
func TestClientOnPrimarySubnet(t *testing.T) {
	startLongTest(t)
	f := newFixture(t, options{ttl: 10 * time.Second, noClients: true})
	var neighbors []*lab.Host
	for i, r := range f.routers {
		h := f.Lab.AddHost(t, "near-"+r.String(), 51+i)
		routerlab.Attach(t, h)
		for _, address := range serviceAddresses {
			h.Run(t, "ip", "route", "add", address, "via", routerlab.AddressFor(r.Host, address))
		}
		f.startClients(t, h)
		neighbors = append(neighbors, h)
	}
	old := f.Heal(t)
	f.waitFollowed(t, old)
	f.switchTo(t, old.Peer)
	f.waitFollowed(t, old.Peer)
	for _, h := range neighbors {
		must.Equal(t, hasReceivedRedirects(t, h), false, h.Name())
	}

	f.routers[0].Host.Run(t, "sysctl", "net.ipv4.conf.eth0.send_redirects=1")
	lab.WaitFor(t, lab.DefaultTimeout/2, "a redirect from a router with the kernel's default setting", func() bool {
		return hasReceivedRedirects(t, neighbors[0])
	})
}

func hasReceivedRedirects(t *testing.T, h *lab.Host) bool {
	// nstat omits the counters that are zero.
	return strings.Contains(h.Run(t, "nstat", "--ignore", "--noupdate"), "InRedirects")
}
