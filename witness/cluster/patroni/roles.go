package patroni

import (
	"errors"
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/host"
)

// leaderRace applies Patroni's own rules to a cluster: which members may succeed the primary, and
// how each member answers the health checks of load balancers. It is built on demand from the keys
// that Patroni wrote, so that none of Patroni's rules becomes part of the deterministic state
// machine.
type leaderRace struct {
	registry *cluster.Registry
	cluster  *cluster.Cluster
	keys     eligibility.Cluster
	// disconnected lists the replicas that newConnectedRace has excluded.
	disconnected []string
}

// newLeaderRace parses the current keys of a cluster, and adds what the witnesses know about the
// primary and about fenced hosts. Parsing is expensive, so callers reuse the result for all
// members.
func newLeaderRace(s *cluster.Registry, c *cluster.Cluster) *leaderRace {
	r := &leaderRace{registry: s, cluster: c}
	r.keys.SetKey("config", nil) // Patroni's defaults apply while the key does not exist.
	for _, key := range []string{"config", "sync", "history", "failsafe"} {
		if kv := s.KV.Get(c.Spec.Prefix() + key); kv != nil {
			r.keys.SetKey(key, kv.Value)
		}
	}
	for i := range c.Members {
		m := &c.Members[i]
		if kv := s.KV.Get(c.Spec.Prefix() + "members/" + m.Name); kv != nil {
			r.keys.SetKey("members/"+m.Name, kv.Value)
		}
		if p := r.keys.Member(m.Name); p != nil && s.Host(m.Host).Fenced {
			p.State = "powered off" // The member neither races nor votes.
		}
	}
	r.keys.Leader = c.Primary
	r.keys.LeaderDown = c.PendingFence != nil
	r.keys.Optime = c.RequiredPosition(s.Now)
	if c.Primary == "" {
		r.keys.Leader = c.LastPrimary
		r.keys.LeaderDown = true
	}
	return r
}

// newConnectedRace is like newLeaderRace, but also excludes the replicas that have lost contact with
// the witnesses while their keys still exist. The health status, forecasts and the check of a
// requested failover use it. In the real leader race, Patroni decides by the keys.
func newConnectedRace(view cluster.View, c *cluster.Cluster) *leaderRace {
	r := newLeaderRace(view.State, c)
	for i := range c.Members {
		m := &c.Members[i]
		if m.Name == c.Primary || !view.Hosts().IsHostDisconnected(m.Host) {
			continue
		}
		r.disconnected = append(r.disconnected, m.Name)
		if p := r.keys.Member(m.Name); p != nil {
			p.State = "powered off" // The member neither races nor votes.
		}
	}
	return r
}

// hasCandidate reports whether any replica could take over after a failure of the primary.
func (r *leaderRace) hasCandidate() bool {
	return slices.ContainsFunc(r.cluster.Members, func(m cluster.Member) bool {
		return m.Name != r.cluster.Primary && r.checkCandidate(&m) == nil
	})
}

// checkCandidate returns an error if a member could not take over after a failure of the primary.
func (r *leaderRace) checkCandidate(m *cluster.Member) error {
	return r.checkPromotable(m, r.keys.CheckEligible)
}

// checkSwitchoverTarget returns an error if the primary could not switch over gracefully to a
// member.
func (r *leaderRace) checkSwitchoverTarget(m *cluster.Member) error {
	return r.checkPromotable(m, r.keys.CheckSwitchoverEligible)
}

// checkPromotable is like checkMember, but first applies data residency. Patroni's own rule would
// only name the tag that the witnesses have added to an excluded member.
func (r *leaderRace) checkPromotable(m *cluster.Member, patroniRule func(*eligibility.Member) error) error {
	if err := checkResidency(r.cluster, m.Name); err != nil {
		return err
	}
	return r.checkMember(m, patroniRule)
}

// checkMember returns an error if a member cannot be promoted. It first checks the facts that only
// the witnesses know, and then patroniRule.
func (r *leaderRace) checkMember(m *cluster.Member, patroniRule func(*eligibility.Member) error) error {
	reported := r.keys.Member(m.Name)
	switch {
	case m.Host == "":
		return errors.New("it is not a configured member")
	case r.registry.Host(m.Host).Fenced:
		return errors.New("its host is fenced")
	case r.registry.Host(m.Host).IsBlocklisted():
		return errors.New("its host may be on the Ceph blocklist")
	case slices.Contains(r.disconnected, m.Name):
		return errors.New("it is not connected to the witnesses")
	case reported == nil: // The name in the member key is not valid UTF-8.
		return errors.New("its state cannot be read")
	}
	return patroniRule(reported)
}

