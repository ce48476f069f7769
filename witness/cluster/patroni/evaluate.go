package patroni

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// Evaluate applies the failover rules to one cluster. It changes no state: it records findings, a
// conclusion for operators and at most one proposed decision in the evaluator.
//
// The rules depend on the primary's lease. A lease is dead when it has expired or was revoked. The
// cluster then has a PendingFence, and the leader key, which names the primary, stays in place
// until the primary is known to have stopped. Deleting that key is called the release, and lets
// Patroni promote a replica. A release requires a confirmed power-off or other evidence that the
// primary cannot commit, such as synchronous replication or an armed watchdog.
func (Kind) Evaluate(eval *cluster.Evaluator) {
	switch c := eval.Cluster; {
	case c.Primary == "":
		evaluateWithoutPrimary(eval)
	case !c.ProtectsLeaderKey():
		eval.AddFinding("policy.fencing", health.No, "", "")
		eval.Conclude("policy.fencing",
			"%s is the primary of %s. Fencing is disabled (`fencing: none`), so failover relies on lease expiry alone",
			c.Primary, c.Name)
	case c.PendingFence != nil:
		evaluateDeadLease(eval)
	default:
		evaluateLiveLease(eval)
	}
}

// NeedsEvaluation reports whether the cluster needs to be evaluated because its leader race may
// still end without a winner, or because a witness reports one of its hosts as down. DryRunEntry is
// set once a race without a winner has been recorded.
func (Kind) NeedsEvaluation(s *cluster.Registry, c *cluster.Cluster) bool {
	if awaitsRaceWinner(s, c) && c.DryRunEntry == 0 {
		return true
	}
	isDown := func(signal host.Signal) bool { return signal.Down }
	return slices.ContainsFunc(c.Spec.Members, func(m cluster.MemberSpec) bool {
		return slices.ContainsFunc(s.Host(m.Host).Signals, isDown)
	})
}

// IsIdle reports whether only the result of a power-off or the expiry of the primary's lease can
// lead to a new decision. The Raft leader skips the evaluation of an idle cluster, unless it has
// former primaries.
func (Kind) IsIdle(view cluster.View, c *cluster.Cluster) bool {
	switch {
	case c.Primary == "":
		return false
	case c.PendingFence != nil:
		return c.PendingFence.Action != "" && !view.State.HasEvidence(c)
	}
	if !watchesSignals(view.State, c) {
		return true
	}
	// A fast failover is possible only if some witness cannot reach the primary's host.
	return len(view.State.UnreachableFrom(view.Now, c.PrimaryHost, c.PrimarySince)) == 0
}

// watchesSignals reports whether signs of a failure are evaluated before the lease expires.
func watchesSignals(s *cluster.Registry, c *cluster.Cluster) bool {
	return s.UsesFastFailover(c.Spec) || c.Spec.FastFailover == cluster.FastFailoverObserve
}

