package lease

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// NeedsEvaluation reports whether a witness cannot reach the primary's host, which may lead to a
// fast failover.
func (Kind) NeedsEvaluation(s *cluster.Registry, c *cluster.Cluster) bool {
	return unreachableSignal(s, c) != nil
}

// IsIdle reports whether the Raft leader can skip the evaluation of a cluster. This is the case if
// the primary has a live lease and no majority of the witnesses finds it unreachable, or if only a
// power-off that is already in progress can change anything.
func (Kind) IsIdle(v cluster.View, c *cluster.Cluster) bool {
	if c.PendingFence == nil {
		return len(v.State.UnreachableFrom(v.Now, c.PrimaryHost, c.PrimarySince)) <= len(v.Voters)/2
	}
	return v.State.PendingPowerOff(c.PrimaryHost) != nil && !v.State.HasEvidence(c)
}

// Evaluate decides whether the cluster needs a failover, and records the findings and any proposed
// action in eval. It acts on a primary that has lost its lease, or whose host is clearly down. If
// there is no primary, it only reports whether each member may acquire the lease.
func (k Kind) Evaluate(eval *cluster.Evaluator) {
	s, c := eval.View.State, eval.Cluster
	switch {
	case c.PendingFence != nil:
		eval.AddFinding("lease.alive", health.No, fmt.Sprintf("primary=%s epoch=%d", c.Primary, c.Epoch),
			"primary "+c.Primary+" has lost its lease. No replica is promoted until that primary is confirmed to "+
				"have stopped")
		evaluateDeadLease(eval)
	case c.Primary != "":
		eval.AddFinding("lease.alive", health.Yes,
			fmt.Sprintf("primary=%s epoch=%d mode=%s", c.Primary, c.Epoch, cmp.Or(StateOf(c).Latest.Mode, "async")),
			c.Primary+" is the primary of "+c.Name+", and its lease is valid")
		_, f := ruleCandidate(s, c)
		eval.Verdict.Findings = append(eval.Verdict.Findings, f)
		eval.Conclude("lease.alive", "no failover is needed. Primary %s of %s has a valid lease", c.Primary, c.Name)
		evaluateFastFailover(eval)
	default:
		for _, m := range c.Spec.Members {
			inputs := fmt.Sprintf("member=%s position=%s", m.Name, StateOf(c).Replica(m.Name).Report.Position)
			if err := checkPromotionAt(s, c, m.Name, eval.View.Now); err != nil {
				eval.AddFinding(err.Rule, health.No, inputs, m.Name+" cannot acquire the lease. Reason: "+err.Msg)
			} else {
				eval.AddFinding("lease.turn", health.Yes, inputs, m.Name+" is allowed to acquire the lease")
			}
		}
		eval.Conclude("primary.present", "%s", k.Health(eval.View, c).Reason)
	}
}

// evaluateDeadLease handles a primary that has lost its lease but may still be running. It pursues
// a power-off and waits for self-fencing in parallel, and proposes to release the lease on
// whichever evidence is available first.
//
// Invariant: the lease is not released without evidence that the primary has stopped, because a
// successor would otherwise be a second primary.
func evaluateDeadLease(eval *cluster.Evaluator) {
	s, c := eval.View.State, eval.Cluster
	ready := eval.ExplainEvidence()
	switch {
	case ready != nil:
		eval.ProposeRelease(ready)
	case c.Kind().UsesFenceDevices(c.Spec):
		evaluatePowerOff(eval)
	case IsMultiPrimary(c):
		eval.Require(false, health.Finding{
			Rule:    "lease.self-fencing",
			Verdict: health.No,
			Text: c.Primary + " may still be accepting writes, separately from the other Galera node. " +
				"The witnesses do not power off the hosts of this cluster. Check manually whether that server has " +
				"stopped",
		})
		recordBlockingRule(eval)
	case s.HasEvidence(c):
		eval.Conclude("lease.self-fencing",
			"%s will fail over after a delay. The delay gives %s time to stop its own service (self-fencing)",
			c.Name, c.Primary)
	case checkPromisesCanEnd(c) != nil:
		// The primary may be running in failsafe mode, and the witnesses cannot learn when its
		// replicas stop allowing that.
		eval.Require(false, health.Finding{
			Rule:    RuleFailsafe,
			Verdict: health.No,
			Text:    checkPromisesCanEnd(c).Error(),
		})
		recordBlockingRule(eval)
	case s.IgnoresWatchdog(c, c.PrimaryHost):
		eval.Require(false, health.Finding{
			Rule:    "lease.self-fencing",
			Verdict: health.No,
			Text:    c.Primary + " may still be running, and " + cluster.DescribeIgnoredWatchdog(c.PrimaryHost),
		})
		recordBlockingRule(eval)
	default:
		required := "a hardware watchdog"
		if c.Spec.SelfFencing == string(api.SelfFencingSoftware) {
			required = "self-fencing"
		}
		eval.Require(false, health.Finding{
			Rule:    "lease.self-fencing",
			Verdict: health.No,
			Text: fmt.Sprintf("%s may still be running. The witnesses cannot rely on %s to stop it. "+
				"The failover waits until the primary reports that it has stopped, or %s is confirmed off",
				c.Primary, required, c.PrimaryHost),
		})
		recordBlockingRule(eval)
	}
}

