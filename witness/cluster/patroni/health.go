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

// Health judges a cluster by the state, as if that were the present one.
func (Kind) Health(v cluster.View, c *cluster.Cluster) health.Health {
	switch {
	case c.Primary == "":
		return vacantHealth(v, c)
	case c.PendingFence != nil:
		return guardHealth(v, c)
	}
	if h, sign := signsOfLoss(v, c); sign {
		return h
	}
	return nextFailure(v, c)
}

// vacantHealth is for a cluster that nobody holds.
func vacantHealth(v cluster.View, c *cluster.Cluster) health.Health {
	if c.LastPrimary == "" && c.Epoch == 0 {
		return health.New(c.Name, health.CauseNoPrimaryYet,
			"list the witnesses in Patroni's `etcd3.hosts`, and start Patroni",
			"%s is configured, but no member has tried to become primary yet", c.Name)
	}
	fit, unfit := racers(v, c)
	since, how := c.SettleUntil, "the witnesses were restored"
	if c.LastRelease != nil {
		since, how = c.LastRelease.At, c.LastRelease.Describe().String()
	}
	switch {
	case len(fit) == 0:
		return health.New(c.Name, health.CauseNoSuccessor, "", "%s has no primary, and no member can be promoted. %s",
			c.Name, unfit)
	case v.Now.Sub(since) > electTime(c):
		return health.New(c.Name, health.CauseNoSuccessor, "check the Patroni log on the eligible replicas",
			"%s has had no primary for %s, although %s could be promoted", c.Name, textutil.FormatAge(v.Now.Sub(since)),
			strings.Join(fit, " and "))
	}
	return health.New(c.Name, health.CauseElecting, "",
		"%[4]s has no primary yet, and Patroni can now promote %[3]s. The old primary was %[1]s. "+
			"It no longer has that role (%[2]s)",
		textutil.OrDefault(c.LastPrimary, "unknown"), how, strings.Join(fit, " or "), c.Name)
}

// electTime is how long healthy members may take to take over: each looks once a
// loop_wait, and a lease lasts a ttl.
func electTime(c *cluster.Cluster) time.Duration {
	return cluster.RenewalTimeout(c.Settings) + time.Duration(min(max(c.Settings.TTL, 30), 3600))*time.Second
}

// tries says whether the holder's host may still be proven off without a person:
// by a witness that has not tried yet. It is also true if other evidence will end the wait.
func tries(v cluster.View, c *cluster.Cluster) bool {
	if c.PendingFence.Attempts == 0 || v.State.HasEvidence(c) {
		return true
	}
	return c.PendingFence.Attempts < len(v.Alive) && len(v.Hosts().AvailableFencers(c.PendingFence.Host)) > 0
}

// guardHealth is for a holder whose lease is dead.
// The rule that decides says whether it goes on by itself (failover) or needs a person (down).
func guardHealth(v cluster.View, c *cluster.Cluster) health.Health {
	g, ver := c.PendingFence, v.Evaluate(c.Name)
	why := ver.Summary
	switch ver.DecisiveRule {
	case "fence.pending", "failover.fence", "fence.unconfirmed":
		if tries(v, c) {
			if g.Attempts > 0 {
				why = fmt.Sprintf("fencing of %s is unconfirmed after %s, and another witness will try next. Last error: %s", g.Host,
					textutil.FormatCount(g.Attempts, "attempt"), g.LastError)
			}
			return health.New(c.Name, health.CauseFencing, "", "%s", why)
		}
		return health.New(c.Name, health.CauseFencingUnconfirmed, "", "%s. Last error: %s", cluster.FormatUnconfirmed(c, g.Attempts), g.LastError)
	case cluster.EvidenceRule(host.EvidenceSyncReplication), cluster.EvidenceRule(host.EvidenceSelfFenced), cluster.EvidenceRule(host.EvidenceAssumed),
		"fence.confirmed", cluster.RuleSettle, cluster.RuleReturned:
		return health.New(c.Name, health.CauseFencing, "", "%s", why)
	case "fence.device":
		return health.New(c.Name, health.CauseFencingUnconfirmed, "", "%s", why)
	case "patroni.managed":
		if silent, _, _ := host.CheckUnreachable(v.Hosts(), g.Host, 0); v.State.CurrentPrimary(c) == c.Primary && !silent {
			return health.New(c.Name, health.CausePaused,
				"if Patroni is not running on the primary, start it with `systemctl restart patroni`",
				"%s is in maintenance mode (Patroni is paused). The lease of primary %s has expired. "+
					"Its PostgreSQL is probably still running, and no replica will be promoted", c.Name, c.Primary)
		}
		return health.New(c.Name, health.CauseFailoverBlocked, "", "%s", why)
	case "candidate.exists", grantableRule, "fence.blast-radius":
		return health.New(c.Name, health.CauseNoSuccessor, "", "%s", why)
	}
	return health.New(c.Name, health.CauseFailoverBlocked, "", "%s", why)
}

