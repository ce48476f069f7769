package cluster

import (
	"fmt"
	"iter"
	"slices"

	"github.com/quorate/quorate/witness/host"
)

// A host is in one cluster: a power-off for it would hit any other. Only leases share hosts, as the shards of one system do.
// Then a proof releases all that were held there, and a rule about the host asks each of them.

// maxShared bounds the clusters on one host: when it is lost, each looks at all others.
const maxShared = 500

// place enters a cluster in the tables of hosts and groups.
func (s *Registry) place(c *ClusterSpec) {
	for _, m := range c.Members {
		ref := host.Placement{Cluster: c.Name, Member: m.Name}
		if _, taken := s.Placements[m.Host]; taken {
			s.shared[m.Host] = append(s.shared[m.Host], ref)
		} else {
			s.Placements[m.Host] = ref
		}
	}
	if c.ColocationGroup != "" {
		s.groups[c.ColocationGroup] = append(s.groups[c.ColocationGroup], c.Name)
	}
}

// MembersOnHost returns each cluster that has a member on a host, as it is when its turn comes, and that member.
func (s *Registry) MembersOnHost(name string) iter.Seq2[*Cluster, string] {
	return func(yield func(*Cluster, string) bool) {
		if first, ok := s.Placements[name]; !ok || !yield(s.Cluster(first.Cluster), first.Member) {
			return
		}
		for _, ref := range s.shared[name] {
			if !yield(s.Cluster(ref.Cluster), ref.Member) {
				return
			}
		}
	}
}

// firstOn returns the first cluster on a host of which something is so, or nil.
func (s *Registry) firstOn(host string, is func(c *Cluster, member string) bool) *Cluster {
	for c, member := range s.MembersOnHost(host) {
		if is(c, member) {
			return c
		}
	}
	return nil
}

// ClusterCount returns the number of declared clusters.
func (s *Registry) ClusterCount() int { return s.clusters.Len() }

// ColocationGroup returns the clusters that belong together with one, itself among them.
func (s *Registry) ColocationGroup(c *Cluster) []*Cluster {
	all := []*Cluster{c}
	for _, name := range s.groups[c.Spec.ColocationGroup] {
		if other := s.Cluster(name); name != c.Name && other != nil {
			all = append(all, other)
		}
	}
	return all
}

// PendingPowerOff returns the pending power-off of a host, or nil.
func (s *Registry) PendingPowerOff(host string) *Action {
	for id := range s.pendingActions.All() {
		if a := s.Action(id); a.Host == host && a.Kind == ActionFenceOff {
			return a
		}
	}
	return nil
}

// validateSharing lets only leases share a host, and only those that agree on what may be done to it.
func validateSharing(v *host.Validator, list []ClusterSpec, kinds Kinds) {
	shares := func(c *ClusterSpec) bool { return kinds.Of(c).Traits().AgentSessions }
	on := map[string][]*ClusterSpec{}
	for i := range list {
		c := &list[i]
		for j, m := range c.Members {
			before := on[m.Host]
			if on[m.Host] = append(before, c); len(before) == 0 || !v.DefinedNames("host")[m.Host] {
				continue
			}
			at := fmt.Sprintf("clusters[%d].members[%d].host", i, j)
			switch o := before[len(before)-1]; {
			case o == c || !shares(o) || !shares(c):
				v.Add(at, "host %q already belongs to cluster %q. Fencing it for one cluster would also stop the other",
					m.Host, o.Name)
			case o.Tier != c.Tier || o.Approval != c.Approval || o.ApprovalTimeout != c.ApprovalTimeout || o.FenceLimit != c.FenceLimit || o.FenceWindow != c.FenceWindow || !slices.Equal(o.AcceptedEvidence, c.AcceptedEvidence):
				v.Add(at, "clusters %q and %q share host %q, so they need the same fencing policy. "+
					"Give them the same `tier`, `approval`, `approval_timeout`, `fence_limit`, `fence_window` and `accepted_evidence`", o.Name, c.Name, m.Host)
			case len(before) == maxShared:
				v.Add(at, "host %q belongs to more than %d lease clusters", m.Host, maxShared)
			}
		}
	}
}
