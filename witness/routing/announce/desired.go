package announce

import (
	"crypto/sha256"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/routing"
	"github.com/quorate/quorate/witness/routing/bgpproto"
)

// restartInterval separates the restarts of two witnesses' sessions after a change of the timers.
const restartInterval = 5 * time.Second

// input is everything that determines the announcements of one witness.
type input struct {
	witnessCluster string
	witness        string
	witnesses      []Witness
	bgp            *routing.BGPSpec
	routers        []routing.RouterSpec
	routes         iter.Seq[routing.Route]
	// passwords has the decrypted password of each router, or "" if it has none. A router is missing
	// if its password is not available.
	passwords     map[string]string
	quorumTimeout time.Duration
	condition     condition
	// answering has the anycast addresses on which the local DNS server answers.
	answering map[netip.Addr]bool
}

// condition describes how far the state of this witness can be trusted.
type condition struct {
	isOutOfService bool
	// hasStaleDNS is true when the DNS server applies its policies for a lost quorum.
	hasStaleDNS bool
	// hasLostQuorum is true when the quorum is missing for longer than an election takes.
	hasLostQuorum bool
}

// announcements are the state for the child, and the same routes for the status.
type announcements struct {
	state  bgpproto.State
	routes []api.AnnouncedRoute
	// problems has a message for each address that must not be announced.
	problems []string
}

// desiredAnnouncements returns the sessions and routes of one witness. It is deterministic.
func desiredAnnouncements(in *input) *announcements {
	anycast := parseAddresses(in.bgp.DNSAnycast)
	out := &announcements{state: bgpproto.State{Settings: desiredSettings(in, anycast)}}
	hasFamily := map[int]bool{} // The key is the length of an address.
	for router, address := range ownSessions(in.routers, in.witness) {
		if password, isAvailable := in.passwords[router.Name]; isAvailable {
			session := bgpproto.Session{Address: address, AS: router.AS, Password: password}
			out.state.Sessions = append(out.state.Sessions, session)
			hasFamily[address.BitLen()] = true
		}
	}
	isSelf := func(w Witness) bool { return w.Name == in.witness }
	out.state.RestartDelay = restartInterval * time.Duration(max(0, slices.IndexFunc(in.witnesses, isSelf)))
	if in.bgp.WithoutQuorum == routing.WithoutQuorumWithdraw {
		out.state.WithdrawAfter = in.quorumTimeout
	}
	if !in.condition.withdrawsServiceRoutes(in.bgp) {
		for route := range in.routes {
			if out.admitAddress(route.Address, in.witnesses) && hasFamily[route.Address.BitLen()] {
				out.addServiceRoute(route)
			}
		}
	}
	for _, address := range anycast {
		if out.admitAddress(address, in.witnesses) && hasFamily[address.BitLen()] {
			out.addAnycastRoute(address, in.condition.anycastRank(in.answering[address]))
		}
	}
	return out
}

func desiredSettings(in *input, anycast []netip.Addr) bgpproto.Settings {
	settings := bgpproto.Settings{
		LocalAS:  in.bgp.LocalAS,
		RouterID: deriveRouterID(in.witnessCluster, in.witness),
		HoldTime: in.bgp.EffectiveHoldTime(),
	}
	// With graceful restart, a router would send DNS queries to a dead witness for the restart time.
	if !slices.ContainsFunc(anycast, netip.Addr.Is4) {
		settings.RestartTimeIPv4 = in.bgp.EffectiveRestartTime()
	}
	if !slices.ContainsFunc(anycast, netip.Addr.Is6) {
		settings.RestartTimeIPv6 = in.bgp.EffectiveRestartTime()
	}
	return settings
}

