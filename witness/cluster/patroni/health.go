package patroni

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// Health returns the health of a cluster. It assumes that the state in the view is current.
func (Kind) Health(view cluster.View, c *cluster.Cluster) health.Health {
	switch {
	case c.Primary == "":
		return healthWithoutPrimary(view, c)
	case c.PendingFence != nil:
		return healthWithDeadLease(view, c)
	}
	if h, sign := detectPrimaryDisruption(view, c); sign {
		return h
	}
	return withWriteOutage(view, c, assessNextFailure(view, c))
}

// withWriteOutage adds to a health status that the primary accepts no writes, if at least two
// witnesses report that. A good status becomes "suspect". An unprotected cluster keeps its status,
// because that status has the next steps and is notified sooner.
func withWriteOutage(view cluster.View, c *cluster.Cluster, h health.Health) health.Health {
	witnesses := view.WitnessesReportingNoWrites(c)
	if len(witnesses) < 2 {
		return h
	}
	outage := fmt.Sprintf("primary %s does not accept writes or cannot be queried (reported by %s)",
		c.Primary, strings.Join(witnesses, ", "))
	if !h.Status.OK() {
		h.Reason += ". Also, " + outage
		return h
	}
	return health.New(c.Name, health.CausePrimaryUnhealthy,
		"check the Patroni log on "+textutil.OrDefault(c.PrimaryHost, c.Primary)+
			", and check whether commits are waiting for a synchronous standby", "%s", outage)
}

// healthWithoutPrimary returns the health of a cluster that has no primary. The cluster either
// never had one, is electing one, or has no member that takes over.
func healthWithoutPrimary(view cluster.View, c *cluster.Cluster) health.Health {
	if c.LastPrimary == "" && c.Epoch == 0 {
		return health.New(c.Name, health.CauseNoPrimaryYet,
			"list the witnesses in Patroni's `etcd3.hosts`, and start Patroni",
			"%s is configured, but no member has tried to become primary yet", c.Name)
	}
	eligible, ineligible := listCandidates(view, c)
	since, cause := c.SettleUntil, "its state is unknown, because the witnesses were restored from a backup"
	if c.LastRelease != nil {
		since, cause = c.LastRelease.At, c.LastRelease.Describe().String()
	}
	if len(eligible) == 0 {
		return health.New(c.Name, health.CauseNoSuccessor, "", "%s has no primary, and no member can be promoted. %s",
			c.Name, ineligible)
	}
	isOverdue := view.Now.Sub(since) > electionTimeout(c)
	if err := findBlockAfterRestore(view.State, c, eligible[0]); err != nil {
		if isOverdue {
			return health.New(c.Name, health.CauseFailoverBlocked, "", "%s", err.Msg)
		}
		// The primary may be healthy and about to reconnect, so it is too early to advise fencing.
		return health.New(c.Name, health.CauseElecting, "", "the primary of %s is not known yet. "+
			"The witnesses were restored, and are waiting for the members to report their roles", c.Name)
	}
	if isOverdue {
		return health.New(c.Name, health.CauseNoSuccessor, "check the Patroni log on the eligible replicas",
			"%s has had no primary for %s, although Patroni is allowed to promote %s", c.Name,
			textutil.FormatAge(view.Now.Sub(since)), strings.Join(eligible, " or "))
	}
	return health.New(c.Name, health.CauseElecting, "",
		"%[4]s has no primary yet, and Patroni can now promote %[3]s. The old primary was %[1]s (%[2]s)",
		textutil.OrDefault(c.LastPrimary, "unknown"), cause, strings.Join(eligible, " or "), c.Name)
}

// electionTimeout returns how long healthy members may need to elect a new primary. Each member
// checks the leader key once per loop_wait, and a lease lasts for ttl.
func electionTimeout(c *cluster.Cluster) time.Duration {
	return cluster.RenewalTimeout(c.Settings) + time.Duration(min(max(c.Settings.TTL, 30), 3600))*time.Second
}

// canFailOverUnattended reports whether a pending failover may still complete without an operator.
// That is the case if some witness has not yet tried to power off the primary's host, or if other
// evidence that the primary has stopped will end the wait. The cluster must have a PendingFence.
func canFailOverUnattended(view cluster.View, c *cluster.Cluster) bool {
	if c.PendingFence.Attempts == 0 || view.State.HasEvidence(c) {
		return true
	}
	return c.PendingFence.Attempts < len(view.Alive) && len(view.Hosts().AvailableFencers(c.PendingFence.Host)) > 0
}

