package view

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/pool"
)

// poolView returns the DNS view of a pool, with the targets that the witnesses have chosen.
// fencedAddrs are the addresses of the hosts that are confirmed off.
func poolView(s *witness.State, p *pool.Pool, fencedAddrs []netip.Addr) dnsfailover.PoolView {
	view := configuredPoolView(s.Config, p.Spec, func(host string) bool { return s.Host(host).Fenced })
	// A target whose addresses are all fenced counts as fenced, because its other records may name
	// that host.
	for i := range view.AllTargets {
		t := &view.AllTargets[i]
		isUnfenced := func(a netip.Addr) bool { return !slices.Contains(fencedAddrs, a.Unmap()) }
		t.Fenced = t.Fenced || len(t.Addrs) > 0 && !slices.ContainsFunc(t.Addrs, isUnfenced)
	}
	pick := func(names []string) (out []dnsfailover.PoolTarget) {
		for _, t := range view.AllTargets {
			if slices.Contains(names, t.Name) {
				out = append(out, t)
			}
		}
		return out
	}
	view.Index = p.Index
	view.Targets = pick(p.Chosen)
	view.LastTargets = pick(p.LastChosen)
	if p.Spec.RoutingPolicy == pool.RoutingNetwork {
		assignSiteNetworks(s.Config, p.Spec, view.Targets)
	}
	if p.LowTTL {
		view.Policy.TTL = degradedTTL(&p.Spec.DNSPolicy, s.Config, p.Spec.Zone)
	}
	return view
}

// configuredPoolView returns the DNS view of a pool with all configured targets and no chosen ones.
// A target without addresses uses those of its host. The function fenced reports whether a host is
// confirmed off.
func configuredPoolView(cfg *witness.Config, spec *pool.PoolSpec, fenced func(host string) bool) dnsfailover.PoolView {
	view := dnsfailover.PoolView{
		Name:   spec.Name,
		Zone:   spec.Zone,
		Record: cmp.Or(spec.Record, spec.Name),
		Policy: convertPolicy(&spec.DNSPolicy),
	}
	switch spec.RoutingPolicy {
	case pool.RoutingWeighted:
		view.RoutingPolicy = dnsfailover.RoutingWeighted
	case pool.RoutingNetwork:
		view.RoutingPolicy = dnsfailover.RoutingNetwork
	}
	for i := range spec.Targets {
		t := &spec.Targets[i]
		isFenced := t.Host != "" && fenced(t.Host)
		out := dnsfailover.PoolTarget{Name: t.Name, Weight: uint32(t.Weight), Records: t.DNSRecords, Fenced: isFenced}
		addresses := t.Addresses
		if h := cfg.Host(t.Host); h != nil && len(addresses) == 0 {
			addresses = h.Addresses
		}
		out.Addrs = parseAddrs(addresses)
		out.Networks = parsePrefixes(t.Networks)
		view.AllTargets = append(view.AllTargets, out)
	}
	return view
}

// parseAddrs parses IP addresses and skips invalid ones.
func parseAddrs(texts []string) (out []netip.Addr) {
	for _, text := range texts {
		if addr, err := netip.ParseAddr(text); err == nil {
			out = append(out, addr)
		}
	}
	return out
}

// convertPolicy converts a configured DNS policy for the DNS server, with the usual TTL instead of
// the degraded one.
func convertPolicy(p *host.DNSPolicy) dnsfailover.RolePolicy {
	return dnsfailover.RolePolicy{
		TTL: p.TTL, WhenEmpty: dnsfailover.Policy(p.WhenEmpty), WhenStale: dnsfailover.Policy(p.WhenStale),
		MaxStale: time.Duration(p.MaxStale), Fallback: parseAddrs(p.Fixed),
	}
}

// degradedTTL returns the TTL in seconds for a name whose answer may change soon. It is short
// unless the policy sets another value.
func degradedTTL(p *host.DNSPolicy, cfg *witness.Config, zone string) uint32 {
	var ofZone uint32
	if z := FindZone(cfg, zone); z != nil {
		ofZone = z.TTL
	}
	_, low := p.TTLs(ofZone)
	return low
}

// rolePolicy returns the DNS policy for the names of one role (primary or replica) of a cluster.
// Settings that the role's own policy omits come from defaultWhenEmpty and from the cluster. The
// short (degraded) TTL applies while an operator or a recovery plan has announced a change of
// primary. If the role's policy sets a TTL, it also applies while the cluster is degraded, for
// example during a failover.
func rolePolicy(
	s *witness.State, c *cluster.Cluster, own *host.DNSPolicy, defaultWhenEmpty string,
) dnsfailover.RolePolicy {
	p := convertPolicy(own)
	if p.WhenEmpty == "" {
		p.WhenEmpty = dnsfailover.Policy(defaultWhenEmpty)
	}
	if p.MaxStale == 0 {
		p.MaxStale = time.Duration(c.Spec.MaxStale)
	}
	hasOwnTTL := own.TTL+own.DegradedTTL > 0
	if c.PreparedChange != nil || hasOwnTTL && c.IsDegraded() {
		p.TTL = degradedTTL(own, s.Config, c.Spec.Zone)
	}
	return p
}
