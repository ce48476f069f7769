package patroni

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// checkNotPaused reports whether the cluster is outside Patroni's maintenance mode, which disables
// failover and fencing. Like all rules in this file, it also returns a finding that explains the
// result to an operator.
func checkNotPaused(c *cluster.Cluster) (bool, health.Finding) {
	text := c.Name + " is not in maintenance mode"
	if c.Settings.Pause {
		text = c.Name + " is in maintenance mode (Patroni is paused), which disables failover and fencing"
	}
	return !c.Settings.Pause, health.Finding{
		Rule:    "patroni.managed",
		Verdict: health.VerdictOf(!c.Settings.Pause),
		Text:    text,
	}
}

// checkRenewalOverdue reports whether the primary is late with the renewal of its lease, which is
// one of the signals that its host is down.
func checkRenewalOverdue(c *cluster.Cluster) (bool, health.Finding) {
	ok := c.OverdueRenewal != nil
	text := "the lease of " + c.Primary + " was renewed in time"
	if ok {
		text = "the lease renewal of " + c.Primary + " is overdue: " + c.OverdueRenewal.Detail
	}
	return ok, health.Finding{Rule: "signal.renewal", Verdict: health.VerdictOf(ok), Text: text}
}

// checkCandidateExists reports whether Patroni would let any replica take over. If it would not,
// the primary must not be fenced: a primary that only the witnesses cannot reach is better than no
// primary.
func checkCandidateExists(s *cluster.Registry, c *cluster.Cluster) (bool, health.Finding) {
	var eligible, ineligible []string
	race := newLeaderRace(s, c)
	for i := range c.Members {
		m := &c.Members[i]
		if m.Name == c.Primary {
			continue
		}
		if err := race.checkCandidate(m); err != nil {
			ineligible = append(ineligible, m.Name+": "+err.Error())
			continue
		}
		eligible = append(eligible, m.Name)
	}
	ok := len(eligible) > 0
	text := fmt.Sprintf("%s can take over from %s", strings.Join(eligible, " and "), c.Primary)
	if !ok {
		text = fmt.Sprintf("no replica of %s can take over from %s, so fencing the primary would not help",
			c.Name, c.Primary)
		// An operator would otherwise see a healthy replica, and no reason why it is not promoted.
		for _, m := range c.Members {
			if err := checkResidency(c, m.Name); err != nil {
				text += ". " + cluster.FormatIneligible(m.Name, err.Error())
			}
		}
	}
	return ok, health.Finding{
		Rule: "candidate.exists", Verdict: health.VerdictOf(ok), Text: text,
		Inputs: fmt.Sprintf("eligible=%s ineligible=[%s]", formatEligible(eligible), strings.Join(ineligible, "; ")),
	}
}

// formatEligible formats the names of the eligible members as an input of a rule.
func formatEligible(members []string) string {
	return textutil.OrDefault(strings.Join(members, ","), "none")
}

// checkCandidateConnected reports whether the witnesses are in contact with a replica that could
// take over. leaseDead is true if the primary's lease has expired or was revoked.
//
// The rule prevents the fencing of a healthy primary when the network between the witnesses and all
// hosts fails. Every host then appears to be down and every lease expires, but no replica could
// take over, and with Patroni's failsafe_mode the primary may still be serving clients.
func checkCandidateConnected(view cluster.View, c *cluster.Cluster, leaseDead bool) (bool, health.Finding) {
	var reachable, overdue []string
	race := newLeaderRace(view.State, c)
	for i := range c.Members {
		m := &c.Members[i]
		if m.Name == c.Primary || race.checkCandidate(m) != nil {
			continue
		}
		switch {
		case !isCandidateConnected(view, m.Host, leaseDead):
		case leaseDead && suspectSilence(view, c, m) > replicaRenewalTimeout(c):
			overdue = append(overdue, m.Name)
		default:
			reachable = append(reachable, m.Name)
		}
	}
	ok := len(reachable) > 0
	text := "the witnesses can reach " + strings.Join(reachable, " and ") + ", so the witnesses are not cut off from " +
		"the cluster"
	switch {
	case ok:
	case len(overdue) > 0:
		text = fmt.Sprintf("neither the primary nor %s has renewed its lease in time. The primary may be healthy, "+
			"but unable to reach the witnesses' etcd port", strings.Join(overdue, " nor "))
	default:
		text = fmt.Sprintf("the witnesses cannot reach any eligible replica of %s. The fault may therefore be in the "+
			"witnesses' network, and the primary may be healthy",
			c.Name)
	}
	return ok, health.Finding{
		Rule:    "candidate.connected",
		Verdict: health.VerdictOf(ok),
		Inputs:  "reachable=" + strings.Join(reachable, ","),
		Text:    text,
	}
}