// healthWithDeadLease returns the health of a cluster whose primary's lease has expired or was
// revoked, while its leader key still exists. The rule that decides the failover evaluation shows
// whether the failover continues automatically or needs an operator.
func healthWithDeadLease(view cluster.View, c *cluster.Cluster) health.Health {
	pending, verdict := c.PendingFence, view.Evaluate(c.Name)
	reason := verdict.Summary
	switch verdict.DecisiveRule {
	case "fence.pending", "failover.fence", "fence.unconfirmed":
		if canFailOverUnattended(view, c) {
			if pending.Attempts > 0 {
				reason = fmt.Sprintf("fencing of %s is unconfirmed after %s, and another witness will try next. "+
					"Last error: %s", pending.Host,
					textutil.FormatCount(pending.Attempts, "attempt"), pending.LastError)
			}
			return health.New(c.Name, health.CauseFencing, "", "%s", reason)
		}
		return health.New(c.Name, health.CauseFencingUnconfirmed, "", "%s. Last error: %s",
			cluster.FormatUnconfirmed(c, pending.Attempts), pending.LastError)
	case cluster.EvidenceRule(host.EvidenceSyncReplication), cluster.EvidenceRule(host.EvidenceSelfFenced),
		cluster.EvidenceRule(host.EvidenceAssumed),
		"fence.confirmed", cluster.RuleSettle, cluster.RuleReturned, ruleReplicaRenewal:
		return health.New(c.Name, health.CauseFencing, "", "%s", reason)
	case "fence.device":
		return health.New(c.Name, health.CauseFencingUnconfirmed, "", "%s", reason)
	case "patroni.managed":
		unreachable, _, _ := host.CheckUnreachable(view.Hosts(), pending.Host, 0)
		if view.State.CurrentPrimary(c) == c.Primary && !unreachable {
			return health.New(c.Name, health.CausePaused,
				"if Patroni is not running on the primary, start it with `systemctl restart patroni`",
				"%s is in maintenance mode (Patroni is paused). The lease of primary %s has expired. "+
					"Its PostgreSQL is probably still running, and no replica will be promoted", c.Name, c.Primary)
		}
		return health.New(c.Name, health.CauseFailoverBlocked, "", "%s", reason)
	case "candidate.exists", rulePromotable, "fence.blast-radius":
		return health.New(c.Name, health.CauseNoSuccessor, "", "%s", reason)
	}
	return health.New(c.Name, health.CauseFailoverBlocked, "", "%s", reason)
}

// detectPrimaryDisruption checks whether a primary with a valid lease is being powered off, is
// switching over, appears to be down, or reports that PostgreSQL is unhealthy. It returns the
// matching health and true, or false if none of these applies.
func detectPrimaryDisruption(view cluster.View, c *cluster.Cluster) (health.Health, bool) {
	primaryHost := c.PrimaryHost
	if action := view.State.PendingPowerOff(primaryHost); action != nil && primaryHost != "" {
		return health.New(c.Name, health.CauseFencing, "",
			"%s, the host of primary %s, is being powered off: %s", primaryHost, c.Primary, action.DecisionReason), true
	}
	var signs []string
	if c.OverdueRenewal != nil {
		signs = append(signs, fmt.Sprintf("its lease renewal is overdue (%s)", c.OverdueRenewal.Detail))
	}
	unreachable, _, _ := host.CheckUnreachable(view.Hosts(), primaryHost, c.PrimarySince)
	if unreachable && primaryHost != "" {
		signs = append(signs, strings.Join(view.State.UnreachableFrom(view.Now, primaryHost, c.PrimarySince), " and ")+
			" cannot reach "+primaryHost)
	}
	if lost, _ := host.CheckSessionsLost(view.Hosts(), primaryHost); lost && primaryHost != "" {
		signs = append(signs, primaryHost+" has lost its connections to the witnesses")
	}
	primary := c.MemberNamed(c.Primary)
	transition := c.CurrentTransition()
	switch {
	case transition != nil && transition.Kind == cluster.TransitionSwitchover || c.IsSwitchoverDue(view.State.Wall):
		to := "another member"
		if transition != nil && transition.To != "" {
			to = transition.To
		}
		return health.New(c.Name, health.CauseSwitchover, "", "%s is switching over from %s to %s",
			c.Name, c.Primary, to), true
	case len(signs) > 0:
		return health.New(c.Name, health.CausePrimaryUnresponsive, "",
			"primary %s may be down. Its lease is still valid, but %s", c.Primary, strings.Join(signs, ". "+
				"Also, ")), true
	case primary != nil && !primary.Healthy():
		return health.New(c.Name, health.CausePrimaryUnhealthy,
			"check the Patroni log on "+textutil.OrDefault(primary.Host, primary.Name),
			"primary %s reports that PostgreSQL is in the state %q", c.Primary, primary.State), true
	}
	return health.Health{}, false
}

// assessNextFailure returns the health of a cluster with a healthy primary, by predicting what
// would happen if that primary failed now. It evaluates the rules for an automatic power-off in
// advance, so that an operator can fix a problem before it blocks a failover.
func assessNextFailure(view cluster.View, c *cluster.Cluster) health.Health {
	race := newConnectedRace(view, c)
	switch {
	case c.Settings.Pause:
		return health.New(c.Name, health.CausePaused, "",
			"%s is in maintenance mode (Patroni is paused) and does not fail over", c.Name)
	case !race.hasCandidate():
		return health.New(c.Name, health.CauseNoCandidate, "", "no replica could take over if primary %s failed. %s",
			c.Primary, race.describeIneligibleMembers())
	case !c.ProtectsLeaderKey():
		return health.New(c.Name, health.CauseUnfenced, "",
			"%s is primary. Fencing is disabled (`fencing: none`), so failover relies on lease expiry alone",
			c.Primary)
	}
	return view.NextFailureHealth(c)
}

// describeIneligibleMembers returns a sentence for each configured member, other than the
// primary, that could not take over, together with the reason.
func (r *leaderRace) describeIneligibleMembers() string {
	var out []string
	c := r.cluster
	for _, spec := range c.Spec.Members {
		if spec.Name == c.Primary {
			continue
		}
		m := c.MemberNamed(spec.Name)
		if m == nil {
			reason := "it is not connected to the witnesses"
			if r.registry.Host(spec.Host).Fenced {
				reason = "its host is fenced"
			}
			out = append(out, cluster.FormatIneligible(spec.Name, reason))
			continue
		}
		if err := r.checkCandidate(m); err != nil {
			out = append(out, cluster.FormatIneligible(m.Name, err.Error()))
		}
	}
	return cluster.FormatIneligibleList(out)
}
