package view

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/pool"
)

// nearBy gives targets without networks of their own the clients of their sites, and those of other sites in the
// same jurisdiction that have no target. What is left is for everybody.
func nearBy(cfg *witness.Config, spec *pool.PoolSpec, targets []dnsfailover.PoolTarget) {
	sites := make([]*host.Site, len(targets)) // nil = the target is in no site, off, or has its own networks
	for i, t := range targets {
		at := slices.IndexFunc(spec.Targets, func(s pool.TargetSpec) bool { return s.Name == t.Name })
		if h := cfg.Host(spec.Targets[at].Host); h != nil && !t.Fenced && len(t.Networks) == 0 {
			if at := slices.IndexFunc(cfg.Sites, func(s host.Site) bool { return s.Name == h.Site }); at >= 0 {
				sites[i] = &cfg.Sites[at]
			}
		}
	}
	for i := range cfg.Sites {
		clients := &cfg.Sites[i]
		here := func(s *host.Site) bool { return s == clients }
		if !slices.ContainsFunc(sites, here) {
			here = func(s *host.Site) bool {
				return s != nil && s.Jurisdiction != "" && s.Jurisdiction == clients.Jurisdiction
			}
		}
		for j := range targets {
			if here(sites[j]) {
				targets[j].Networks = append(targets[j].Networks, prefixes(clients.Networks)...)
			}
		}
	}
}

func prefixes(texts []string) (out []netip.Prefix) {
	for _, text := range texts {
		if p, err := netip.ParsePrefix(text); err == nil {
			out = append(out, p)
		}
	}
	return out
}
