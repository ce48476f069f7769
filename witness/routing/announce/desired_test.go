package announce

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/routing"
	"github.com/quorate/quorate/witness/routing/bgpproto"
)

var ip = netip.MustParseAddr

func newInput() *input {
	return &input{
		witnessCluster: "prod",
		witness:        "w1",
		bgp:            &routing.BGPSpec{LocalAS: 65100, DNSAnycast: []string{"192.0.2.53"}},
		routers: []routing.RouterSpec{
			{Name: "r1", AS: 65000, Addresses: []string{"10.0.1.1", "2001:db8::1"}},
			{Name: "r2", AS: 65100, Addresses: []string{"10.0.2.1"}, Witnesses: []string{"w2"}},
		},
		routes: slices.Values([]routing.Route{
			{Address: ip("192.0.2.10"), Cluster: "shop", Member: "a", NextHop: ip("10.0.1.21"), Generation: 4},
			{Address: ip("2001:db8:100::10"), Cluster: "cache", Generation: 5},
		}),
		passwords:     map[string]string{"r1": "secret", "r2": ""},
		quorumTimeout: 7 * time.Second,
		answering:     map[netip.Addr]bool{ip("192.0.2.53"): true},
	}
}

// describeRoutes returns the routes for the child, and checks that the status shows the same routes.
func describeRoutes(t *testing.T, a *announcements) string {
	var lines []string
	must.Equal(t, len(a.routes), len(a.state.Routes))
	for i, route := range a.state.Routes {
		shown, nextHop := a.routes[i], ""
		if route.NextHop.IsValid() {
			nextHop = route.NextHop.String()
		}
		line := fmt.Sprintf("%s [%s] %d", route.Address, nextHop, route.MED)
		must.Equal(t, fmt.Sprintf("%s [%s] %d", shown.Address, shown.NextHop, shown.MED), line)
		lines = append(lines, fmt.Sprintf("%s %d %t", line, route.LocalPref, shown.Standby))
	}
	return strings.Join(lines, "\n")
}

func TestDesiredRoutes(t *testing.T) {
	const (
		primary      = "192.0.2.10 [10.0.1.21] 4294967290 104 false"
		noPrimary    = "2001:db8:100::10 [] 4294967289 105 false"
		current      = "192.0.2.53 [] 100 100 false"
		noQuorum     = "192.0.2.53 [] 200 90 true"
		notAnswering = "192.0.2.53 [] 300 80 true"
	)
	electing, isolated := condition{hasStaleDNS: true}, condition{hasStaleDNS: true, hasLostQuorum: true}
	withdrawIn := func(c condition) func(*input) {
		return func(in *input) { in.condition, in.bgp.WithoutQuorum = c, routing.WithoutQuorumWithdraw }
	}
	for name, test := range map[string]struct {
		edit func(*input)
		want []string
	}{
		"healthy":             {func(*input) {}, []string{primary, noPrimary, current}},
		"keep without quorum": {func(in *input) { in.condition = isolated }, []string{primary, noPrimary, noQuorum}},
		"withdraw":            {withdrawIn(isolated), []string{noQuorum}},
		"withdraw, electing":  {withdrawIn(electing), []string{primary, noPrimary, noQuorum}},
		"out of service":      {func(in *input) { in.condition.isOutOfService = true }, []string{notAnswering}},
		"DNS is down":         {func(in *input) { in.answering = nil }, []string{primary, noPrimary, notAnswering}},
		"addresses of witnesses": {
			func(in *input) { in.witnesses = []Witness{{"w1", ip("192.0.2.53")}, {"w2", ip("192.0.2.10")}} },
			[]string{noPrimary},
		},
		"only IPv6": {
			func(in *input) { in.routers[0].Addresses = []string{"2001:db8::1"} }, []string{noPrimary},
		},
	} {
		in := newInput()
		test.edit(in)
		must.Equal(t, describeRoutes(t, desiredAnnouncements(in)), strings.Join(test.want, "\n"), name)
	}
}

func TestDesiredSessions(t *testing.T) {
	in := newInput()
	describe := func() string { return fmt.Sprint(desiredAnnouncements(in).state.Sessions) }
	must.Equal(t, describe(), "[{10.0.1.1 65000 secret} {2001:db8::1 65000 secret}]")

	// A session must not start without its password.
	in.witness = "w2"
	delete(in.passwords, "r1")
	must.Equal(t, describe(), "[{10.0.2.1 65100 }]")
}

func TestDesiredSettings(t *testing.T) {
	in := newInput()
	state := desiredAnnouncements(in).state
	must.Equal(t, state.WithdrawAfter, 0)
	must.Equal(t, state.Settings, bgpproto.Settings{
		LocalAS:         65100,
		RouterID:        deriveRouterID("prod", "w1"),
		HoldTime:        9 * time.Second,
		RestartTimeIPv6: 2 * time.Minute, // Only IPv4 has an anycast address.
	})

	in.bgp.WithoutQuorum = routing.WithoutQuorumWithdraw
	in.bgp.GracefulRestart = "off"
	state = desiredAnnouncements(in).state
	must.Equal(t, state.WithdrawAfter, in.quorumTimeout)
	must.Equal(t, state.Settings.RestartTimeIPv6, 0)
}

func TestWitnessesRestartSessionsInTurn(t *testing.T) {
	in := newInput()
	in.witnesses = []Witness{{Name: "w1"}, {Name: "w2"}, {Name: "w3"}}
	for i, w := range in.witnesses {
		in.witness = w.Name
		must.Equal(t, desiredAnnouncements(in).state.RestartDelay, time.Duration(i)*restartInterval)
	}
}

func TestRouterIDsDiffer(t *testing.T) {
	seen := map[netip.Addr]bool{}
	for _, witnessCluster := range []string{"prod", "test"} {
		for n := range 7 {
			id := deriveRouterID(witnessCluster, fmt.Sprint("w", n))
			must.Equal(t, id.Is4() && id.IsPrivate() && !seen[id], true, id)
			seen[id] = true
		}
	}
}
