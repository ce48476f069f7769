package access

import "slices"

// ReadOnlyKeyPrefixes returns the key prefixes that a caller may read and watch with the role
// etcd-reader. A cluster that is not configured has Patroni's default prefix. If the caller's token
// is restricted to some grants (tokenGrants), both the principal and the token must allow the
// access.
func (s *Directory) ReadOnlyKeyPrefixes(caller Caller) (prefixes []string) {
	grants, tokenGrants, _ := s.lookupGrants(caller)
	for _, g := range slices.Concat(grants, tokenGrants) {
		if g.Role != RoleEtcdReader {
			continue
		}
		prefix, configured := s.Scopes.ClusterKeyPrefix(g.Cluster)
		allowed := s.Authorize(caller, PermissionReadKeys, Target{Cluster: g.Cluster}).Allowed
		if !configured {
			// Authorize matches no scope to an unknown cluster, so compare the grants directly.
			allowsReading := func(list []Grant) bool {
				return slices.Contains(list, g) || hasClusterRole(list, g.Cluster)
			}
			tokenAllows := len(tokenGrants) == 0 || allowsReading(tokenGrants)
			allowed = allowed || (allowsReading(grants) && tokenAllows)
		}
		if allowed && prefix != "" {
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes
}