// deriveRouterID returns the BGP identifier of a witness. It is not one of the witness's addresses,
// because a witness may have no IPv4 address, or several. It is in 10.0.0.0/8, because older routers
// require a unicast address.
func deriveRouterID(witnessCluster, witness string) netip.Addr {
	hash := sha256.Sum256([]byte(witnessCluster + "\x00" + witness))
	return netip.AddrFrom4([4]byte{10, hash[0], hash[1], hash[2]})
}

// withdrawsServiceRoutes reports whether the witness must not announce the service addresses.
//
// A witness that is only stale has lower generations than the others, so its routes cannot win. The
// state of a witness that is out of service may be wrong, and may have a higher generation.
func (c condition) withdrawsServiceRoutes(bgp *routing.BGPSpec) bool {
	return c.isOutOfService || c.hasLostQuorum && bgp.WithoutQuorum == routing.WithoutQuorumWithdraw
}

func (c condition) anycastRank(isAnswering bool) bgpproto.AnycastRank {
	switch {
	case c.isOutOfService || !isAnswering:
		return bgpproto.RankNotAnswering
	case c.hasStaleDNS:
		return bgpproto.RankNoQuorum
	}
	return bgpproto.RankCurrent
}

// admitAddress reports whether an address may be announced, and records a problem otherwise.
//
// A route to the address of a witness would divert its Raft traffic. The witnesses could lose their
// quorum, without which the configuration cannot be corrected. The validation cannot prevent this,
// because the addresses of the witnesses are not part of the configuration.
func (a *announcements) admitAddress(address netip.Addr, witnesses []Witness) bool {
	i := slices.IndexFunc(witnesses, func(w Witness) bool { return w.Address == address })
	if i >= 0 {
		a.problems = append(a.problems, fmt.Sprintf("%s is not announced. It is the address of witness %s, "+
			"and announcing it would make that witness unreachable. "+
			"Choose an address that has no other use.", address, witnesses[i].Name))
	}
	return i < 0
}

// listAnycastAddresses returns the anycast addresses that are announced.
func (a *announcements) listAnycastAddresses() (addresses []netip.Addr) {
	for _, route := range a.state.Routes {
		if route.Anycast {
			addresses = append(addresses, route.Address)
		}
	}
	return addresses
}

func (a *announcements) addServiceRoute(route routing.Route) {
	a.state.Routes = append(a.state.Routes, bgpproto.Route{
		Address:   route.Address,
		NextHop:   route.NextHop,
		MED:       route.MED(),
		LocalPref: route.LocalPref(),
	})
	shown := api.AnnouncedRoute{Address: route.Address.String(), Cluster: route.Cluster, MED: route.MED()}
	if route.NextHop.IsValid() {
		shown.NextHop = route.NextHop.String()
	}
	a.routes = append(a.routes, shown)
}

func (a *announcements) addAnycastRoute(address netip.Addr, rank bgpproto.AnycastRank) {
	route := bgpproto.AnycastRoute(address, rank)
	a.state.Routes = append(a.state.Routes, route)
	a.routes = append(a.routes, api.AnnouncedRoute{
		Address: address.String(),
		MED:     route.MED,
		Standby: rank != bgpproto.RankCurrent,
	})
}

// ownSessions iterates over the router addresses to which a witness connects.
func ownSessions(routers []routing.RouterSpec, witness string) iter.Seq2[*routing.RouterSpec, netip.Addr] {
	return func(yield func(*routing.RouterSpec, netip.Addr) bool) {
		for i := range routers {
			router := &routers[i]
			if len(router.Witnesses) > 0 && !slices.Contains(router.Witnesses, witness) {
				continue
			}
			for _, address := range parseAddresses(router.Addresses) {
				if !yield(router, address) {
					return
				}
			}
		}
	}
}

// parseAddresses parses IP addresses from a validated configuration.
func parseAddresses(texts []string) (addresses []netip.Addr) {
	for _, text := range texts {
		if address, err := netip.ParseAddr(text); err == nil {
			addresses = append(addresses, address.Unmap())
		}
	}
	return addresses
}