// evaluateWithoutPrimary explains the state of a cluster that has no primary. It never powers a
// host off. If no member wins Patroni's leader race in time, it proposes to record that once.
func evaluateWithoutPrimary(eval *cluster.Evaluator) {
	c := eval.Cluster
	if c.LastPrimary == "" || c.LastRelease == nil {
		text := c.Name + " is configured, but no member has tried to become primary yet"
		eval.AddFinding("primary.present", health.No, fmt.Sprintf("epoch=%d", c.Epoch), text)
		eval.Conclude("primary.present", "%s", text)
		return
	}
	eligible, ineligible := listCandidates(eval.View, c)
	race := "Patroni cannot promote any member. " + ineligible
	advice := ineligible
	if len(eligible) > 0 {
		race = "Patroni can promote " + strings.Join(eligible, " or ")
		advice = "Patroni is allowed to promote " + strings.Join(eligible, " or ") +
			", but has not done so. To find out why, check the Patroni log on the eligible replicas"
		if findBlockAfterRestore(eval.View.State, c, eligible[0]) != nil {
			race = "No replica is promoted until every other member is confirmed off or known not to be the primary"
			advice = race
		}
	}
	text := fmt.Sprintf("%s is no longer the primary of %s (%s). %s",
		c.LastPrimary, c.Name, c.LastRelease.Describe(), race)
	eval.AddFinding("primary.present", health.No, fmt.Sprintf("epoch=%d", c.Epoch), text)
	eval.Conclude("primary.present", "%s", text)
	vacantFor := eval.View.Now.Sub(c.LastRelease.At)
	if !awaitsRaceWinner(eval.View.State, c) || vacantFor < electionTimeout(c) {
		return
	}
	inputs := fmt.Sprintf("eligible=%s since=%s", formatEligible(eligible), textutil.FormatAge(vacantFor))
	eval.AddFinding("race.won", health.No, inputs, "no member has acquired the leader key within the expected time")
	eval.Conclude("race.won", "%s still has no primary. The old primary was %s (%s). %s",
		c.Name, c.LastPrimary, c.LastRelease.Describe(),
		advice)
	// DryRunEntry is set once this is in the log, so it is not recorded at every evaluation.
	if c.DryRunEntry == 0 {
		reason := eval.Verdict.Summary
		if steps := health.FormatSteps(eval.View.Remediation(c.Name).NextSteps); steps != "" {
			reason += ". Next steps: " + steps
		}
		eval.Propose("race.won", reason)
	}
}

// evaluateLiveLease evaluates a primary whose lease is still valid. The only possible action is a
// fast failover, which revokes the lease before it expires.
//
// To avoid the failover of a healthy primary, two independent signals must agree that its host is
// down, and a replica must be able to take over. The witnesses must also be able to stop the
// primary's commits, either through a tested fence device or through synchronous replication.
func evaluateLiveLease(eval *cluster.Evaluator) {
	c := eval.Cluster
	hostName := c.PrimaryHost
	eval.AddFinding("lease.alive", health.Yes, fmt.Sprintf("primary=%s epoch=%d", c.Primary, c.Epoch),
		c.Primary+" is the primary of "+c.Name+", and its lease is valid")
	hostDown, sessionsLost := evaluateFailureSignals(eval)
	if !hostDown {
		eval.AddFinding("fast.agree", health.No, "",
			"there is too little evidence that the primary is down. Fast failover requires two independent signals, "+
				"such as an unreachable host and an overdue lease renewal")
		eval.Conclude("fast.agree",
			"no failover is needed. Primary %s of %s has a valid lease",
			c.Primary, c.Name)
		return
	}
	eval.AddFinding("fast.agree", health.Yes, "", "two independent signals show that "+hostName+" is down")
	if !watchesSignals(eval.View.State, c) {
		eval.AddFinding("fast.policy", health.No, "fast_failover=off",
			"fast failover is off for cluster "+c.Name+", so a failover starts only after the lease expires")
		eval.Conclude("fast.policy",
			"%s appears to be down. Fast failover is off for cluster %s, "+
				"so the witnesses wait for the primary's lease to expire",
			hostName,
			c.Name)
		return
	}
	// Observe mode must pass the same rules, or it would promise more than `fast_failover: on`
	// does.
	if !requireFailoverRules(eval, false) {
		return
	}
	// A host whose requests the witnesses have rejected may only appear to be down.
	if !eval.RequireQuietly(host.CheckNotRejected(eval.View.Hosts(), hostName)) {
		return
	}
	_, synchronous := eval.View.State.EvidenceOf(c, host.EvidenceSyncReplication)
	powerOffAllowed := requirePowerOffRules(eval, hostName)
	if !powerOffAllowed && !synchronous {
		return
	}
	devicesTested, testedFinding := eval.View.State.CheckDevicesTested(hostName)
	if powerOffAllowed {
		eval.Verdict.Findings = append(eval.Verdict.Findings, testedFinding)
	}
	options := fastFailoverOptions{
		canPowerOff:   powerOffAllowed && devicesTested,
		synchronous:   synchronous,
		testedFinding: testedFinding,
	}
	if c.Spec.FastFailover == cluster.FastFailoverObserve {
		reportFastFailover(eval, options)
		return
	}
	proposeFastFailover(eval, options, sessionsLost)
}