// evaluatePowerOff proposes to power off the host of a primary that has lost its lease. If the
// power-off is unsafe, would not help, or has to wait, the verdict records the reason instead.
func evaluatePowerOff(eval *cluster.Evaluator) {
	s, c := eval.View.State, eval.Cluster
	pending := c.PendingFence
	now := eval.View.Now
	wait := func(rule, format string, args ...any) {
		eval.Require(false, health.Finding{Rule: rule, Verdict: health.Wait, Text: fmt.Sprintf(format, args...)})
	}
	if s.PendingPowerOff(pending.Host) != nil {
		failed := leadingPendingFence(s, pending.Host).Attempts
		if failed > 0 && pendingFenceCause(eval.View, c, "fence.pending") == health.CauseFencingUnconfirmed {
			wait("fence.pending", "%s", cluster.RetryingText(c, failed))
			return
		}
		wait("fence.pending", "%s", cluster.FormatAwaitingFence(c))
		return
	}
	// The primary's host has rebooted and has asked to release the lease. That release is deferred
	// until self-fencing would have stopped the old boot, and makes a power-off unnecessary.
	if awaitsReleaseAfterReboot(s, c, now) {
		wait(api.RuleLeaseDeferred,
			"%s has rebooted and does not need to be fenced. The lease of cluster %s will be released after a "+
				"short safety wait. An eligible member can then be promoted",
			pending.Host, c.Name)
		return
	}
	if !passesPowerOffRules(eval) {
		recordBlockingRule(eval)
		return
	}
	if eval.WaitsForReturn() {
		return
	}
	isTested, testedFinding := s.CheckDevicesTested(pending.Host)
	leading := leadingPendingFence(s, pending.Host)
	wasWithoutCandidate := pending.BlockedBy == "candidate.exists"
	isSettling := pending.BlockedBy == cluster.RuleSettle && now < pending.RetryAt
	switch {
	case wasWithoutCandidate || isSettling:
		// Members that were all cut off come back one by one, so the primary may be about to
		// return.
		wait(cluster.RuleSettle,
			"the failover of %s waits briefly, because fencing may be unnecessary. Primary %s has %s to reconnect "+
				"and to report that it has stopped. Otherwise %s will be fenced",
			c.Name, c.Primary, cluster.SettleTime(c.Settings), pending.Host)
		recordBlockingRule(eval)
	case now < pending.Since.Add(time.Duration(c.Spec.GracePeriod)):
		wait("lease.grace", "primary %s has a grace period of %s to report that it has stopped. "+
			"Otherwise %s will be fenced",
			c.Primary, time.Duration(c.Spec.GracePeriod), pending.Host)
	case !isTested && c.Kind().RemainingPrimaryTime(s, c, c.Primary, now) > 0:
		// An untested device might power off another machine, so its result proves nothing while
		// the primary may still be serving.
		wait(testedFinding.Rule,
			"%s will not be fenced until the primary's lease TTL has run out. "+
				"The wait gives the primary time to stop itself. It is needed because %s",
			pending.Host, testedFinding.Text)
	case leading.Attempts > 0 && (leading != pending || now < pending.RetryAt):
		// Another cluster on the host makes the attempts, or the next attempt is not due yet.
		wait("fence.unconfirmed", "%s. Last error: %s", s.DescribeUnconfirmed(c, leading.Attempts), leading.LastError)
		recordBlockingRule(eval)
	default:
		eval.Conclude("failover.fence", "%s", cluster.FormatFencing(c))
		eval.Propose("failover.fence", eval.Verdict.Summary, cluster.PlannedAction{
			Kind:     cluster.ActionFenceOff,
			Host:     pending.Host,
			Member:   c.Primary,
			Executor: cluster.ExecutorFor(eval.View, pending.Host, pending.Attempts),
			DeferIf:  s.RetryCondition(pending),
		})
	}
}

