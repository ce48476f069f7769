package patroni

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// rulePaused: is Patroni told to leave the cluster alone?
func rulePaused(c *cluster.Cluster) (bool, health.Finding) {
	text := c.Name + " is not in maintenance mode"
	if c.Settings.Pause {
		text = c.Name + " is in maintenance mode (Patroni is paused), which disables failover and fencing"
	}
	return !c.Settings.Pause, health.Finding{Rule: "patroni.managed", Verdict: health.VerdictOf(!c.Settings.Pause), Text: text}
}

// ruleRenewal: is the renewal of the holder's lease late?
func ruleRenewal(c *cluster.Cluster) (bool, health.Finding) {
	ok := c.OverdueRenewal != nil
	text := "the lease of " + c.Primary + " was renewed in time"
	if ok {
		text = "the lease renewal of " + c.Primary + " is overdue: " + c.OverdueRenewal.Detail
	}
	return ok, health.Finding{Rule: "signal.renewal", Verdict: health.VerdictOf(ok), Text: text}
}

// ruleCandidate: is there a member that can take over?
// If not, a primary that only the witnesses have lost is better than none.
func ruleCandidate(s *cluster.Registry, c *cluster.Cluster) (bool, health.Finding) {
	var good, bad []string
	race := raceOf(s, c)
	for i := range c.Members {
		m := &c.Members[i]
		if m.Name == c.Primary {
			continue
		}
		if why := race.unfit(m); why != "" {
			bad = append(bad, m.Name+": "+why)
			continue
		}
		good = append(good, m.Name)
	}
	ok := len(good) > 0
	text := fmt.Sprintf("%s can take over from %s", strings.Join(good, " and "), c.Primary)
	if !ok {
		text = fmt.Sprintf("no replica of %s can take over from %s, so fencing the primary would not help", c.Name, c.Primary)
	}
	return ok, health.Finding{
		Rule: "candidate.exists", Verdict: health.VerdictOf(ok), Text: text,
		Inputs: fmt.Sprintf("eligible=%s ineligible=%s", strings.Join(good, ","), strings.Join(bad, "; ")),
	}
}

// ruleInTouch: do the witnesses see anybody alive who could take over? If the
// network between them and all hosts fails, every host looks gone and every
// lease ends, which is no sign against the holder: nobody could take over, and
// with Patroni's failsafe_mode it may be leading on. Before a lease is dead a
// candidate must be reachable, and not only just again: when a network heals,
// the hosts come back one by one, the holder perhaps last. Afterwards its own
// connections to the witnesses are enough, since a deployment may let members
// dial in and no witness out.
func ruleInTouch(v cluster.View, c *cluster.Cluster, leaseDead bool) (bool, health.Finding) {
	var seen []string
	race := raceOf(v.State, c)
	for i := range c.Members {
		m := &c.Members[i]
		if m.Name == c.Primary || race.unfit(m) != "" {
			continue
		}
		silent, _, _ := host.CheckUnreachable(v.Hosts(), m.Host, 0)
		lost, _ := host.CheckSessionsLost(v.Hosts(), m.Host)
		switch {
		case leaseDead && !(silent && lost), !leaseDead && !silent && !v.State.WasRecentlyUnreachable(v.Now, m.Host):
			seen = append(seen, m.Name)
		}
	}
	ok := len(seen) > 0
	text := "the witnesses can reach " + strings.Join(seen, " and ") + ", so their own network is working"
	if !ok {
		text = fmt.Sprintf("the witnesses cannot reach any eligible replica of %s either. Their own network may have failed",
			c.Name)
	}
	return ok, health.Finding{Rule: "candidate.connected", Verdict: health.VerdictOf(ok), Inputs: "reachable=" + strings.Join(seen, ","), Text: text}
}

const grantableRule = "candidate.promotable"

// ruleGrantable: would the witnesses themselves give the leader key to one of those whom Patroni lets take over?
// Patroni's rules know nothing of ours: a successor that is refused the key would leave the cluster without any primary.
func ruleGrantable(v cluster.View, c *cluster.Cluster) (bool, health.Finding) {
	var bad []string
	race := raceOf(v.State, c)
	for i := range c.Members {
		m := &c.Members[i]
		if m.Name == c.Primary || race.unfit(m) != "" {
			continue
		}
		why := ungrantable(v, c, m)
		if why == "" {
			return true, health.Finding{
				Rule: grantableRule, Verdict: health.Yes,
				Text: m.Name + " would be allowed to acquire the leader key",
			}
		}
		bad = append(bad, cluster.FormatIneligible(m.Name, why))
	}
	return false, health.Finding{
		Rule: grantableRule, Verdict: health.No,
		Text: fmt.Sprintf("no replica could acquire the leader key of %s, so fencing %s would not help. %s", c.Name,
			c.PrimaryHost, cluster.FormatIneligibleList(bad)),
	}
}

// ungrantable says what a member would be told who asks for the vacant key with the lease that it has now, or "".
func ungrantable(v cluster.View, c *cluster.Cluster, m *cluster.Member) string {
	s := v.State
	if err := s.CheckPromotion(c, m.Name); err != nil {
		return err.Msg
	}
	if !s.IsInClusterQuota([]byte(c.Spec.Prefix()+"leader")) && s.KV.Size() > cluster.SharedQuota {
		return "the witnesses' key-value store is full. Delete keys, or upgrade all witnesses so that each cluster gets its own quota"
	}
	lease, ok := s.KV.Lease(m.Lease)
	if !ok {
		return ""
	}
	if other := s.OtherClusterOfLease(lease, c.Name); other != "" {
		return "its lease is also used for the leader key of " + other + ". Restart Patroni on that member"
	}
	// A lease that outlives that of the holder by its whole time is renewed by somebody, whoever asked for it.
	renewed := c.PendingFence != nil && int64(v.Now.Sub(c.PendingFence.Since)/time.Second) > lease.TTL
	if !renewed && s.AccessChecker.LostKeyAccess(lease.Owner, c.Name) {
		return fmt.Sprintf("%s no longer has permission to write the keys of the cluster. Check `witnessctl access list`",
			lease.Owner)
	}
	return ""
}