// evaluateFailureSignals adds a finding for each of the three signals about the primary's host.
// hostDown is true if a majority of the witnesses cannot reach the host and a second, independent
// signal agrees. sessionsLost is true if the loss of the host's own connections to the witnesses
// counts as that second signal.
func evaluateFailureSignals(eval *cluster.Evaluator) (hostDown, sessionsLost bool) {
	c := eval.Cluster
	// All three signals are evaluated, so that `witnessctl cluster explain` shows each of them.
	unreachable, unreachableFromAll, finding := host.CheckUnreachable(eval.View.Hosts(), c.PrimaryHost, c.PrimarySince)
	eval.Verdict.Findings = append(eval.Verdict.Findings, finding)
	disconnected, finding := host.CheckSessionsLost(eval.View.Hosts(), c.PrimaryHost)
	eval.Verdict.Findings = append(eval.Verdict.Findings, finding)
	renewalOverdue, finding := checkRenewalOverdue(c)
	eval.Verdict.Findings = append(eval.Verdict.Findings, finding)

	// While one witness can still reach the host, Patroni will switch to that witness within one
	// loop. Lost sessions and failed probes are then one signal and not two.
	sessionsLost = disconnected && unreachableFromAll
	hostDown = unreachable && (sessionsLost || renewalOverdue)
	return hostDown, sessionsLost
}

// fastFailoverOptions lists the ways to stop the commits of a primary whose lease is still valid.
type fastFailoverOptions struct {
	// canPowerOff is true if the rules allow a power-off and the host's fence devices are tested.
	canPowerOff bool
	// synchronous is true if the primary cannot commit without its synchronous standbys.
	synchronous bool
	// testedFinding explains whether the fence devices are tested.
	testedFinding health.Finding
}

// reportFastFailover implements `fast_failover: observe`. It concludes what a fast failover would
// do, and proposes a decision without actions that records this in the log once.
func reportFastFailover(eval *cluster.Evaluator, options fastFailoverOptions) {
	c := eval.Cluster
	eval.AddFinding("fast.policy", health.Wait, "fast_failover=observe",
		"with `fast_failover: observe`, the witnesses only report what fast failover would do")
	switch {
	case options.canPowerOff:
		eval.Conclude("fast.policy",
			"%s appears to be down. Fast failover is not enabled. "+
				"If `fast_failover` were `on`, the host would be fenced now and %s would fail over",
			c.PrimaryHost,
			c.Name)
	case options.synchronous:
		eval.Conclude("fast.policy",
			"%s appears to be down. Fast failover is not enabled. "+
				"If `fast_failover` were `on`, %s would fail over to its synchronous standby now",
			c.PrimaryHost, c.Name)
	default:
		eval.Conclude(options.testedFinding.Rule,
			"%s appears to be down. The failover waits for the primary's lease to expire. "+
				"Fencing the host earlier would be unsafe, because %s",
			c.PrimaryHost, options.testedFinding.Text)
	}
	// DryRunEntry is set once this is in the log.
	if c.DryRunEntry == 0 {
		eval.Propose("fast.observe", eval.Verdict.Summary)
	}
}