// passesPowerOffRules reports whether the host of a primary that has lost its lease may be powered
// off. The first rule that fails decides the verdict.
func passesPowerOffRules(eval *cluster.Evaluator) bool {
	s, c := eval.View.State, eval.Cluster
	pending := c.PendingFence

	// The power-off must be able to stop the primary.
	if !eval.RequireQuietly(s.CheckPrimaryAddress(pending.Host)) {
		return false
	}
	if !eval.Require(s.CheckHasDevice(pending.Host)) {
		return false
	}

	// The power-off must lead to a failover, and must not take other clusters down.
	if !eval.Require(ruleCandidate(s, c)) {
		return false
	}
	if !eval.RequireQuietly(ruleSharedHost(s, c)) {
		return false
	}
	if !eval.Require(ruleBlastRadius(s, pending.Host)) {
		return false
	}

	// The rate limit applies only to the first attempt.
	if pending.Attempts == 0 && !eval.Require(cluster.CheckFenceRate(s, eval.View.Now, pending.Host, false)) {
		return false
	}

	// The witnesses must not have caused the missed renewal by rejecting the host's requests.
	return eval.RequireQuietly(host.CheckNotRejected(eval.View.Hosts(), pending.Host))
}

// leadingPendingFence returns the pending fence with the most attempts to power off the named host,
// among the clusters that have a candidate and therefore keep trying. That fence makes the attempts
// for all leases on the host, so that the pauses between attempts apply to all of them. If there
// has been no attempt, the result is an empty PendingFence, and never nil.
func leadingPendingFence(s *cluster.Registry, name string) *cluster.PendingFence {
	most := &cluster.PendingFence{}
	for c := range s.MembersOnHost(name) {
		if pending := c.PendingFence; pending != nil && pending.Host == name && pending.Attempts > most.Attempts {
			if ok, _ := ruleCandidate(s, c); ok {
				most = pending
			}
		}
	}
	return most
}

// recordBlockingRule proposes a decision without actions that records which rule blocks the
// failover. It proposes nothing if that rule is already recorded, to avoid repeated log entries.
func recordBlockingRule(eval *cluster.Evaluator) {
	if eval.Cluster.PendingFence.BlockedBy != eval.Verdict.DecisiveRule {
		eval.Propose(eval.Verdict.DecisiveRule, eval.Verdict.Summary)
	}
}

// findCandidates returns the members that could take over from the primary, and for each other
// replica a text that explains why it could not.
//
// After the primary has lost its lease, a member whose own renewal is overdue is not a candidate.
// If the network of the witnesses fails, all sessions expire, and the primary's may merely be the
// first.
func findCandidates(s *cluster.Registry, c *cluster.Cluster) (eligible, others []string) {
	for _, m := range c.Spec.Members {
		err := checkEligibleForGroup(s, c, m.Host)
		// A session has a checkpoint of its remaining TTL only if it has not been renewed for a
		// while.
		_, isOverdue := s.RemainingTTL(StateOf(c).Replica(m.Name).Session)
		if err == nil && isOverdue && c.PendingFence != nil {
			err = errors.New("its heartbeat to the witnesses is overdue, so it may also be down or unreachable")
		}
		switch {
		case m.Name == c.Primary:
		case err == nil:
			eligible = append(eligible, m.Name)
		default:
			others = append(others, cluster.FormatIneligible(m.Name, err.Error()))
		}
	}
	return eligible, others
}

