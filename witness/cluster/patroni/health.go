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
	case c.Holder == "":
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
	if c.Last == "" && c.Epoch == 0 {
		return health.Of(c.Name, health.CauseNeverHeld, "start Patroni with the witnesses as its `etcd3: hosts:`", "nobody has held %s yet; the first member to ask is granted", c.Name)
	}
	fit, unfit := racers(v, c)
	since, how := c.Settle, "restored"
	if c.Release != nil {
		since, how = c.Release.At, string(c.Release.Grade)
	}
	switch {
	case len(fit) == 0:
		return health.Of(c.Name, health.CauseNoSuccessor, "", "nobody holds %s, and no member can take over: %s", c.Name, unfit)
	case v.Now.Sub(since) > electTime(c):
		return health.Of(c.Name, health.CauseNoSuccessor, "look at the log of Patroni there", "nobody has taken %s over for %s, though %s could", c.Name, textutil.Span(v.Now.Sub(since)), strings.Join(fit, " and "))
	}
	return health.Of(c.Name, health.CauseElecting, "", "%s is released (%s); %s can take over, and asks for the leader key of %s", textutil.OrName(c.Last, "its last holder"), how, strings.Join(fit, " or "), c.Name)
}

// electTime is how long healthy members may take to take over: each looks once a
// loop_wait, and a lease lasts a ttl.
func electTime(c *cluster.Cluster) time.Duration {
	return cluster.RenewalLimit(c.Settings) + time.Duration(min(max(c.Settings.TTL, 30), 3600))*time.Second
}

// tries says whether the holder's host may still be proven off without a person:
// by a witness that has not tried yet. It is also true if other evidence will end the wait.
func tries(v cluster.View, c *cluster.Cluster) bool {
	if c.PendingFence.Attempts == 0 || v.State.HasEvidence(c) {
		return true
	}
	return c.PendingFence.Attempts < len(v.Alive) && len(v.Hosts().AbleToFence(c.PendingFence.Host)) > 0
}

// guardHealth is for a holder whose lease is dead.
// The rule that decides says whether it goes on by itself (failover) or needs a person (down).
func guardHealth(v cluster.View, c *cluster.Cluster) health.Health {
	g, ver := c.PendingFence, v.Judge(c.Name)
	why := ver.Sentence
	switch ver.Decisive {
	case "fence.pending", "guard.fence", "fence.unproven":
		if tries(v, c) {
			if g.Attempts > 0 {
				why = fmt.Sprintf("%s is not proven off after %s (%s); the next witness tries", g.Host, textutil.Count(g.Attempts, "attempt"), g.LastWhy)
			}
			return health.Of(c.Name, health.CauseFencing, "", "%s", why)
		}
		return health.Of(c.Name, health.CauseUnproven, "", "%s, the host of %s, is not proven off after %s, so nobody else is granted %s: %s", g.Host, c.Holder, textutil.Count(g.Attempts, "attempt"), c.Name, g.LastWhy)
	case cluster.EvidenceRule(host.GradeSync), cluster.EvidenceRule(host.GradeSelf), cluster.EvidenceRule(host.GradeAssumed),
		"fence.proven", cluster.SettleRule, cluster.RuleReturned:
		return health.Of(c.Name, health.CauseFencing, "", "%s", why)
	case "fence.device":
		return health.Of(c.Name, health.CauseUnproven, "", "%s", why)
	case "patroni.managed":
		if silent, _, _ := host.RuleReach(v.Hosts(), g.Host, 0); v.State.Leads(c) == c.Holder && !silent {
			return health.Of(c.Name, health.CausePaused, "if its Patroni does not run, start it there: `systemctl restart patroni`",
				"%s is in Patroni's maintenance mode (pause), and the lease of %s has ended: its PostgreSQL runs on there, as far as is known, and nobody else gets the key", c.Name, c.Holder)
		}
		return health.Of(c.Name, health.CauseHeld, "", "%s", why)
	case "candidate.exists", grantableRule, "fence.blast-radius":
		return health.Of(c.Name, health.CauseNoSuccessor, "", "%s", why)
	}
	return health.Of(c.Name, health.CauseHeld, "", "%s", why)
}

// signsOfLoss looks for signs that a holder with a live lease is lost, and for whoever
// replaces it already.
func signsOfLoss(v cluster.View, c *cluster.Cluster) (health.Health, bool) {
	name := c.HolderHost
	if a := v.State.PoweringOff(name); a != nil && name != "" {
		return health.Of(c.Name, health.CauseFencing, "", "%s, on which %s holds %s, is being powered off: %s", name, c.Holder, c.Name, a.Why), true
	}
	var signs []string
	if c.Overdue != nil {
		signs = append(signs, fmt.Sprintf("it misses its renewal (%s)", c.Overdue.Detail))
	}
	if silent, _, _ := host.RuleReach(v.Hosts(), name, c.HolderSince); silent && name != "" {
		signs = append(signs, strings.Join(v.State.SilentTo(v.Now, name, c.HolderSince), " and ")+" cannot connect to "+name)
	}
	if lost, _ := host.RuleSession(v.Hosts(), name); lost && name != "" {
		signs = append(signs, name+" keeps no connection to the witnesses")
	}
	m := c.MemberNamed(c.Holder)
	run := c.Current()
	switch {
	case run != nil && run.Kind == cluster.RunSwitchover || c.Switching(v.State.Wall):
		to := "another member"
		if run != nil && run.To != "" {
			to = run.To
		}
		return health.Of(c.Name, health.CauseSwitchover, "", "%s moves from %s to %s", c.Name, c.Holder, to), true
	case len(signs) > 0:
		return health.Of(c.Name, health.CauseSilent, "", "%s holds %s with a live lease and may be gone: %s", c.Holder, c.Name, strings.Join(signs, "; ")), true
	case m != nil && !m.Healthy():
		return health.Of(c.Name, health.CauseUnwell, "look at the log of Patroni on "+textutil.OrName(m.Host, m.Name), "%s holds %s and says of its database: %s", c.Holder, c.Name, m.State), true
	}
	return health.Health{}, false
}

// nextFailure asks what would happen if a healthy holder were lost now.
// It asks the gates of an automatic power-off beforehand, so that a hold is known while there is time to mend it.
func nextFailure(v cluster.View, c *cluster.Cluster) health.Health {
	candidate, _ := ruleCandidate(v.State, c)
	switch {
	case c.Settings.Pause:
		return health.Of(c.Name, health.CausePaused, "", "%s is in Patroni's maintenance mode (pause): it does not fail over", c.Name)
	case !candidate:
		return health.Of(c.Name, health.CauseNoCandidate, "", "no member could take over from %s: %s", c.Holder, whyUnfit(v, c))
	case !c.Guarded():
		return health.Of(c.Name, health.CauseUnfenced, "", "%s holds %s; fencing is none, so its lease ends as in etcd and nothing is powered off", c.Holder, c.Name)
	}
	return v.NextFailure(c)
}

// whyUnfit says why nobody but the holder could take over.
func whyUnfit(v cluster.View, c *cluster.Cluster) string {
	var out []string
	race := raceOf(v.State, c)
	for _, spec := range c.Spec.Members {
		if m := c.MemberNamed(spec.Name); spec.Name == c.Holder {
			continue
		} else if m == nil {
			out = append(out, spec.Name+": "+textutil.Either(v.State.Host(spec.Host).Fenced, "its host is fenced", "does not report"))
		} else if why := race.unfit(m); why != "" {
			out = append(out, m.Name+": "+why)
		}
	}
	if len(out) == 0 {
		return "it has no other member"
	}
	return textutil.Some(out, 5)
}