// proposeFastFailover implements `fast_failover: on` for a primary whose host appears to be down.
// It proposes to revoke the lease and power the host off. If the host cannot be powered off but
// replication is synchronous, it proposes only to revoke the lease. Otherwise the failover waits
// for the lease to expire. sessionsLost selects the second signal that the conclusion names.
func proposeFastFailover(eval *cluster.Evaluator, options fastFailoverOptions, sessionsLost bool) {
	c := eval.Cluster
	hostName := c.PrimaryHost
	eval.AddFinding("fast.policy", health.Yes, "fast_failover=on", "fast failover is on for cluster "+c.Name)
	secondSignal := "its lease renewal is overdue"
	if sessionsLost {
		secondSignal = hostName + " has lost its connections to the witnesses"
	}
	switch {
	case options.canPowerOff:
		eval.Conclude("fast.agree",
			"%s is being fenced for a fast failover. A majority of the witnesses cannot reach the host, and %s",
			hostName, secondSignal)
		eval.Propose("fast.agree", eval.Verdict.Summary, cluster.PlannedAction{
			Kind:        cluster.ActionFenceOff,
			Host:        hostName,
			Member:      c.Primary,
			RevokeLease: true,
		})
	case options.synchronous:
		eval.Conclude("fast.agree",
			"%s appears to be down. A majority of the witnesses cannot reach the host, and %s. The primary's lease "+
				"is being revoked early, so that a synchronous standby can take over",
			hostName, secondSignal)
		eval.Propose("fast.agree", eval.Verdict.Summary, cluster.PlannedAction{
			Kind:   cluster.ActionRevoke,
			Host:   hostName,
			Member: c.Primary,
		})
	default:
		eval.Conclude(options.testedFinding.Rule,
			"%s appears to be down, but the failover waits for the primary's lease to expire. "+
				"Fencing the host earlier would be unsafe, because %s",
			hostName, options.testedFinding.Text)
	}
}

// requireFailoverRules reports whether the cluster passes the rules that apply to every automatic
// failover, whatever its evidence. Patroni must not be paused, and some replica must be eligible,
// allowed to acquire the leader key, and in contact with the witnesses. The rules prevent a
// failover that would stop the primary without replacing it. The first rule that fails becomes the
// conclusion.
func requireFailoverRules(eval *cluster.Evaluator, leaseDead bool) bool {
	view, c := eval.View, eval.Cluster
	if !eval.Require(checkNotPaused(c)) {
		return false
	}
	if !eval.Require(checkCandidateExists(view.State, c)) {
		return false
	}
	if !eval.RequireQuietly(checkCandidatePromotable(view, c)) {
		return false
	}
	return eval.Require(checkCandidateConnected(view, c, leaseDead))
}

// requirePowerOffRules reports whether a host passes the additional rules for an automatic
// power-off. The cluster must use fence devices, the primary's address must match the host, and the
// host must have a device. The power-off must not leave more than half of the cluster off, and must
// not exceed the host's rate limit. The first rule that fails becomes the conclusion.
func requirePowerOffRules(eval *cluster.Evaluator, host string) bool {
	s, c := eval.View.State, eval.Cluster
	if !c.Kind().UsesFenceDevices(c.Spec) {
		return eval.Require(false,
			health.Finding{
				Rule:    "fence.device",
				Verdict: health.No,
				Text: c.Name + " has `fencing: self`, so the witnesses do not power its hosts off. " +
					"A failover must wait for self-fencing or other evidence that the primary has stopped writing",
			})
	}
	if !eval.RequireQuietly(s.CheckPrimaryAddress(host)) {
		return false
	}
	if !eval.Require(s.CheckHasDevice(host)) || !eval.Require(cluster.CheckBlastRadius(s, c, host)) {
		return false
	}
	// A retry is not a new power-off for the rate limit.
	isRetry := c.PendingFence != nil && c.PendingFence.Attempts > 0
	return isRetry || eval.Require(cluster.CheckFenceRate(s, eval.View.Now, host, false))
}

