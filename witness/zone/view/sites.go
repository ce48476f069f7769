package view

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/pool"
)

// assignSiteNetworks routes clients to nearby targets of a pool. A target without networks of its
// own gets the client networks of its site. It also gets those of the sites in the same
// jurisdiction that have no target. Targets that still have no networks serve all other clients.
func assignSiteNetworks(cfg *witness.Config, spec *pool.PoolSpec, targets []dnsfailover.PoolTarget) {
	// An element is nil if the target has no site, is fenced, or has its own networks.
	sites := make([]*host.Site, len(targets))
	for i, t := range targets {
		at := slices.IndexFunc(spec.Targets, func(s pool.TargetSpec) bool { return s.Name == t.Name })
		if h := cfg.Host(spec.Targets[at].Host); h != nil && !t.Fenced && len(t.Networks) == 0 {
			if at := slices.IndexFunc(cfg.Sites, func(s host.Site) bool { return s.Name == h.Site }); at >= 0 {
				sites[i] = &cfg.Sites[at]
			}
		}
	}
	for i := range cfg.Sites {
		clientSite := &cfg.Sites[i]
		servesClients := func(s *host.Site) bool { return s == clientSite }
		if !slices.ContainsFunc(sites, servesClients) {
			servesClients = func(s *host.Site) bool {
				return s != nil && s.Jurisdiction != "" && s.Jurisdiction == clientSite.Jurisdiction
			}
		}
		for j := range targets {
			if servesClients(sites[j]) {
				targets[j].Networks = append(targets[j].Networks, parsePrefixes(clientSite.Networks)...)
			}
		}
	}
}

// parsePrefixes parses CIDR prefixes and skips invalid ones.
func parsePrefixes(texts []string) (out []netip.Prefix) {
	for _, text := range texts {
		if p, err := netip.ParsePrefix(text); err == nil {
			out = append(out, p)
		}
	}
	return out
}
