package lease

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// NeedsEvaluation reports whether a witness cannot reach the primary's host, which may lead to a fast failover.
func (Kind) NeedsEvaluation(s *cluster.Registry, c *cluster.Cluster) bool {
	return unreachableSignal(s, c) != nil
}

// IsIdle reports whether the leader can skip a cluster: its primary is reachable and has a live
// lease, or only a power-off that is in progress can change anything.
func (Kind) IsIdle(v cluster.View, c *cluster.Cluster) bool {
	if c.PendingFence == nil {
		return len(v.State.UnreachableFrom(v.Now, c.PrimaryHost, c.PrimarySince)) <= len(v.Voters)/2
	}
	return v.State.PendingPowerOff(c.PrimaryHost) != nil && !v.State.HasEvidence(c)
}

// Evaluate acts on an expired lease, and on a primary that is surely gone. For a vacant lease it
// reports what each member would be told.
func (k Kind) Evaluate(j *cluster.Evaluator) {
	s, c := j.View.State, j.Cluster
	switch {
	case c.PendingFence != nil:
		j.AddFinding("lease.alive", health.No, fmt.Sprintf("primary=%s epoch=%d", c.Primary, c.Epoch),
			"primary "+c.Primary+" has lost its lease. No replica is promoted until it is confirmed to have stopped")
		judgeDeadLease(j)
	case c.Primary != "":
		j.AddFinding("lease.alive", health.Yes,
			fmt.Sprintf("primary=%s epoch=%d mode=%s", c.Primary, c.Epoch, cmp.Or(StateOf(c).Latest.Mode, "async")),
			c.Primary+" is the primary of "+c.Name+", and its lease is valid")
		_, f := ruleCandidate(s, c)
		j.Verdict.Findings = append(j.Verdict.Findings, f)
		j.Conclude("lease.alive", "no failover is needed. Primary %s of %s has a valid lease", c.Primary, c.Name)
		judgeFast(j)
	default:
		for _, m := range c.Spec.Members {
			inputs := fmt.Sprintf("member=%s position=%s", m.Name, StateOf(c).Replica(m.Name).Report.Position)
			if err := mayGrant(s, c, m.Name, j.View.Now); err != nil {
				j.AddFinding(err.Rule, health.No, inputs, m.Name+" cannot acquire the lease: "+err.Msg)
			} else {
				j.AddFinding("lease.turn", health.Yes, inputs, m.Name+" is allowed to acquire the lease")
			}
		}
		j.Conclude("primary.present", "%s", k.Health(j.View, c).Reason)
	}
}

// judgeDeadLease pursues the power-off and the guard's time in parallel, and acts on whichever holds first.
func judgeDeadLease(j *cluster.Evaluator) {
	s, c := j.View.State, j.Cluster
	ready := j.ExplainEvidence()
	switch {
	case ready != nil:
		j.ProposeRelease(ready)
	case c.Kind().UsesFenceDevices(c.Spec):
		byPower(j)
	case s.HasEvidence(c):
		j.Conclude("lease.self-fencing", "%s will fail over when self-fencing on %s has had time to stop the service",
			c.Name, c.Primary)
	case checkPromisesCanEnd(c) != nil:
		j.Require(false, health.Finding{Rule: RuleFailsafe, Verdict: health.No, Text: checkPromisesCanEnd(c).Error()})
		hold(j)
	default:
		j.Require(false,
			health.Finding{Rule: "lease.self-fencing", Verdict: health.No, Text: c.Primary +
				" did not have the self-fencing (such as a watchdog) that " + c.Name + " requires"})
		hold(j)
	}
}

