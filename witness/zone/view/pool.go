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

// poolView shows the targets that the witnesses agreed on. off are the addresses of hosts that are off.
func poolView(s *witness.State, p *pool.Pool, off []netip.Addr) dnsfailover.PoolView {
	view := poolSpec(s.Config, p.Spec, func(host string) bool { return s.Host(host).Fenced })
	for i := range view.AllTargets { // its data may name that host
		t := &view.AllTargets[i]
		on := func(a netip.Addr) bool { return !slices.Contains(off, a.Unmap()) }
		t.Fenced = t.Fenced || len(t.Addrs) > 0 && !slices.ContainsFunc(t.Addrs, on)
	}
	pick := func(names []string) (out []dnsfailover.PoolTarget) {
		for _, t := range view.AllTargets {
			if slices.Contains(names, t.Name) {
				out = append(out, t)
			}
		}
		return out
	}
	view.Index, view.Targets, view.LastTargets = p.Index, pick(p.Chosen), pick(p.LastChosen)
	if p.Spec.RoutingPolicy == pool.RoutingNetwork {
		nearBy(s.Config, p.Spec, view.Targets)
	}
	if p.LowTTL {
		view.Policy.TTL = lowTTL(&p.Spec.DNSPolicy, s.Config, p.Spec.Zone)
	}
	return view
}

// poolSpec is a pool as it is declared.
func poolSpec(cfg *witness.Config, spec *pool.PoolSpec, fenced func(host string) bool) dnsfailover.PoolView {
	view := dnsfailover.PoolView{Name: spec.Name, Zone: spec.Zone, Record: cmp.Or(spec.Record, spec.Name), Policy: policy(&spec.DNSPolicy)}
	switch spec.RoutingPolicy {
	case pool.RoutingWeighted:
		view.RoutingPolicy = dnsfailover.RoutingWeighted
	case pool.RoutingNetwork:
		view.RoutingPolicy = dnsfailover.RoutingNetwork
	}
	for i := range spec.Targets {
		t := &spec.Targets[i]
		out := dnsfailover.PoolTarget{Name: t.Name, Weight: uint32(t.Weight), Records: t.DNSRecords, Fenced: t.Host != "" && fenced(t.Host)}
		addresses := t.Addresses
		if h := cfg.Host(t.Host); h != nil && len(addresses) == 0 {
			addresses = h.Addresses
		}
		out.Addrs = addrs(addresses)
		out.Networks = prefixes(t.Networks)
		view.AllTargets = append(view.AllTargets, out)
	}
	return view
}

func addrs(texts []string) (out []netip.Addr) {
	for _, text := range texts {
		if addr, err := netip.ParseAddr(text); err == nil {
			out = append(out, addr)
		}
	}
	return out
}

// policy is what a declared policy says for good days.
func policy(p *host.DNSPolicy) dnsfailover.RolePolicy {
	return dnsfailover.RolePolicy{
		TTL: p.TTL, WhenEmpty: dnsfailover.Policy(p.WhenEmpty), WhenStale: dnsfailover.Policy(p.WhenStale),
		MaxStale: time.Duration(p.MaxStale), Fallback: addrs(p.Fixed),
	}
}

// lowTTL is the TTL for bad days: short, unless the policy says something else.
func lowTTL(p *host.DNSPolicy, cfg *witness.Config, zone string) uint32 {
	var ofZone uint32
	if z := FindZone(cfg, zone); z != nil {
		ofZone = z.TTL
	}
	_, low := p.TTLs(ofZone)
	return low
}

// rolePolicy is the policy of the names of a role: its own, or else that of the cluster.
func rolePolicy(s *witness.State, c *cluster.Cluster, own *host.DNSPolicy, empty string) dnsfailover.RolePolicy {
	p := policy(own)
	p.WhenEmpty = cmp.Or(p.WhenEmpty, dnsfailover.Policy(empty))
	p.MaxStale = cmp.Or(p.MaxStale, time.Duration(c.Spec.MaxStale))
	if c.PreparedChange != nil || own.TTL+own.DegradedTTL > 0 && c.IsDegraded() {
		p.TTL = lowTTL(own, s.Config, c.Spec.Zone)
	}
	return p
}
