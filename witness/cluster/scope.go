package cluster

import (
	"slices"
)

// Package access uses the methods in this file to determine whether a cluster or a key is within
// the scope of a role.

// TierAndSite returns the tier of a cluster, the site of its hosts, and whether the cluster is
// configured. The site is "" unless all hosts are at the same one. Access control uses them to
// decide whether a grant for a tier or a site covers the cluster.
func (s *Registry) TierAndSite(name string) (tier, site string, configured bool) {
	c := s.Config.Cluster(name)
	if c == nil {
		return "", "", false
	}
	return c.Tier, s.onlySite(c), true
}

// ClusterKeyPrefix returns the prefix of a cluster's etcd keys, or "" if it has none, and whether
// the cluster is configured. A cluster that is not configured gets Patroni's default prefix for its
// name, unless a configured cluster has keys there. Access control uses it to turn a grant for a
// cluster into the keys that a client may read or write.
func (s *Registry) ClusterKeyPrefix(name string) (prefix string, configured bool) {
	if c := s.Config.Cluster(name); c != nil {
		return s.Kinds.Prefix(c), true
	}
	defaultPrefix := (&ClusterSpec{Name: name}).Prefix()
	if s.hasClusterBelow(defaultPrefix) {
		return "", false
	}
	return defaultPrefix, false
}

// ActiveClusterNames returns the names of the configured clusters in sorted order, followed by the
// scopes of the unconfigured Patroni clusters that use the default prefix for their scope. These
// clusters are exempted when access control is turned on, so that their running members are not
// locked out.
func (s *Registry) ActiveClusterNames() []string {
	var names []string
	for name := range s.clusters.All() {
		names = append(names, name)
	}
	for _, u := range s.UnconfiguredClusters() {
		if spec := (&ClusterSpec{Name: u.Scope}); u.usesPrefix(spec.Prefix()) && !slices.Contains(names, u.Scope) {
			names = append(names, u.Scope)
		}
	}
	return names
}

// onlySite returns the site of a cluster's hosts if all are at the same one, and otherwise "".
func (s *Registry) onlySite(spec *ClusterSpec) string {
	site := ""
	for i, m := range spec.Members {
		h := s.HostSpec(m.Host)
		if h == nil || i > 0 && h.Site != site {
			return ""
		}
		site = h.Site
	}
	return site
}