// byPower has the host of the holder powered off, if that helps somebody and is not too much.
func byPower(j *cluster.Evaluator) {
	s, c, g, now := j.View.State, j.Cluster, j.Cluster.PendingFence, j.View.Now
	wait := func(rule, format string, args ...any) {
		j.Require(false, health.Finding{Rule: rule, Verdict: health.Wait, Text: fmt.Sprintf(format, args...)})
	}
	if s.PendingPowerOff(g.Host) != nil {
		failed := attempts(s, g.Host).Attempts
		if failed > 0 && heldCause(j.View, c, "fence.pending") == health.CauseFencingUnconfirmed {
			wait("fence.pending", "%s", cluster.RetryingText(c, failed))
			return
		}
		wait("fence.pending", "%[2]s is failing over. A replica will be promoted when %[1]s is confirmed off", g.Host, c.Name)
		return
	}
	if awaitsReleaseAfterReboot(s, c, now) {
		wait(api.RuleLeaseDeferred,
			"%s has rebooted and does not need to be fenced. The lease of %s will be released shortly", g.Host,
			c.Name)
		return
	}
	if !j.RequireQuietly(s.CheckPrimaryAddress(g.Host)) {
		hold(j)
		return
	}
	if !j.Require(s.CheckHasDevice(g.Host)) || !j.Require(ruleCandidate(s, c)) || !j.RequireQuietly(ruleNeighbours(s, c)) || !j.Require(ruleBlast(s, g.Host)) ||
		g.Attempts == 0 && !j.Require(cluster.CheckFenceRate(s, now, g.Host, false)) || !j.RequireQuietly(host.CheckNotRejected(j.View.Hosts(), g.Host)) {
		hold(j)
		return
	}
	if j.WaitsForReturn() {
		return
	}
	proven, f := s.CheckDevicesTested(g.Host)
	switch tries := attempts(s, g.Host); {
	// Members that were all cut off come back one by one.
	case g.BlockedBy == "candidate.exists" || g.BlockedBy == cluster.RuleSettle && now < g.RetryAt:
		wait(cluster.RuleSettle,
			"the failover of %s is no longer blocked. Primary %s has %s to report that it has stopped. "+
				"Otherwise %s will be fenced",
			c.Name, c.Primary, cluster.SettleTime(c.Settings), g.Host)
		hold(j)
	case now < g.Since.Add(time.Duration(c.Spec.GracePeriod)):
		wait("lease.grace", "primary %s has a grace period of %s to report that it has stopped. "+
			"Otherwise %s will be fenced",
			c.Primary, time.Duration(c.Spec.GracePeriod), g.Host)
	case !proven && c.Kind().RemainingPrimaryTime(s, c, c.Primary, now) > 0:
		wait(f.Rule, "%s will be fenced after the primary's lease TTL has run out. Reason for the delay: %s", g.Host, f.Text)
	case tries.Attempts > 0 && (tries != g || now < g.RetryAt):
		wait("fence.unconfirmed", "%s. Last error: %s", cluster.FormatUnconfirmed(c, tries.Attempts), tries.LastError)
		hold(j)
	default:
		j.Conclude("failover.fence", "%s", cluster.FormatFencing(c))
		j.Propose("failover.fence", j.Verdict.Summary, cluster.PlannedAction{
			Kind:     cluster.ActionFenceOff,
			Host:     g.Host,
			Member:   c.Primary,
			Executor: cluster.ExecutorFor(j.View, g.Host, g.Attempts),
			DeferIf:  s.RetryCondition(g),
		})
	}
}

// attempts returns the pending fence that has tried most to power a host off and goes on: one tries for all leases on it, with its pauses.
func attempts(s *cluster.Registry, name string) *cluster.PendingFence {
	most := &cluster.PendingFence{}
	for c := range s.MembersOnHost(name) {
		if g := c.PendingFence; g != nil && g.Host == name && g.Attempts > most.Attempts {
			if ok, _ := ruleCandidate(s, c); ok {
				most = g
			}
		}
	}
	return most
}

// hold records the rule that has settled the verdict, once.
func hold(j *cluster.Evaluator) {
	if j.Cluster.PendingFence.BlockedBy != j.Verdict.DecisiveRule {
		j.Propose(j.Verdict.DecisiveRule, j.Verdict.Summary)
	}
}

// candidates returns who could take over, and why the others could not. One whose renewal is late is none: when the
// witnesses' own network fails, the session of the holder may be the first of all that end.
func candidates(s *cluster.Registry, c *cluster.Cluster) (fit, others []string) {
	for _, m := range c.Spec.Members {
		why := unfitForAll(s, c, m.Host)
		if _, late := s.RemainingTTL(StateOf(c).Replica(m.Name).Session); late && c.PendingFence != nil {
			why = cmp.Or(why, "its lease renewal is overdue too")
		}
		switch {
		case m.Name == c.Primary:
		case why == "":
			fit = append(fit, m.Name)
		default:
			others = append(others, cluster.FormatIneligible(m.Name, why))
		}
	}
	return fit, others
}

// ruleCandidate: could anybody take over?
func ruleCandidate(s *cluster.Registry, c *cluster.Cluster) (bool, health.Finding) {
	if c.Settings.Pause {
		return false, health.Finding{Rule: "candidate.exists", Verdict: health.No, Text: describeMaintenance(c)}
	}
	fit, others := candidates(s, c)
	text := fmt.Sprintf("%s can take over from %s", strings.Join(fit, " and "), c.Primary)
	if len(fit) == 0 {
		text = fmt.Sprintf("no replica of %s can take over from primary %s. %s", c.Name, c.Primary,
			cluster.FormatIneligibleList(others))
	}
	return len(fit) > 0, health.Finding{Rule: "candidate.exists", Verdict: health.VerdictOf(len(fit) > 0), Text: text}
}

// ruleBlast: would that be too many hosts for any lease on it?
func ruleBlast(s *cluster.Registry, name string) (ok bool, f health.Finding) {
	for o := range s.MembersOnHost(name) {
		if ok, f = cluster.CheckBlastRadius(s, o, name); !ok {
			break
		}
	}
	return ok, f
}