// signsOfLoss looks for signs that a holder with a live lease is lost, and for whoever
// replaces it already.
func signsOfLoss(v cluster.View, c *cluster.Cluster) (health.Health, bool) {
	name := c.PrimaryHost
	if a := v.State.PendingPowerOff(name); a != nil && name != "" {
		return health.New(c.Name, health.CauseFencing, "",
			"%s, the host of primary %s, is being powered off: %s", name, c.Primary, a.DecisionReason), true
	}
	var signs []string
	if c.OverdueRenewal != nil {
		signs = append(signs, fmt.Sprintf("its lease renewal is overdue (%s)", c.OverdueRenewal.Detail))
	}
	if silent, _, _ := host.CheckUnreachable(v.Hosts(), name, c.PrimarySince); silent && name != "" {
		signs = append(signs, strings.Join(v.State.UnreachableFrom(v.Now, name, c.PrimarySince), " and ")+" cannot reach "+name)
	}
	if lost, _ := host.CheckSessionsLost(v.Hosts(), name); lost && name != "" {
		signs = append(signs, name+" has lost its connections to the witnesses")
	}
	m := c.MemberNamed(c.Primary)
	run := c.CurrentTransition()
	switch {
	case run != nil && run.Kind == cluster.TransitionSwitchover || c.IsSwitchoverDue(v.State.Wall):
		to := "another member"
		if run != nil && run.To != "" {
			to = run.To
		}
		return health.New(c.Name, health.CauseSwitchover, "", "%s is switching over from %s to %s", c.Name, c.Primary, to), true
	case len(signs) > 0:
		return health.New(c.Name, health.CausePrimaryUnresponsive, "",
			"primary %s may be down. Its lease is still valid, but %s", c.Primary, strings.Join(signs, ", and ")), true
	case m != nil && !m.Healthy():
		return health.New(c.Name, health.CausePrimaryUnhealthy, "check the Patroni log on "+textutil.OrDefault(m.Host, m.Name),
			"primary %s reports that PostgreSQL is in the state %q", c.Primary, m.State), true
	}
	return health.Health{}, false
}

// nextFailure asks what would happen if a healthy holder were lost now.
// It asks the gates of an automatic power-off beforehand, so that a hold is known while there is time to mend it.
func nextFailure(v cluster.View, c *cluster.Cluster) health.Health {
	candidate, _ := ruleCandidate(v.State, c)
	switch {
	case c.Settings.Pause:
		return health.New(c.Name, health.CausePaused, "",
			"%s is in maintenance mode (Patroni is paused) and does not fail over", c.Name)
	case !candidate:
		return health.New(c.Name, health.CauseNoCandidate, "", "no replica could take over if primary %s failed. %s",
			c.Primary, whyUnfit(v, c))
	case !c.ProtectsLeaderKey():
		return health.New(c.Name, health.CauseUnfenced, "",
			"%s is the primary of %s. Fencing is disabled (`fencing: none`), so failover relies on lease expiry alone",
			c.Primary, c.Name)
	}
	return v.NextFailureHealth(c)
}

// whyUnfit says why nobody but the holder could take over.
func whyUnfit(v cluster.View, c *cluster.Cluster) string {
	var out []string
	race := raceOf(v.State, c)
	for _, spec := range c.Spec.Members {
		if m := c.MemberNamed(spec.Name); spec.Name == c.Primary {
			continue
		} else if m == nil {
			why := textutil.Either(v.State.Host(spec.Host).Fenced, "its host is fenced", "it is not connected to the witnesses")
			out = append(out, cluster.FormatIneligible(spec.Name, why))
		} else if why := race.unfit(m); why != "" {
			out = append(out, cluster.FormatIneligible(m.Name, why))
		}
	}
	return cluster.FormatIneligibleList(out)
}