// ruleCandidate requires that some member could take over from the primary, which is never the case
// in maintenance mode. Without a candidate, fencing the primary would not restore service.
func ruleCandidate(s *cluster.Registry, c *cluster.Cluster) (bool, health.Finding) {
	if c.Settings.Pause {
		return false, health.Finding{Rule: "candidate.exists", Verdict: health.No, Text: describeMaintenance(c)}
	}
	eligible, others := findCandidates(s, c)
	text := fmt.Sprintf("%s can take over from %s", strings.Join(eligible, " and "), c.Primary)
	if len(eligible) == 0 {
		text = describeNoCandidate(c, others)
	}
	return len(eligible) > 0, health.Finding{
		Rule:    "candidate.exists",
		Verdict: health.VerdictOf(len(eligible) > 0),
		Text:    text,
	}
}

// describeNoCandidate says that no replica can take over. reasons has one sentence for each replica.
func describeNoCandidate(c *cluster.Cluster, reasons []string) string {
	return fmt.Sprintf("no replica of %s can take over from primary %s. %s", c.Name, c.Primary,
		cluster.FormatIneligibleList(reasons))
}

// ruleBlastRadius requires that powering off the named host leaves no cluster on it with too many
// hosts off. It returns the finding of the first cluster that fails, or else of the last one.
func ruleBlastRadius(s *cluster.Registry, name string) (ok bool, f health.Finding) {
	for o := range s.MembersOnHost(name) {
		if ok, f = cluster.CheckBlastRadius(s, o, name); !ok {
			break
		}
	}
	return ok, f
}

// ruleSharedHost requires that every cluster with a healthy primary on the host of c's primary
// could fail over too. Otherwise the power-off would take down a working cluster. A primary whose
// lease is lost or whose renewal is overdue does not count as healthy.
func ruleSharedHost(s *cluster.Registry, c *cluster.Cluster) (bool, health.Finding) {
	for other, member := range s.MembersOnHost(c.PrimaryHost) {
		if other.Primary != member || other.LacksLivePrimary() {
			continue
		}
		// A lease has a checkpoint of its remaining TTL only if its renewal is overdue.
		if _, late := s.RemainingTTL(other.PrimaryLease); late {
			continue
		}
		if ok, f := ruleCandidate(s, other); !ok {
			return false, health.Finding{
				Rule: "lease.shared-host", Verdict: health.No,
				Text: fmt.Sprintf("host %[1]s cannot be fenced, because that would cause an outage of cluster %[2]s. "+
					"The host also runs the healthy primary of %[2]s, and that cluster cannot fail over now. "+
					"Fix this problem first: %[3]s",
					c.PrimaryHost, other.Name, f.Text),
			}
		}
	}
	return true, health.Finding{}
}

