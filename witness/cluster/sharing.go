package cluster

import (
	"fmt"
	"iter"
	"slices"

	"github.com/quorate/quorate/witness/host"
)

// A host normally belongs to one cluster, because fencing it would also stop any other. Only lease
// clusters may share hosts, as the shards of one system do. A confirmed power-off then releases
// every primary on the host, and a rule about the host is evaluated for each of its clusters.

// maxClustersPerHost limits the clusters that share a host. When the host fails, the evaluation of
// each cluster examines all the others.
const maxClustersPerHost = 500

// indexPlacements adds a cluster to the lookup tables for hosts and colocation groups.
func (s *Registry) indexPlacements(spec *ClusterSpec) {
	for _, m := range spec.Members {
		placement := host.Placement{Cluster: spec.Name, Member: m.Name}
		if _, taken := s.Placements[m.Host]; taken {
			s.extraPlacements[m.Host] = append(s.extraPlacements[m.Host], placement)
		} else {
			s.Placements[m.Host] = placement
		}
	}
	if spec.ColocationGroup != "" {
		s.groups[spec.ColocationGroup] = append(s.groups[spec.ColocationGroup], spec.Name)
	}
}

// MembersOnHost yields each cluster that has a member on the named host, and the name of that
// member. Each cluster is read when it is yielded, so the caller sees changes that it made earlier
// in the loop.
func (s *Registry) MembersOnHost(name string) iter.Seq2[*Cluster, string] {
	return func(yield func(*Cluster, string) bool) {
		if first, ok := s.Placements[name]; !ok || !yield(s.Cluster(first.Cluster), first.Member) {
			return
		}
		for _, placement := range s.extraPlacements[name] {
			if !yield(s.Cluster(placement.Cluster), placement.Member) {
				return
			}
		}
	}
}

// findClusterOnHost returns the first cluster with a member on the host for which matches returns
// true, or nil.
func (s *Registry) findClusterOnHost(host string, matches func(c *Cluster, member string) bool) *Cluster {
	for c, member := range s.MembersOnHost(host) {
		if matches(c, member) {
			return c
		}
	}
	return nil
}

// ClusterCount returns the number of configured clusters.
func (s *Registry) ClusterCount() int { return s.clusters.Len() }

// ColocationGroup returns the given cluster, followed by the other clusters of its colocation
// group. The primaries of a group always run on the same host.
func (s *Registry) ColocationGroup(c *Cluster) []*Cluster {
	all := []*Cluster{c}
	for _, name := range s.groups[c.Spec.ColocationGroup] {
		if other := s.Cluster(name); name != c.Name && other != nil {
			all = append(all, other)
		}
	}
	return all
}

// PendingPowerOff returns the pending power-off of a host, or nil. Callers use it, for example, to
// avoid a second power-off, and to refuse a promotion or a fencing token for a member that is about
// to lose power.
func (s *Registry) PendingPowerOff(host string) *Action {
	for _, a := range s.PendingActionsOn(host) {
		if a.Kind == ActionFenceOff {
			return a
		}
	}
	return nil
}

// validateSharing reports each host that is shared by clusters that must not share it. Only lease
// clusters with the same fencing policy may share a host.
func validateSharing(v *host.Validator, list []ClusterSpec, kinds Kinds) {
	// Only lease clusters have agent sessions.
	mayShare := func(c *ClusterSpec) bool { return kinds.Of(c).Traits().AgentSessions }
	clustersByHost := map[string][]*ClusterSpec{}
	for i := range list {
		c := &list[i]
		for j, m := range c.Members {
			before := clustersByHost[m.Host]
			clustersByHost[m.Host] = append(before, c)
			if len(before) == 0 || !v.DefinedNames("host")[m.Host] {
				continue
			}
			at := fmt.Sprintf("clusters[%d].members[%d].host", i, j)
			switch other := before[len(before)-1]; {
			case other == c || !mayShare(other) || !mayShare(c):
				v.Add(at, "host %q already belongs to cluster %q. Use a separate host, because fencing a shared host "+
					"would affect both clusters",
					m.Host, other.Name)
			case !haveSameFencingPolicy(other, c):
				v.Add(at, "clusters %q and %q share host %q. They therefore need the same fencing policy. "+
					"Give them the same `tier`, `approval`, `approval_timeout`, `fence_limit`, "+
					"`fence_window` and `accepted_evidence`",
					other.Name, c.Name, m.Host)
			case len(before) == maxClustersPerHost:
				v.Add(at, "host %q belongs to too many clusters. The limit is %d", m.Host, maxClustersPerHost)
			}
		}
	}
}

// haveSameFencingPolicy reports whether two clusters agree on all settings that govern the
// power-off of a host.
func haveSameFencingPolicy(a, b *ClusterSpec) bool {
	sameApproval := a.Tier == b.Tier && a.Approval == b.Approval && a.ApprovalTimeout == b.ApprovalTimeout
	sameRateLimit := a.FenceLimit == b.FenceLimit && a.FenceWindow == b.FenceWindow
	return sameApproval && sameRateLimit && slices.Equal(a.AcceptedEvidence, b.AcceptedEvidence)
}