// evaluateDeadLease evaluates a primary whose lease has expired or was revoked, and whose leader
// key is still in place. It pursues the power-off and all other evidence that the primary has
// stopped in parallel, and acts on whichever is ready first. Until then the leader key stays, so
// that no replica is promoted while the primary may still acknowledge commits.
func evaluateDeadLease(eval *cluster.Evaluator) {
	c, pending := eval.Cluster, eval.Cluster.PendingFence
	eval.AddFinding("lease.alive", health.No,
		fmt.Sprintf("primary=%s epoch=%d cause=%s", c.Primary, c.Epoch, pending.Cause),
		fmt.Sprintf("primary %s has lost its lease. "+
			"No replica is promoted until the witnesses know that %[1]s can no longer commit writes",
			c.Primary))
	readyEvidence := eval.ExplainEvidence()
	if pending.Action != "" {
		if readyEvidence != nil && requireFailoverRules(eval, true) {
			eval.ProposeRelease(readyEvidence)
			return
		}
		eval.AddFinding("fence.pending", health.Wait, "action="+pending.Action,
			"the witnesses are trying to fence "+pending.Host)
		if !canFailOverUnattended(eval.View, c) {
			eval.Conclude("fence.pending", "%s", cluster.RetryingText(c, pending.Attempts))
			return
		}
		eval.Conclude("fence.pending", "%s", cluster.FormatAwaitingFence(c))
		return
	}
	// The first rule that fails is the one that operators see. When a block ends, the primary gets
	// one loop to come back before anything else happens.
	if !requireFailoverRules(eval, true) {
		blockFailover(eval)
		return
	}
	if waitsForReconnect(eval) || waitsForReplicaRenewal(eval) {
		return
	}
	if !eval.RequireQuietly(host.CheckNotRejected(eval.View.Hosts(), pending.Host)) {
		blockFailover(eval)
		return
	}
	// A primary whose host answers again gets time to step down or to reclaim its lease.
	if eval.WaitsForReturn() {
		return
	}
	// The first power-off starts before the release, so that the two run in parallel.
	poweringOff := proposePowerOffIfDue(eval)
	if readyEvidence != nil && (!poweringOff || pending.Attempts > 0) {
		eval.ProposeRelease(readyEvidence)
	}
}

// proposePowerOffIfDue proposes the next attempt to power off the primary's host if the rules allow
// one and it is due, and reports whether it did. Otherwise it concludes why the failover is waiting
// or blocked.
func proposePowerOffIfDue(eval *cluster.Evaluator) bool {
	registry := eval.View.State
	c := eval.Cluster
	pending := c.PendingFence
	if !requirePowerOffRules(eval, pending.Host) {
		if !waitsForEvidence(eval) {
			blockFailover(eval)
		}
		return false
	}
	if waitsForLeaseEnd(eval) {
		return false
	}
	if left := pending.RetryAt.Sub(eval.View.Now); pending.Attempts > 0 && left > 0 {
		inputs := fmt.Sprintf("attempts=%d retry_in=%s", pending.Attempts, left.Round(100*time.Millisecond))
		eval.AddFinding("fence.unconfirmed", health.Wait, inputs,
			"the last fencing attempt is unconfirmed: "+pending.LastError.String())
		if !waitsForEvidence(eval) {
			eval.Conclude("fence.unconfirmed", "%s", formatUnconfirmedFencing(eval))
			recordBlockingRule(eval, "fence.unconfirmed")
		}
		return false
	}
	eval.AddFinding("fence.backoff", health.Yes, fmt.Sprintf("attempts=%d", pending.Attempts),
		"the next attempt to fence "+pending.Host+" can start now")
	eval.Conclude("failover.fence", "%s", cluster.FormatFencing(c))
	eval.Propose("failover.fence", eval.Verdict.Summary, cluster.PlannedAction{
		Kind:     cluster.ActionFenceOff,
		Host:     pending.Host,
		Member:   c.Primary,
		Executor: cluster.ExecutorFor(eval.View, pending.Host, pending.Attempts),
		DeferIf:  registry.RetryCondition(pending),
	})
	return true
}

// waitsForEvidence reports whether evidence other than a power-off will allow the release of the
// primary. If so, it concludes that the failover is waiting for that evidence and is not blocked.
func waitsForEvidence(eval *cluster.Evaluator) bool {
	c := eval.Cluster
	for _, evidence := range eval.View.State.Evidence(c) {
		if evidence.Available {
			eval.Conclude(cluster.EvidenceRule(evidence.Kind),
				"%[2]s will fail over after a safety delay, without confirmation that %[1]s is off. "+
					"The failover is allowed because %[3]s",
				c.PendingFence.Host, c.Name, evidence.Reason)
			return true
		}
	}
	return false
}

