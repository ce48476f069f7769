package cluster

import (
	"iter"

	"github.com/quorate/quorate/witness/entry"
)

// AffectedClusters returns every cluster that is affected by an action on a host or, if host is
// empty, by a change of the named cluster's primary. A power action affects each cluster with a
// member on the host. A change of primary affects the cluster's whole group, because a group moves
// together.
//
// This is the only place that computes the effect of a request. Permissions, freezes and rules must
// be applied to all of these clusters, or a role for one cluster could take down another one.
func (s *Registry) AffectedClusters(name, host string) iter.Seq[*Cluster] {
	return func(yield func(*Cluster) bool) {
		if host != "" { // The leases of a group have the same hosts, so this includes their groups.
			for c := range s.MembersOnHost(host) {
				if !yield(c) {
					return
				}
			}
			return
		}
		if s.Cluster(name) == nil {
			return
		}
		for _, c := range s.ColocationGroup(s.Cluster(name)) {
			if !yield(c) {
				return
			}
		}
	}
}

// AffectedClusterNames returns the names of the clusters that [Registry.AffectedClusters] returns.
// Access control checks permissions against these clusters, and recovery plans and drills use them
// to find what an action would disturb.
func (s *Registry) AffectedClusterNames(name, host string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for c := range s.AffectedClusters(name, host) {
			if !yield(c.Name) {
				return
			}
		}
	}
}

// RequiredPermissions returns the permissions that the author of a request must have. The first is
// the permission for this kind of request. An override can add a permission, but never replaces
// one. To override a configured rule, the author needs the first permission for the clusters of
// that rule too.
func (s *Registry) RequiredPermissions(request *Request) []entry.RequiredPermission {
	needs := request.basePermissions()
	for _, name := range s.Policy.RuleClusters(request.Override) {
		needs = append(needs, entry.RequiredPermission{Permission: needs[0].Permission, Cluster: name})
	}
	return needs
}

// basePermissions returns the permissions that the kind of the request requires, without those for
// overriding configured rules. The result is never empty.
func (r *Request) basePermissions() []entry.RequiredPermission {
	switch r.Kind {
	case RequestSwitchover:
		needs := []entry.RequiredPermission{{Permission: entry.PermissionSwitchover, Cluster: r.Cluster}}
		// Overriding RuleBehind allows the promotion of a member that may lack data. Accepting that
		// loss is as serious as confirming a power-off.
		if r.Overrides(RuleBehind) {
			needs = append(needs, entry.RequiredPermission{Permission: entry.PermissionConfirmOff, Cluster: r.Cluster})
		}
		return needs
	case RequestConfirmOff:
		return []entry.RequiredPermission{{Permission: entry.PermissionConfirmOff, Host: r.Host}}
	}
	return []entry.RequiredPermission{{Permission: entry.PermissionFence, Host: r.Host, Requester: r.Requester}}
}
