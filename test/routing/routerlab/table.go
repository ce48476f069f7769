package routerlab

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// birdNextHopPattern matches the attribute as BIRD 2 and BIRD 3 print it.
var birdNextHopPattern = regexp.MustCompile(`(?i)bgp[._]next_hop: (\S+)`)

// ReceivedNextHops returns the sorted next hops of all routes to an address in the router's BGP table,
// including the routes that the router does not use.
func (r *Router) ReceivedNextHops(ctx context.Context, address string) (hops []string, err error) {
	ip := netip.MustParseAddr(address)
	prefix := netip.PrefixFrom(ip, ip.BitLen()).String()
	if r.options.Software == BIRD {
		out, err := r.Query(ctx, "show route where net = "+prefix+" all")
		for _, match := range birdNextHopPattern.FindAllStringSubmatch(out, -1) {
			hops = append(hops, match[1])
		}
		slices.Sort(hops)
		return hops, err
	}
	family := "ipv4"
	if ip.Is6() {
		family = "ipv6"
	}
	out, err := r.Query(ctx, "show bgp "+family+" unicast "+prefix+" json")
	if err != nil {
		return nil, err
	}
	var table struct {
		Paths []struct{ NextHops []struct{ IP string } }
	}
	err = json.Unmarshal([]byte(out), &table)
	for _, path := range table.Paths {
		hops = append(hops, path.NextHops[0].IP)
	}
	slices.Sort(hops)
	return hops, err
}

// WaitReceived waits until the router's BGP table has exactly one route to an address for each given
// next hop. A host that several witnesses announce must be repeated.
func (r *Router) WaitReceived(t testing.TB, address string, hosts ...*lab.Host) {
	t.Helper()
	r.waitForHops(t, "receive", r.ReceivedNextHops, address, listAddresses(hosts, address))
}

// CountSessions returns the number of established sessions.
func (r *Router) CountSessions(ctx context.Context) (int, error) {
	if r.options.Software == BIRD {
		out, err := r.Query(ctx, "show protocols")
		return strings.Count(out, " Established"), err
	}
	out, err := r.Query(ctx, "show bgp neighbors")
	return strings.Count(out, "BGP state = Established"), err
}

// WaitSessions waits until the router has the given number of established sessions. Each witness opens
// one for IPv4 and one for IPv6.
func (r *Router) WaitSessions(t testing.TB, want int) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout/2, fmt.Sprintf("%d sessions on %s", want, r), func(ctx context.Context) error {
		got, err := r.CountSessions(ctx)
		if err != nil {
			return err
		}
		return lab.ErrorUnless(got == want, got)
	})
}