// awaitsRaceWinner reports whether a cluster has lost its primary and its members are expected to
// race for the leader key. Such a race may end without a winner, which the witnesses then record.
// No member races in Patroni's maintenance mode.
func awaitsRaceWinner(s *cluster.Registry, c *cluster.Cluster) bool {
	lostPrimary := c.Primary == "" && c.LastPrimary != "" && c.LastRelease != nil
	return lostPrimary && !c.Settings.Pause
}

// listCandidates returns the names of the members that may take over from a lost primary, and a
// sentence that explains why the other members may not. The health and the verdict of a cluster
// without a primary show both to the operator.
func listCandidates(view cluster.View, c *cluster.Cluster) (eligible []string, ineligible string) {
	race := newLeaderRace(view.State, c)
	for i := range c.Members {
		if race.checkCandidate(&c.Members[i]) == nil {
			eligible = append(eligible, c.Members[i].Name)
		}
	}
	return eligible, race.describeIneligibleMembers()
}

// CurrentPrimary returns the member that clients should use as the primary, or "" if there is none.
//
// A primary whose lease has expired or was revoked does not count, except in Patroni's maintenance
// mode. There the primary keeps running without a lease and no other member can acquire the leader
// key, so DNS must keep naming it unless its host is fenced.
func (Kind) CurrentPrimary(s *cluster.Registry, c *cluster.Cluster) string {
	switch {
	case c.Primary != "" && c.PendingFence == nil:
		return c.Primary
	case !c.Settings.Pause:
		return ""
	case c.Primary != "" && !s.Host(c.PrimaryHost).Fenced:
		return c.Primary
	case c.Primary == "" && c.LastRelease != nil && c.LastRelease.Evidence == host.EvidenceUnfenced:
		// With `fencing: none`, the leader key was deleted together with the lease.
		if spec := c.Spec.Member(c.LastPrimary); spec != nil && !s.Host(spec.Host).Fenced {
			return c.LastPrimary
		}
	}
	return ""
}

// IsStandbyCluster reports whether the cluster replicates from another cluster, which is configured
// with Patroni's standby_cluster setting. The state machine calls it for the routes of service
// addresses, so it reads only the config key.
func (Kind) IsStandbyCluster(s *cluster.Registry, c *cluster.Cluster) bool {
	config := s.KV.Get(c.Spec.Prefix() + "config")
	if config == nil {
		return false
	}
	var keys eligibility.Cluster
	keys.SetKey("config", config.Value)
	return keys.Settings.Standby
}

// CheckEligible returns an error if a member could not take over from the primary. It applies the
// rules of the Patroni version that the member runs.
func (Kind) CheckEligible(s *cluster.Registry, c *cluster.Cluster, m *cluster.Member) error {
	return newLeaderRace(s, c).checkCandidate(m)
}

// CheckRejoined implements [cluster.RejoinChecker].
func (Kind) CheckRejoined(s *cluster.Registry, c *cluster.Cluster, m *cluster.Member) error {
	race := newLeaderRace(s, c)
	return race.checkMember(m, race.keys.CheckRejoined)
}

// HealthCheckFilter returns a function that reports whether Patroni on a member would answer a load
// balancer's health check, such as "replica" or "read-only", with status 200. A member whose host
// is fenced fails every check.
func (Kind) HealthCheckFilter(s *cluster.Registry, c *cluster.Cluster, check string) func(member string) bool {
	race := newLeaderRace(s, c)
	race.keys.Leader = s.CurrentPrimary(c)
	race.keys.LeaderDown = race.keys.Leader == ""
	return func(member string) bool {
		m := race.keys.Member(member)
		if spec := c.Spec.Member(member); spec != nil && s.Host(spec.Host).Fenced {
			return false
		}
		if m == nil { // The primary counts from its promotion on, even before its member key exists.
			m = &eligibility.Member{Name: member}
		}
		return race.keys.PassesHealthCheck(m, check)
	}
}
