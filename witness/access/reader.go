package access

import "slices"

// ReadOnlyKeyPrefixes returns the key prefixes that a caller may read and watch with the role
// etcd-reader. As in [Directory.WritableKeyPrefixes], a cluster that is not configured has Patroni's default
// prefix.
func (s *Directory) ReadOnlyKeyPrefixes(who Caller) (prefixes []string) {
	grants, narrow, _ := s.grants(who)
	for _, g := range slices.Concat(grants, narrow) {
		if g.Role != RoleEtcdReader {
			continue
		}
		prefix, configured := s.Scopes.ClusterKeyPrefix(g.Cluster)
		allowed := s.Authorize(who, PermissionReadKeys, Target{Cluster: g.Cluster}).Allowed
		if !configured { // Authorize matches no scope to an unknown cluster.
			reads := func(list []Grant) bool { return slices.Contains(list, g) || opens(list, g.Cluster) }
			allowed = allowed || reads(grants) && (len(narrow) == 0 || reads(narrow))
		}
		if allowed && prefix != "" {
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes
}