// EvaluateSwitchover refuses or accepts a request for a graceful switchover. If the request names
// no target, the best candidate is chosen. A request that overrides [cluster.RuleBehind] accepts
// data loss, and can also name the successor of a primary that is down.
func (Kind) EvaluateSwitchover(eval *cluster.RequestEvaluator, c *cluster.Cluster) {
	s := eval.State
	to := eval.Request.To
	transition := c.CurrentTransition()
	refuse := func(rule, format string, args ...any) { eval.Decide(rule, fmt.Sprintf(format, args...)).Refuse = true }
	eligible, others := findCandidates(s, c)
	if to == "" && len(eligible) > 0 {
		to = chooseSwitchoverTarget(c, eligible)
	}
	forced := eval.Request.Overrides(cluster.RuleBehind)
	moving, _ := switchoverTarget(s, c)
	switch {
	case forced && eval.Request.To == "":
		refuse("switchover.target",
			"a switchover that accepts data loss requires a target. Use --to to name the member to promote")
	case c.LacksLivePrimary() && !forced:
		refuse("switchover.primary",
			"cannot switch over %s, because it has no running primary. "+
				"Run `witnessctl cluster explain %[1]s` to see the state of the failover",
			c.Name)
	case !c.LacksLivePrimary() && (transition != nil || moving != ""):
		refuse("switchover.idle",
			"another failover or switchover of %s is in progress. "+
				"Wait until it has finished. To see its progress, run `witnessctl cluster history %[1]s`",
			c.Name)
	case to == "":
		refuse("candidate.exists", "cannot switch over %[2]s, because no replica can take over from %[1]s. %[3]s",
			c.Primary, c.Name, cluster.FormatIneligibleList(others))
	case to == c.Primary:
		refuse("switchover.target", "%s is already the primary of %s", to, c.Name)
	case checkReady(s, c, to) != nil:
		refuse("switchover.target", "%s cannot take over: %s", to, checkReady(s, c, to))
	case s.CheckGroupResidency(c, to) != nil:
		refuse(cluster.RuleResidency, "%s cannot take over: %s", to, s.CheckGroupResidency(c, to))
	case !c.LacksLivePrimary() && ApplyLag(c, to) > 0:
		refuse("switchover.apply-lag",
			"cannot switch over yet, because %[1]s has an apply lag of at least %[2]s. "+
				"After a switchover, clients would be unable to write until %[1]s has caught up. "+
				"Wait until the lag is gone, and repeat the switchover", to, ApplyLag(c, to))
	case !forced && isDisconnected(c, to):
		refuse("switchover.target",
			"%s cannot take over, because it is not replicating from %s. "+
				"Repair replication, and repeat the switchover%s",
			to, c.Primary, linkErrorSuffix(StateOf(c).Replica(to)))
	case !forced && checkServiceReachable(c, to) != nil:
		refuse("switchover.target", "%s cannot take over: %s", to, checkServiceReachable(c, to))
	case !forced && checkEligibleForGroup(s, c, c.Spec.Member(to).Host) != nil && checkReplicaCaughtUp(c, to) == nil:
		refuse("lease.group", "%s cannot take over: %s", to, checkEligibleForGroup(s, c, c.Spec.Member(to).Host))
	default:
		if !eval.Require(ruleTargetHasData(s, c, to, eval.View.Now)) {
			return
		}
		if !eval.RequireApproval() {
			return
		}
		eval.Decide("switchover.request",
			fmt.Sprintf("%s requested a switchover of %s to %s%s",
				eval.Request.By, c.Name, to, message.CommentSentence(eval.Request.Reason)),
			cluster.PlannedAction{Kind: cluster.ActionSwitchover, Member: c.Primary, To: to})
	}
}

// chooseSwitchoverTarget returns the member with the lowest apply lag among the eligible members
// that are replicating and reachable. If there is none, it returns the eligible member with the
// lowest apply lag. It sorts eligible, which must not be empty.
func chooseSwitchoverTarget(c *cluster.Cluster, eligible []string) string {
	slices.SortStableFunc(eligible, func(a, b string) int { return cmp.Compare(ApplyLag(c, a), ApplyLag(c, b)) })
	for _, member := range eligible {
		if !isDisconnected(c, member) && checkServiceReachable(c, member) == nil {
			return member
		}
	}
	return eligible[0]
}

// ruleTargetHasData requires that promoting the target of a switchover passes the data loss rules
// in grant.go. The target must be caught up. If the cluster has no primary, the other members must
// also have reported where necessary, and the positions must have been read after the last epoch
// ended.
func ruleTargetHasData(s *cluster.Registry, c *cluster.Cluster, to string, now entry.Time) (bool, health.Finding) {
	err := checkReplicaCaughtUp(c, to)
	if err == nil && c.Primary == "" {
		err = checkAllMembersReported(s, c, to)
	}
	if err == nil && c.Primary == "" {
		err = checkPositionsFinal(s, c, to, now)
	}
	hasData := err == nil
	text := to + " has the data that is required for a promotion"
	if !hasData {
		text = "promoting " + to + " could lose writes. Reason: " + err.Error()
	}
	return hasData, health.Finding{Rule: cluster.RuleBehind, Verdict: health.VerdictOf(hasData), Text: text}
}
