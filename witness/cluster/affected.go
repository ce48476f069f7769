package cluster

import (
	"iter"

	"github.com/quorate/quorate/witness/entry"
)

// Affected returns every cluster that is affected by an action on a host or, if host is empty, by a
// change of the named cluster's primary. A power action affects each cluster with a member on the
// host. A change of primary affects the cluster's whole group, because a group moves together.
//
// This is the only place that computes the effect of a request. Permissions, freezes and rules must
// be applied to all of these clusters, or a role for one cluster could take down another one.
func (s *Registry) Affected(name, host string) iter.Seq[*Cluster] {
	return func(yield func(*Cluster) bool) {
		if host != "" { // The leases of a group have the same hosts, so this includes their groups.
			for c := range s.On(host) {
				if !yield(c) {
					return
				}
			}
			return
		}
		if s.Cluster(name) == nil {
			return
		}
		for _, c := range s.Group(s.Cluster(name)) {
			if !yield(c) {
				return
			}
		}
	}
}

// AffectedNames returns the names of the clusters that [Registry.Affected] returns.
func (s *Registry) AffectedNames(name, host string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for c := range s.Affected(name, host) {
			if !yield(c.Name) {
				return
			}
		}
	}
}

// RequestNeeds returns the permissions that the author of a request must have. The first is the
// permission for this kind of request. An override can add a permission, but never replaces one.
func (s *Registry) RequestNeeds(r *Request) []entry.Need {
	needs := r.ownNeeds()
	for _, name := range s.Policy.RuleClusters(r.Override) {
		needs = append(needs, entry.Need{Permission: needs[0].Permission, Cluster: name})
	}
	return needs
}

func (r *Request) ownNeeds() []entry.Need {
	switch r.Kind {
	case RequestSwitchover:
		needs := []entry.Need{{Permission: entry.PermissionSwitchover, Cluster: r.Cluster}}
		if r.Overrides(BehindRule) { // Accepting data loss is as serious as confirming a power-off.
			needs = append(needs, entry.Need{Permission: entry.PermissionConfirmOff, Cluster: r.Cluster})
		}
		return needs
	case RequestConfirmOff:
		return []entry.Need{{Permission: entry.PermissionConfirmOff, Host: r.Host}}
	}
	return []entry.Need{{Permission: entry.PermissionFence, Host: r.Host, Requester: r.Requester}}
}