// isCandidateConnected reports whether the witnesses are in contact with the host of a replica.
func isCandidateConnected(view cluster.View, hostName string, leaseDead bool) bool {
	unreachable, _, _ := host.CheckUnreachable(view.Hosts(), hostName, 0)
	sessionsLost, _ := host.CheckSessionsLost(view.Hosts(), hostName)
	if leaseDead {
		// The replica's own connections to the witnesses are enough, because a deployment may
		// allow connections from members to witnesses but not in the other direction.
		return !unreachable || !sessionsLost
	}
	// While the primary's lease is valid, the replica must have been reachable for a while. When a
	// network recovers, the hosts come back one by one, and the primary may be the last.
	return !unreachable && !view.State.WasRecentlyUnreachable(view.Now, hostName)
}

// rulePromotable is the rule name in the findings of checkCandidatePromotable.
const rulePromotable = "candidate.promotable"

// checkCandidatePromotable reports whether the witnesses would give the leader key, which names the
// primary, to at least one replica that Patroni considers eligible. Patroni does not know the
// witnesses' rules. If they fenced the primary and then refused every successor, the cluster would
// have no primary at all.
func checkCandidatePromotable(view cluster.View, c *cluster.Cluster) (bool, health.Finding) {
	var ineligible []string
	race := newLeaderRace(view.State, c)
	for i := range c.Members {
		m := &c.Members[i]
		if m.Name == c.Primary || race.checkCandidate(m) != nil {
			continue
		}
		err := checkCanAcquireLeaderKey(view, c, m)
		if err == nil {
			return true, health.Finding{
				Rule: rulePromotable, Verdict: health.Yes,
				Text: m.Name + " would be allowed to acquire the leader key",
			}
		}
		ineligible = append(ineligible, cluster.FormatIneligible(m.Name, err.Error()))
	}
	return false, health.Finding{
		Rule: rulePromotable, Verdict: health.No,
		Text: fmt.Sprintf("no replica would be able to acquire the leader key of %s. Fencing the primary's host %s "+
			"would not help. %s",
			c.Name,
			c.PrimaryHost, cluster.FormatIneligibleList(ineligible)),
	}
}

// checkCanAcquireLeaderKey returns the reason why the witnesses would refuse a member that tried to
// create the vacant leader key with its current lease. It returns nil if they would accept.
func checkCanAcquireLeaderKey(view cluster.View, c *cluster.Cluster, m *cluster.Member) error {
	registry := view.State
	if err := registry.CheckPromotion(c, m.Name); err != nil {
		return errors.New(err.Msg)
	}
	if !registry.IsInClusterQuota([]byte(c.Spec.Prefix()+"leader")) && registry.KV.Size() > cluster.SharedQuota {
		return errors.New("no member can write the leader key, because the witnesses' key-value store is full. " +
			"Delete unused etcd keys, or upgrade all witnesses to a version that gives each cluster its own quota")
	}
	lease, ok := registry.KV.Lease(m.Lease)
	if !ok {
		return nil
	}
	if other := registry.OtherClusterOfLease(lease, c.Name); other != "" {
		return errors.New("its etcd lease is also attached to the leader key of another " +
			"cluster, " + other + ". Restart Patroni on " + m.Name + " to get a new lease")
	}
	// If the member's lease has outlived the primary's lease by a full TTL, some client is renewing
	// it. The permissions of the principal that created the lease then do not matter.
	renewed := c.PendingFence != nil && int64(view.Now.Sub(c.PendingFence.Since)/time.Second) > lease.TTL
	if !renewed && registry.AccessChecker.LostKeyAccess(lease.Owner, c.Name) {
		return fmt.Errorf("its account %s no longer has permission to write the cluster's etcd keys. "+
			"Check `witnessctl access list`",
			lease.Owner)
	}
	return nil
}