// waitsForReconnect reports whether the failover waits to give the primary one Patroni loop to
// reconnect, and if so records the wait. The wait follows a block that the primary did not cause,
// such as a network failure of all hosts or Patroni's maintenance mode. It avoids fencing a healthy
// primary at the moment when the block ends.
func waitsForReconnect(eval *cluster.Evaluator) bool {
	c, pending := eval.Cluster, eval.Cluster.PendingFence
	blockJustEnded := pending.BlockedBy == "patroni.managed" || strings.HasPrefix(pending.BlockedBy, "candidate.")
	alreadyWaiting := pending.BlockedBy == cluster.RuleSettle && eval.View.Now < pending.RetryAt
	if !blockJustEnded && !alreadyWaiting {
		return false
	}
	eval.AddFinding(cluster.RuleSettle, health.Wait, fmt.Sprintf("time=%s", cluster.SettleTime(c.Settings)),
		"fencing is delayed, so that the primary has a last chance to reconnect to the witnesses")
	eval.Conclude(cluster.RuleSettle,
		"the failover of %s waits briefly, because the primary may be healthy. Primary %s has %s to reconnect to the "+
			"witnesses. If it does not, its host %s will be fenced",
		c.Name,
		c.Primary, cluster.SettleTime(c.Settings), pending.Host)
	recordBlockingRule(eval, cluster.RuleSettle)
	return true
}

// waitsForLeaseEnd reports whether the power-off must wait until the full TTL of a lease that was
// revoked early has passed, and if so concludes that. The wait applies if the host's fence devices
// are untested. An untested device might power off another machine, and then only the lease
// prevents two primaries, as with plain etcd.
func waitsForLeaseEnd(eval *cluster.Evaluator) bool {
	hostName := eval.Cluster.PendingFence.Host
	left := eval.View.State.RemainingPrimaryTime(hostName, eval.View.Now)
	tested, finding := eval.View.State.CheckDevicesTested(hostName)
	if left == 0 || tested {
		return false
	}
	finding.Verdict = health.Wait
	finding.Inputs = fmt.Sprintf("left=%s", left.Round(100*time.Millisecond))
	eval.Verdict.Findings = append(eval.Verdict.Findings, finding)
	eval.Conclude(finding.Rule,
		"%s will not be fenced until the primary's lease TTL has run out. "+
			"By then, Patroni should have stopped the primary on its own. "+
			"Failing over sooner could be unsafe, because %s",
		hostName, finding.Text)
	return true
}

// formatUnconfirmedFencing returns the message for a failover whose power-off attempts are all
// unconfirmed so far.
func formatUnconfirmedFencing(eval *cluster.Evaluator) string {
	return cluster.FormatUnconfirmed(eval.Cluster, eval.Cluster.PendingFence.Attempts)
}

// blockFailover concludes that the rule that has just failed blocks the failover, and records that
// rule. The leader key stays in place. Meanwhile the primary may reclaim the key, which does not
// count as a new promotion (the epoch stays the same).
func blockFailover(eval *cluster.Evaluator) {
	rule, reason := eval.Verdict.DecisiveRule, eval.Verdict.Summary
	eval.Conclude(rule, "%s", cluster.FormatBlocked(eval.Cluster, reason))
	recordBlockingRule(eval, rule)
}

// recordBlockingRule proposes a decision without actions that records, with the next steps for an
// operator, which rule blocks the failover. The Raft leader evaluates ten times a second, so the
// decision is proposed only when the rule changes.
func recordBlockingRule(eval *cluster.Evaluator, rule string) {
	if eval.Cluster.PendingFence.BlockedBy == rule {
		return
	}
	builder := &cluster.RemediationBuilder{State: eval.View.State, Cluster: eval.Cluster}
	addUnblockSteps(eval.View, builder, rule)
	reason := eval.Verdict.Summary
	if steps := health.FormatSteps(builder.NextSteps); steps != "" {
		reason += ". Next steps: " + steps
	}
	eval.Propose(rule, reason)
}