// ruleNeighbours: could the other leases that are held on the host move, too?
func ruleNeighbours(s *cluster.Registry, c *cluster.Cluster) (bool, health.Finding) {
	for o, member := range s.MembersOnHost(c.PrimaryHost) {
		if o.Primary != member || o.LacksLivePrimary() {
			continue
		}
		if _, late := s.RemainingTTL(o.PrimaryLease); late {
			continue
		}
		if ok, f := ruleCandidate(s, o); !ok {
			return false, health.Finding{
				Rule: "lease.shared-host", Verdict: health.No,
				Text: fmt.Sprintf("%[1]s is not fenced, because it also runs the healthy primary of %[2]s. "+
					"If %[1]s were powered off, %[2]s could not fail over: %[3]s", c.PrimaryHost, o.Name, f.Text),
			}
		}
	}
	return true, health.Finding{}
}

// EvaluateSwitchover moves a lease in good order. Overriding [cluster.RuleBehind] it also names the successor of a holder that is lost.
func (Kind) EvaluateSwitchover(q *cluster.RequestEvaluator, c *cluster.Cluster) {
	s, to, run := q.State, q.Request.To, c.CurrentTransition()
	refuse := func(rule, format string, args ...any) { q.Decide(rule, fmt.Sprintf(format, args...)).Refuse = true }
	fit, others := candidates(s, c)
	if to == "" && len(fit) > 0 {
		slices.SortStableFunc(fit, func(a, b string) int { return cmp.Compare(ApplyLag(c, a), ApplyLag(c, b)) })
		connected := slices.IndexFunc(fit, func(member string) bool {
			return !isDisconnected(c, member) && unreachableReason(c, member) == ""
		})
		to = fit[max(connected, 0)]
	}
	forced := q.Request.Overrides(cluster.RuleBehind)
	moving, _ := wished(s, c)
	switch {
	case forced && q.Request.To == "":
		refuse("switchover.target", "accepting data loss requires a target. Use --to to name the member whose data is kept")
	case c.LacksLivePrimary() && !forced:
		refuse("switchover.primary",
			"cannot switch over %s, because it has no running primary. Run `witnessctl cluster explain %[1]s` to see the state of the failover",
			c.Name)
	case !c.LacksLivePrimary() && (run != nil || moving != ""):
		refuse("switchover.idle",
			"another failover or switchover of %s is in progress. Wait until it has finished, and follow it with `witnessctl cluster history %[1]s`",
			c.Name)
	case to == "":
		refuse("candidate.exists", "cannot switch over %[2]s, because no replica can take over from %[1]s. %[3]s",
			c.Primary, c.Name, cluster.FormatIneligibleList(others))
	case to == c.Primary:
		refuse("switchover.target", "%s is already the primary of %s", to, c.Name)
	case unready(s, c, to) != "":
		refuse("switchover.target", "%s cannot take over: %s", to, unready(s, c, to))
	case !c.LacksLivePrimary() && ApplyLag(c, to) > 0:
		refuse("switchover.apply-lag",
			"cannot switch over yet, because %[1]s has an apply lag of at least %[2]s. "+
				"After a switchover, clients would be unable to write until %[1]s has caught up. "+
				"Wait until the lag is gone, and repeat the switchover", to, ApplyLag(c, to))
	case !forced && isDisconnected(c, to):
		refuse("switchover.target", "%s cannot take over, because it is not replicating from %s%s. Repair replication, "+
			"and repeat the switchover", to, c.Primary, textutil.ReasonSuffix(StateOf(c).Replica(to).Report.LinkError))
	case !forced && unreachableReason(c, to) != "":
		refuse("switchover.target", "%s cannot take over: %s", to, unreachableReason(c, to))
	case !forced && unfitForAll(s, c, c.Spec.Member(to).Host) != "" && behind(c, to) == "":
		refuse("lease.group", "%s cannot take over: %s", to, unfitForAll(s, c, c.Spec.Member(to).Host))
	default:
		why := behind(c, to)
		if c.Primary == "" {
			why = cmp.Or(why, unheard(s, c, to), unsettled(s, c, to, q.View.Now))
		}
		if q.Require(why == "", health.Finding{Rule: cluster.RuleBehind, Verdict: health.VerdictOf(why == ""), Text: textutil.Either(why == "", to+" has the data that is required for a promotion", "promoting "+to+" could lose writes: "+why)}) && q.RequireApproval() {
			q.Decide("switchover.request",
				fmt.Sprintf("%s requested a switchover of %s to %s%s", q.Request.By, c.Name, to, message.Comment(q.Request.Reason)),
				cluster.PlannedAction{Kind: cluster.ActionSwitchover, Member: c.Primary, To: to})
		}
	}
}
