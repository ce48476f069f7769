package cluster

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// roles returns who says which member is named for what. Without keys a cluster has a holder and no replicas.
func (c *Cluster) roles() Roles {
	if k, ok := c.kind.(KeyedKind); ok {
		return k
	}
	return LeaseBase{}
}

// IsServing says whether a member is among those who hold a cluster, and that is not being changed.
func (s *Registry) IsServing(c *Cluster, member string) bool {
	return !c.IsVoteMoving() && c.kind.MemberStatus(s, c, member).IsPrimary
}

// IsDegraded says whether something about a cluster is not as it should be, or is changing:
// its names have the TTL for bad days then. It is no word of [View.Health]: that needs the
// present time and who is alive, which differ between witnesses, and DNS answers, signed
// and compared, must follow from the state alone.
func (c *Cluster) IsDegraded() bool { return c.CurrentTransition() != nil || c.kind.Status(c).Degraded }

// CurrentPrimary returns the member that leads a cluster for its clients, or "".
func (s *Registry) CurrentPrimary(c *Cluster) string {
	return c.roles().CurrentPrimary(s, c)
}

// IsStandbyCluster says whether a whole cluster follows another one: then nobody in it takes writes.
func (s *Registry) IsStandbyCluster(c *Cluster) bool {
	return c.roles().IsStandbyCluster(s, c)
}

// WritablePrimary returns the member that takes writes, or "": the one that leads, but not that of
// a standby cluster.
func (s *Registry) WritablePrimary(c *Cluster) string {
	if s.IsStandbyCluster(c) {
		return ""
	}
	return s.CurrentPrimary(c)
}

// ReplicaFilter says of each member whether it is a replica for load balancers.
func (s *Registry) ReplicaFilter(c *Cluster) func(member string) bool {
	return s.HealthCheckFilter(c, "replica")
}

// HealthCheckFilter says whether Patroni itself would answer a health check of load balancers, such
// as "replica" or "read-only", with 200 on a member. One whose host is fenced has no answer.
func (s *Registry) HealthCheckFilter(c *Cluster, check string) func(member string) bool {
	return c.roles().HealthCheckFilter(s, c, check)
}

// IneligibleReason says why a member cannot become holder when the present one is lost, or "".
func (s *Registry) IneligibleReason(c *Cluster, m *Member) string {
	return c.roles().IneligibleReason(s, c, m)
}

// PrimaryAddresses returns the addresses of whoever holds a cluster, and those of its policy for when nobody does.
func (s *Registry) PrimaryAddresses(name string) (now, otherwise []string) {
	c := s.Cluster(name)
	if c == nil {
		return nil, nil
	}
	if !c.Traits().SinglePrimary {
		for _, m := range c.Spec.Members {
			if s.IsServing(c, m.Name) {
				now = append(now, s.HostAddresses(m.Host)...)
			}
		}
	} else if c.PendingFence == nil {
		now = s.HostAddresses(c.PrimaryHost)
	}
	switch cmp.Or(c.Spec.PrimaryDNSPolicy.WhenEmpty, c.Spec.DNSWhenNoPrimary) {
	case "last-good":
		otherwise = s.HostAddresses(hostOf(c.Spec, cmp.Or(c.Primary, c.LastPrimary)))
	case "fixed":
		otherwise = c.Spec.PrimaryDNSPolicy.Fixed
	}
	return now, otherwise
}

// sameAnswers says whether two versions of a cluster give the same DNS answers.
// It may say no when they are the same, which costs a new view; never yes when they differ.
func sameAnswers(x, y *Cluster) bool {
	if x.Primary != y.Primary || x.LastPrimary != y.LastPrimary || (x.PendingFence == nil) != (y.PendingFence == nil) || x.Epoch != y.Epoch ||
		len(x.Members) != len(y.Members) || x.IsVoteMoving() != y.IsVoteMoving() {
		return false
	}
	for i := range x.Members {
		m, n := &x.Members[i], &y.Members[i]
		if m.Name != n.Name || m.Healthy() != n.Healthy() || m.Role != n.Role || m.ConnURL != n.ConnURL {
			return false
		}
	}
	return true
}

// DNSCheckpoint is as much of a state as DNSChangesSince needs: who keeps it does not keep old keys and clusters in memory.
type DNSCheckpoint struct {
	config      Config // another one after a snapshot was read, which has no answered
	level, life int
	answered    kv.Map[string, uint64]
	hosts       kv.Map[string, *host.HostState]
}

// DNSCheckpoint returns the mark of this state.
func (s *Registry) DNSCheckpoint() DNSCheckpoint {
	return DNSCheckpoint{s.Config, s.FeatureLevel, s.Incarnation, s.answered, s.HostStates()}
}

// DNSChangesSince returns the clusters whose DNS answers may differ from those at a mark of the same log, and the hosts
// that are fenced in only one of the two; or all, if anything may differ. Unlike ChangedClusters it leaves out the
// clusters that have only renewed their keys, as each does every few seconds.
func (s *Registry) DNSChangesSince(since DNSCheckpoint) (clusters []string, hosts []*host.Host, all bool) {
	if since.config != s.Config || since.level != s.FeatureLevel || since.life != s.Incarnation {
		return nil, nil, true
	}
	clusters = slices.Collect(kv.Diff(since.answered, s.answered))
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

// MarkDNSChanged notes that this entry changes what the names of a cluster answer.
func (tx Tx) MarkDNSChanged(cluster string) {
	tx.State.DNSIndex = tx.Entry.Index
	if tx.State.ConfigVersion != tx.Entry.Index { // else all do
		tx.State.answered = tx.State.answered.Set(cluster, tx.Entry.Index)
	}
}
