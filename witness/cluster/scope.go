package cluster

import (
	"slices"

	"github.com/quorate/quorate/internal/textutil"
)

// What the room of access asks, to know whether something lies within the scope of a role.

// TierAndSite returns the tier of a cluster, and the site that all its hosts are at, or "".
func (s *Registry) TierAndSite(name string) (tier, site string, declared bool) {
	c := s.Config.Cluster(name)
	if c == nil {
		return "", "", false
	}
	return c.Tier, s.onlySite(c), true
}

// ClusterKeyPrefix returns below which prefix the keys of a cluster lie; "" if it has none. One that is not declared has those that
// Patroni has by default for that name, unless a declared one has keys there.
func (s *Registry) ClusterKeyPrefix(name string) (prefix string, declared bool) {
	if c := s.Config.Cluster(name); c != nil {
		return s.Kinds.Prefix(c), true
	}
	own := (&ClusterSpec{Name: name}).Prefix()
	return textutil.Either(s.declaredBelow(own), "", own), false
}

// ActiveClusterNames returns the declared clusters by name, and after them the undeclared ones whose keys PrefixOf finds.
func (s *Registry) ActiveClusterNames() []string {
	var open []string
	for name := range s.clusters.All() {
		open = append(open, name)
	}
	for _, u := range s.UnconfiguredClusters() {
		if spec := (&ClusterSpec{Name: u.Scope}); u.keeps(spec.Prefix()) && !slices.Contains(open, u.Scope) {
			open = append(open, u.Scope)
		}
	}
	return open
}

// onlySite returns the site that all hosts of a cluster are at, or "".
func (s *Registry) onlySite(c *ClusterSpec) string {
	site := ""
	for i, m := range c.Members {
		h := s.HostSpec(m.Host)
		if h == nil || i > 0 && h.Site != site {
			return ""
		}
		site = h.Site
	}
	return site
}
