package patroni

import (
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/host"
)

// race is what Patroni's own rules say of a cluster: who may follow its holder, and what
// each member answers to load balancers. It is read from the keys as Patroni wrote them,
// whenever somebody asks, so that no rule of Patroni becomes part of Apply.
type race struct {
	s *cluster.Registry
	c *cluster.Cluster
	p eligibility.Cluster
}

// raceOf reads the keys of a cluster anew. That costs, so callers keep the result for all members.
func raceOf(s *cluster.Registry, c *cluster.Cluster) *race {
	r := &race{s: s, c: c}
	r.p.SetKey("config", nil) // Patroni's defaults, while there is no such key
	for _, key := range []string{"config", "sync", "history", "failsafe"} {
		if kv := s.KV.Get(c.Spec.Prefix() + key); kv != nil {
			r.p.SetKey(key, kv.Value)
		}
	}
	for i := range c.Members {
		m := &c.Members[i]
		if kv := s.KV.Get(c.Spec.Prefix() + "members/" + m.Name); kv != nil {
			r.p.SetKey("members/"+m.Name, kv.Value)
		}
		if p := r.p.Member(m.Name); p != nil && s.Host(m.Host).Fenced {
			p.State = "powered off" // it races no more, and nobody hears its vote
		}
	}
	r.p.Leader, r.p.LeaderDown, r.p.Optime = c.Primary, c.PendingFence != nil, c.RequiredPosition(s.Now)
	if c.Primary == "" {
		r.p.Leader, r.p.LeaderDown = c.LastPrimary, true
	}
	return r
}

// unfit says why a member could not follow if the holder is lost, or "".
func (r *race) unfit(m *cluster.Member) string { return r.judge(m, r.p.IneligibleReason) }

// unfitNow says why the holder could not hand over to a member in good order, or "".
func (r *race) unfitNow(m *cluster.Member) string { return r.judge(m, r.p.SwitchoverIneligibleReason) }

// judge puts what only the witnesses know before a rule of Patroni.
func (r *race) judge(m *cluster.Member, rule func(*eligibility.Member) string) string {
	p := r.p.Member(m.Name)
	switch {
	case m.Host == "":
		return "it is not a configured member"
	case r.s.Host(m.Host).Fenced:
		return "its host is fenced"
	case p == nil: // a name that is no text
		return "its state cannot be read"
	}
	return rule(p)
}

// unwon says whether a race for a cluster may end with no winner, which is then recorded.
// Nobody races in Patroni's maintenance mode.
func unwon(s *cluster.Registry, c *cluster.Cluster) bool {
	return c.Primary == "" && c.LastPrimary != "" && c.LastRelease != nil && !c.Settings.Pause
}

// racers returns the members that may take over from a holder that is gone, and why the
// others may not.
func racers(v cluster.View, c *cluster.Cluster) (fit []string, unfit string) {
	race := raceOf(v.State, c)
	for i := range c.Members {
		if race.unfit(&c.Members[i]) == "" {
			fit = append(fit, c.Members[i].Name)
		}
	}
	return fit, whyUnfit(v, c)
}

// CurrentPrimary returns the member that leads a cluster for its clients, or "". A holder whose lease is dead
// is none, except in Patroni's maintenance mode: there it runs on without a lease, and
// nobody else can get the key, so its name must stay.
func (Kind) CurrentPrimary(s *cluster.Registry, c *cluster.Cluster) string {
	switch {
	case c.Primary != "" && c.PendingFence == nil:
		return c.Primary
	case !c.Settings.Pause:
	case c.Primary != "" && !s.Host(c.PrimaryHost).Fenced:
		return c.Primary
	case c.Primary == "" && c.LastRelease != nil && c.LastRelease.Evidence == host.EvidenceUnfenced:
		if spec := c.Spec.Member(c.LastPrimary); spec != nil && !s.Host(spec.Host).Fenced {
			return c.LastPrimary
		}
	}
	return ""
}

// IsStandbyCluster is so with Patroni's standby_cluster.
func (Kind) IsStandbyCluster(s *cluster.Registry, c *cluster.Cluster) bool {
	return raceOf(s, c).p.Settings.Standby
}

// IneligibleReason judges by the rules of the Patroni that runs.
func (Kind) IneligibleReason(s *cluster.Registry, c *cluster.Cluster, m *cluster.Member) string {
	return raceOf(s, c).unfit(m)
}

// HealthCheckFilter says whether Patroni itself would answer a health check of load balancers, such
// as "replica" or "read-only", with 200 on a member. One whose host is fenced has no answer.
func (Kind) HealthCheckFilter(s *cluster.Registry, c *cluster.Cluster, check string) func(member string) bool {
	r := raceOf(s, c)
	r.p.Leader = s.CurrentPrimary(c)
	r.p.LeaderDown = r.p.Leader == ""
	return func(member string) bool {
		m := r.p.Member(member)
		if spec := c.Spec.Member(member); spec != nil && s.Host(spec.Host).Fenced {
			return false
		}
		if m == nil { // the holder counts from its grant on, even before its member key is there
			m = &eligibility.Member{Name: member}
		}
		return r.p.PassesHealthCheck(m, check)
	}
}
