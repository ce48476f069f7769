package cluster

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// roles returns who says which member is named for what. Without keys a cluster has a holder and no replicas.
func (c *Cluster) roles() Roles {
	if k, ok := c.kind.(Keyed); ok {
		return k
	}
	return Leased{}
}

// Serves says whether a member is among those who hold a cluster, and that is not being changed.
func (s *Registry) Serves(c *Cluster, member string) bool {
	return !c.Moving() && c.kind.Standing(s, c, member).Holds
}

// Degraded says whether something about a cluster is not as it should be, or is changing:
// its names have the TTL for bad days then. It is no word of [View.Health]: that needs the
// present time and who is alive, which differ between witnesses, and DNS answers, signed
// and compared, must follow from the state alone.
func (c *Cluster) Degraded() bool { return c.Current() != nil || c.kind.Status(c).Degraded }

// Leads returns the member that leads a cluster for its clients, or "".
func (s *Registry) Leads(c *Cluster) string {
	return c.roles().Leads(s, c)
}

// Standby says whether a whole cluster follows another one: then nobody in it takes writes.
func (s *Registry) Standby(c *Cluster) bool {
	return c.roles().Standby(s, c)
}

// Writes returns the member that takes writes, or "": the one that leads, but not that of
// a standby cluster.
func (s *Registry) Writes(c *Cluster) string {
	if s.Standby(c) {
		return ""
	}
	return s.Leads(c)
}

// Reads says of each member whether it is a replica for load balancers.
func (s *Registry) Reads(c *Cluster) func(member string) bool {
	return s.Answers(c, "replica")
}

// Answers says whether Patroni itself would answer a health check of load balancers, such
// as "replica" or "read-only", with 200 on a member. One whose host is fenced has no answer.
func (s *Registry) Answers(c *Cluster, check string) func(member string) bool {
	return c.roles().Answers(s, c, check)
}

// Unfit says why a member cannot become holder when the present one is lost, or "".
func (s *Registry) Unfit(c *Cluster, m *Member) string { return c.roles().Unfit(s, c, m) }

// HolderAddresses returns the addresses of whoever holds a cluster, and those of its policy for when nobody does.
func (s *Registry) HolderAddresses(name string) (now, otherwise []string) {
	c := s.Cluster(name)
	if c == nil {
		return nil, nil
	}
	if !c.Traits().SinglePrimary {
		for _, m := range c.Spec.Members {
			if s.Serves(c, m.Name) {
				now = append(now, s.HostAddresses(m.Host)...)
			}
		}
	} else if c.PendingFence == nil {
		now = s.HostAddresses(c.HolderHost)
	}
	switch cmp.Or(c.Spec.PrimaryAnswers.WhenEmpty, c.Spec.NoHolder) {
	case "last-good":
		otherwise = s.HostAddresses(hostOf(c.Spec, cmp.Or(c.Holder, c.Last)))
	case "fixed":
		otherwise = c.Spec.PrimaryAnswers.Fixed
	}
	return now, otherwise
}

// sameAnswers says whether two versions of a cluster give the same DNS answers.
// It may say no when they are the same, which costs a new view; never yes when they differ.
func sameAnswers(x, y *Cluster) bool {
	if x.Holder != y.Holder || x.Last != y.Last || (x.PendingFence == nil) != (y.PendingFence == nil) || x.Epoch != y.Epoch ||
		len(x.Members) != len(y.Members) || x.Moving() != y.Moving() {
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

// AnswerMark is as much of a state as ChangedAnswers needs: who keeps it does not keep old keys and clusters in memory.
type AnswerMark struct {
	config      Config // another one after a snapshot was read, which has no answered
	level, life int
	answered    kv.Map[string, uint64]
	hosts       kv.Map[string, *host.HostState]
}

// AnswerMark returns the mark of this state.
func (s *Registry) AnswerMark() AnswerMark {
	return AnswerMark{s.Config, s.Level, s.Incarnation, s.answered, s.HostStates()}
}

// ChangedAnswers returns the clusters whose DNS answers may differ from those at a mark of the same log, and the hosts
// that are fenced in only one of the two; or all, if anything may differ. Unlike ChangedClusters it leaves out the
// clusters that have only renewed their keys, as each does every few seconds.
func (s *Registry) ChangedAnswers(since AnswerMark) (clusters []string, hosts []*host.Host, all bool) {
	if since.config != s.Config || since.level != s.Level || since.life != s.Incarnation {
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
		for c := range s.On(name) {
			clusters = append(clusters, c.Name)
		}
	}
	return clusters, hosts, false
}

// AnswersMove notes that this entry changes what the names of a cluster answer.
func (tx Tx) AnswersMove(cluster string) {
	tx.State.DNSIndex = tx.Entry.Index
	if tx.State.ConfigVersion != tx.Entry.Index { // else all do
		tx.State.answered = tx.State.answered.Set(cluster, tx.Entry.Index)
	}
}
