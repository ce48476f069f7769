package routerlab

import (
	"context"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// Change is one change of a route in a router's kernel.
type Change struct {
	At time.Time
	// NextHops is sorted. It is empty if the route was removed, or if it is a route of the type
	// unreachable.
	NextHops []string
}

var nextHopPattern = regexp.MustCompile(`via (?:inet6 )?(\S+)`)

// parseNextHops returns the sorted next hops in the output of ip(8).
func parseNextHops(text string) (hops []string) {
	for _, match := range nextHopPattern.FindAllStringSubmatch(text, -1) {
		hops = append(hops, match[1])
	}
	slices.Sort(hops)
	return slices.Compact(hops)
}

// NextHops returns the sorted next hops that the router's kernel has for an address.
func (r *Router) NextHops(ctx context.Context, address string) ([]string, error) {
	family := "-4"
	if netip.MustParseAddr(address).Is6() {
		family = "-6"
	}
	out, err := r.Host.TryRun(ctx, "ip", family, "route", "show", address)
	return parseNextHops(out), err
}

// WaitNextHops waits until the next hops for an address are exactly the given hosts. Without hosts, it
// waits until the route is gone. The kernel of a router behind another router has only that router as
// its next hop, so the choice of the host is not checked there.
func (r *Router) WaitNextHops(t testing.TB, address string, hosts ...*lab.Host) {
	t.Helper()
	want := listAddresses(hosts, address)
	if r.options.Behind != nil && len(hosts) > 0 {
		want = []string{gatewayOf(r.Host.IP())}
		if netip.MustParseAddr(address).Is6() {
			want[0] = deriveIPv6(want[0])
		}
	}
	r.waitForHops(t, "use", r.NextHops, address, want)
}

// listAddresses returns the sorted addresses of the hosts in the address family of other.
func listAddresses(hosts []*lab.Host, other string) []string {
	return slices.Sorted(slices.Values(lab.Map(hosts, func(h *lab.Host) string { return AddressFor(h, other) })))
}

// waitForHops waits until read returns the wanted next hops. verb is part of the failure message.
func (r *Router) waitForHops(
	t testing.TB, verb string, read func(context.Context, string) ([]string, error), address string, want []string,
) {
	t.Helper()
	what := fmt.Sprintf("%s to %s the next hops %v for %s", r, verb, want, address)
	lab.Wait(t, lab.DefaultTimeout/2, what, func(ctx context.Context) error {
		got, err := read(ctx, address)
		if err != nil {
			return err
		}
		return lab.ErrorUnless(slices.Equal(got, want), got)
	})
}

// Changes returns every change of the route to an address since the given time. The kernel reports
// each change, so the result includes states that lasted too briefly for polling.
func (r *Router) Changes(t testing.TB, address string, since time.Time) (changes []Change) {
	t.Helper()
	if r.monitor.Exited() {
		t.Fatalf("the routes of %s are no longer observed:\n%s", r, r.monitor.Output())
	}
	for line := range strings.Lines(r.monitor.Output()) {
		fields := strings.Fields(line)
		if !strings.HasSuffix(line, "\n") || !slices.Contains(fields, address) {
			continue
		}
		change := Change{At: must.Get(time.Parse("[2006-01-02T15:04:05.999999]", fields[0]))(t)}
		if fields[1] != "Deleted" {
			change.NextHops = parseNextHops(line)
		}
		if change.At.After(since) {
			changes = append(changes, change)
		}
	}
	return changes
}

// CheckNeverSplit returns an error if, at any moment since the given time, one of the database hosts
// has shared the traffic for an address with another next hop.
func (r *Router) CheckNeverSplit(t testing.TB, address string, since time.Time, databases ...*lab.Host) error {
	t.Helper()
	for _, change := range r.Changes(t, address, since) {
		for _, h := range databases {
			if len(change.NextHops) > 1 && slices.Contains(change.NextHops, AddressFor(h, address)) {
				return fmt.Errorf("%s split the traffic for %s between %v at %s",
					r, address, change.NextHops, change.At)
			}
		}
	}
	return nil
}
