package cluster

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// roleProvider returns the implementation that determines to which members clients are directed. A
// kind without keys uses that of [LeaseBase], which knows a primary but no replicas.
func (c *Cluster) roleProvider() Roles {
	if k, ok := c.kind.(KeyedKind); ok {
		return k
	}
	return LeaseBase{}
}

// IsServing reports whether a member is the primary, or is in the corosync partition that has the
// vote while that vote is not being withdrawn.
func (s *Registry) IsServing(c *Cluster, member string) bool {
	return !c.IsVoteMoving() && c.kind.MemberStatus(s, c, member).IsPrimary
}

// IsDegraded reports whether a cluster lacks its primary or a member, or is changing its primary.
// Its DNS names then have their short TTL.
//
// This is not the status of [View.Health], which depends on the current time and on the live
// witnesses. Those differ between witnesses, while DNS answers are signed and compared, and must
// therefore follow from the replicated state alone.
func (c *Cluster) IsDegraded() bool { return c.CurrentTransition() != nil || c.kind.Status(c).Degraded }

// CurrentPrimary returns the member that clients should treat as the cluster's primary, or "".
func (s *Registry) CurrentPrimary(c *Cluster) string {
	return c.roleProvider().CurrentPrimary(s, c)
}

// IsStandbyCluster reports whether the whole cluster replicates from another one, so that none of
// its members accepts writes.
func (s *Registry) IsStandbyCluster(c *Cluster) bool {
	return c.roleProvider().IsStandbyCluster(s, c)
}

// WritablePrimary returns the member that accepts writes, or "". That is the current primary,
// except in a standby cluster.
func (s *Registry) WritablePrimary(c *Cluster) string {
	if s.IsStandbyCluster(c) {
		return ""
	}
	return s.CurrentPrimary(c)
}

// ReplicaFilter returns a function that reports whether load balancers should treat a member as a
// replica.
func (s *Registry) ReplicaFilter(c *Cluster) func(member string) bool {
	return s.HealthCheckFilter(c, "replica")
}

// HealthCheckFilter returns a function that reports whether Patroni on a member would answer a load
// balancer's health check, such as "replica" or "read-only", with status 200. A member on a fenced
// host never passes.
func (s *Registry) HealthCheckFilter(c *Cluster, check string) func(member string) bool {
	return c.roleProvider().HealthCheckFilter(s, c, check)
}

// CheckEligible returns an error if a member could not be promoted after a failure of the primary.
// The error tells an operator why not, and refers to the member as "it".
func (s *Registry) CheckEligible(c *Cluster, m *Member) error {
	return c.roleProvider().CheckEligible(s, c, m)
}

// PrimaryAddresses returns the addresses of the cluster's live primary, and the fallback addresses
// that its DNS policy selects while there is none. For corosync, the first result covers all nodes
// that have the vote.
func (s *Registry) PrimaryAddresses(name string) (current, fallback []string) {
	c := s.Cluster(name)
	if c == nil {
		return nil, nil
	}
	if !c.Traits().SinglePrimary {
		for _, m := range c.Spec.Members {
			if s.IsServing(c, m.Name) {
				current = append(current, s.HostAddresses(m.Host)...)
			}
		}
	} else if c.PendingFence == nil {
		current = s.HostAddresses(c.PrimaryHost)
	}
	// The policy last-good keeps the address of the failed or previous primary, and fixed uses
	// configured addresses.
	switch cmp.Or(c.Spec.PrimaryDNSPolicy.WhenEmpty, c.Spec.DNSWhenNoPrimary) {
	case "last-good":
		fallback = s.HostAddresses(hostOf(c.Spec, cmp.Or(c.Primary, c.LastPrimary)))
	case "fixed":
		fallback = c.Spec.PrimaryDNSPolicy.Fixed
	}
	return current, fallback
}

// haveSameDNSAnswers reports whether two versions of a cluster give the same DNS answers. It may
// return false for equal answers, which only causes an unnecessary rebuild. It must never return
// true for different answers.
func haveSameDNSAnswers(x, y *Cluster) bool {
	if x.Primary != y.Primary || x.LastPrimary != y.LastPrimary || x.Epoch != y.Epoch {
		return false
	}
	sameFenceState := (x.PendingFence == nil) == (y.PendingFence == nil)
	if !sameFenceState || len(x.Members) != len(y.Members) || x.IsVoteMoving() != y.IsVoteMoving() {
		return false
	}
	for i := range x.Members {
		m, n := &x.Members[i], &y.Members[i]
		sameEndpoint := m.Name == n.Name && m.ConnURL == n.ConnURL
		sameState := m.Healthy() == n.Healthy() && m.Role == n.Role
		if !sameEndpoint || !sameState {
			return false
		}
	}
	return true
}

// DNSCheckpoint is the part of a state that [Registry.DNSChangesSince] needs. Keeping it does not
// keep old keys and clusters in memory.
type DNSCheckpoint struct {
	// config also differs after a snapshot was loaded. That is needed, because snapshots lack
	// dnsChangedAt.
	config                    Config
	featureLevel, incarnation int
	dnsChangedAt              kv.Map[string, uint64]
	hosts                     kv.Map[string, *host.HostState]
}

// DNSCheckpoint returns the checkpoint of the current state.
func (s *Registry) DNSCheckpoint() DNSCheckpoint {
	return DNSCheckpoint{s.Config, s.FeatureLevel, s.Incarnation, s.dnsChangedAt, s.HostStates()}
}

// DNSChangesSince returns the clusters whose DNS answers may have changed since a checkpoint of the
// same Raft log, and the hosts that were fenced or unfenced since then. It sets all instead if any
// answer may have changed. It leaves out the clusters that have only renewed their keys, which each
// of them does every few seconds.
func (s *Registry) DNSChangesSince(since DNSCheckpoint) (clusters []string, hosts []*host.Host, all bool) {
	if since.config != s.Config || since.featureLevel != s.FeatureLevel || since.incarnation != s.Incarnation {
		return nil, nil, true
	}
	clusters = slices.Collect(kv.Diff(since.dnsChangedAt, s.dnsChangedAt))
	for name := range kv.Diff(since.hosts, s.HostStates()) {
		if was, _ := since.hosts.Get(name); (was != nil && was.Fenced) == s.Host(name).Fenced {
			continue
		}
		if h := s.HostSpec(name); h != nil {
			hosts = append(hosts, h)
		}
		for c := range s.MembersOnHost(name) {
			clusters = append(clusters, c.Name)
		}
	}
	return clusters, hosts, false
}

// MarkDNSChanged records that the current entry changes the DNS answers for a cluster. Without
// this, the DNS server would keep serving its cached answers.
func (tx Tx) MarkDNSChanged(cluster string) {
	tx.State.DNSIndex = tx.Entry.Index
	// An entry that changes the configuration counts as a change of all clusters anyway.
	if tx.State.ConfigVersion != tx.Entry.Index {
		tx.State.dnsChangedAt = tx.State.dnsChangedAt.Set(cluster, tx.Entry.Index)
	}
}
