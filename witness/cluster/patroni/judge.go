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

// Evaluate has the rules for each state of a holder's life.
func (Kind) Evaluate(j *cluster.Evaluator) {
	switch c := j.Cluster; {
	case c.Primary == "":
		judgeVacant(j)
	case !c.ProtectsLeaderKey():
		j.AddFinding("policy.fencing", health.No, "", "")
		j.Conclude("policy.fencing",
			"%s is the primary of %s. Fencing is disabled (`fencing: none`), so failover relies on lease expiry alone",
			c.Primary, c.Name)
	case c.PendingFence != nil:
		judgePendingFence(j)
	default:
		judgeLiving(j)
	}
}

// NeedsEvaluation is so while a race may end without a winner, or a witness misses a host.
func (Kind) NeedsEvaluation(s *cluster.Registry, c *cluster.Cluster) bool {
	down := func(sig host.Signal) bool { return sig.Down }
	return unwon(s, c) && c.DryRunEntry == 0 ||
		slices.ContainsFunc(c.Spec.Members, func(m cluster.MemberSpec) bool { return slices.ContainsFunc(s.Host(m.Host).Signals, down) })
}

// IsIdle reports whether only the result of a power-off or the end of the lease can lead to a plan.
func (Kind) IsIdle(v cluster.View, c *cluster.Cluster) bool {
	switch {
	case c.Primary == "":
		return false
	case c.PendingFence != nil:
		return c.PendingFence.Action != "" && !v.State.HasEvidence(c)
	}
	return !watchesSignals(v.State, c) || len(v.State.UnreachableFrom(v.Now, c.PrimaryHost, c.PrimarySince)) == 0
}

// watchesSignals reports whether signs of a failure are evaluated before the lease expires.
func watchesSignals(s *cluster.Registry, c *cluster.Cluster) bool {
	return s.UsesFastFailover(c.Spec) || c.Spec.FastFailover == cluster.FastFailoverObserve
}

// judgeVacant powers nobody off. It only notices a race that nobody wins, and records that once.
func judgeVacant(j *cluster.Evaluator) {
	c := j.Cluster
	if c.LastPrimary == "" || c.LastRelease == nil {
		text := c.Name + " is configured, but no member has tried to become primary yet"
		j.AddFinding("primary.present", health.No, fmt.Sprintf("epoch=%d", c.Epoch), text)
		j.Conclude("primary.present", "%s", text)
		return
	}
	fit, unfit := racers(j.View, c)
	race := textutil.Either(len(fit) > 0, "Patroni can promote "+strings.Join(fit, " or "),
		"Patroni cannot promote any member. "+unfit)
	text := fmt.Sprintf("%s is no longer the primary of %s (%s). %s", c.LastPrimary, c.Name, c.LastRelease.Describe(), race)
	j.AddFinding("primary.present", health.No, fmt.Sprintf("epoch=%d", c.Epoch), text)
	j.Conclude("primary.present", "%s", text)
	if !unwon(j.View.State, c) || j.View.Now.Sub(c.LastRelease.At) < electTime(c) {
		return
	}
	j.AddFinding("race.won", health.No,
		fmt.Sprintf("eligible=%s since=%s", strings.Join(fit, ","), textutil.FormatAge(j.View.Now.Sub(c.LastRelease.At))),
		"no member has acquired the leader key within the expected time")
	j.Conclude("race.won", "%s has had no primary since %s lost that role (%s). %s", c.Name, c.LastPrimary, c.LastRelease.Describe(),
		textutil.Either(len(fit) > 0,
			"Patroni could promote "+strings.Join(fit, " or ")+", so check the Patroni log there", unfit))
	if c.DryRunEntry == 0 { // recorded once, not at each look
		why := j.Verdict.Summary
		if do := health.FormatSteps(j.View.Remediation(c.Name).NextSteps); do != "" {
			why += ". Next steps: " + do
		}
		j.Propose("race.won", why)
	}
}

// judgeLiving judges a holder whose lease is alive: only fast fencing can act.
func judgeLiving(j *cluster.Evaluator) {
	c, name := j.Cluster, j.Cluster.PrimaryHost
	j.AddFinding("lease.alive", health.Yes, fmt.Sprintf("primary=%s epoch=%d", c.Primary, c.Epoch),
		c.Primary+" is the primary of "+c.Name+", and its lease is valid")
	// All three are evaluated before any decides, so that explain shows each.
	reach, all, f := host.CheckUnreachable(j.View.Hosts(), name, c.PrimarySince)
	j.Verdict.Findings = append(j.Verdict.Findings, f)
	session, f := host.CheckSessionsLost(j.View.Hosts(), name)
	j.Verdict.Findings = append(j.Verdict.Findings, f)
	renewal, f := ruleRenewal(c)
	j.Verdict.Findings = append(j.Verdict.Findings, f)
	// While one witness still connects, Patroni will turn to it within a loop:
	// then lost sessions and failed connections are one sign, not two.
	session = session && all
	agree := reach && (session || renewal)
	if !agree {
		j.AddFinding("fast.agree", health.No, "",
			"fast failover requires two independent signals. First, a majority of the witnesses must be unable to reach "+
				"the host. Second, its lease renewal must be overdue. If no witness can reach the host, "+
				"lost connections also count as the second signal")
		j.Conclude("fast.agree",
			"no failover is needed. Primary %s of %s has a valid lease, "+
				"and fewer than two independent signals indicate a failure",
			c.Primary, c.Name)
		return
	}
	j.AddFinding("fast.agree", health.Yes, "", "two independent signals show that "+name+" is down")
	if !watchesSignals(j.View.State, c) {
		j.AddFinding("fast.policy", health.No, "fast_failover=off", "fast failover is off for "+c.Name)
		j.Conclude("fast.policy",
			"%s appears to be down. Fast failover is off for %s, so the witnesses wait for its lease to expire", name,
			c.Name)
		return
	}
	// Observe mode passes the same rules, or it would promise more than "on" does.
	if !failoverHelps(j, false) || !j.RequireQuietly(host.CheckNotRejected(j.View.Hosts(), name)) {
		return
	}
	_, synchronous := j.View.State.EvidenceOf(c, host.EvidenceSyncReplication)
	powerOff := mayPowerOff(j, name)
	if !powerOff && !synchronous {
		return
	}
	proven, f := j.View.State.CheckDevicesTested(name)
	if powerOff {
		j.Verdict.Findings = append(j.Verdict.Findings, f)
	}
	powerOff = powerOff && proven
	if c.Spec.FastFailover == cluster.FastFailoverObserve {
		j.AddFinding("fast.policy", health.Wait, "fast_failover=observe",
			"with `fast_failover: observe`, the witnesses only report what fast failover would do")
		switch {
		case powerOff:
			j.Conclude("fast.policy",
				"%s appears to be down. With `fast_failover: on`, it would be fenced now and %s would fail over", name,
				c.Name)
		case synchronous:
			j.Conclude("fast.policy",
				"%s appears to be down. With `fast_failover: on`, %s would fail over to its synchronous standby now",
				name, c.Name)
		default:
			j.Conclude(f.Rule,
				"%s appears to be down. Even with `fast_failover: on`, the failover would wait for its lease to expire: %s",
				name, f.Text)
		}
		if c.DryRunEntry == 0 {
			j.Propose("fast.observe", j.Verdict.Summary)
		}
		return
	}
	j.AddFinding("fast.policy", health.Yes, "fast_failover=on", "fast failover is on for "+c.Name)
	second := "its lease renewal is overdue"
	if session {
		second = "it has lost its connections to the witnesses"
	}
	switch {
	case powerOff:
		j.Conclude("fast.agree", "%s is being fenced for a fast failover. A majority of the witnesses cannot reach it, and %s",
			name, second)
		j.Propose("fast.agree", j.Verdict.Summary, cluster.PlannedAction{Kind: cluster.ActionFenceOff, Host: name, Member: c.Primary, RevokeLease: true})
	case synchronous:
		j.Conclude("fast.agree",
			"the primary's lease on %s is being revoked early. A synchronous standby can then take over. "+
				"A majority of the witnesses cannot reach the host, and %s",
			name, second)
		j.Propose("fast.agree", j.Verdict.Summary, cluster.PlannedAction{Kind: cluster.ActionRevoke, Host: name, Member: c.Primary})
	default:
		j.Conclude(f.Rule, "%s appears to be down, but the failover waits for its lease to expire: %s", name, f.Text)
	}
}

// failoverHelps evaluates the rules that every automatic failover must pass, whatever its evidence.
func failoverHelps(j *cluster.Evaluator, leaseDead bool) bool {
	if !j.Require(rulePaused(j.Cluster)) || !j.Require(ruleCandidate(j.View.State, j.Cluster)) {
		return false
	}
	return j.RequireQuietly(ruleGrantable(j.View, j.Cluster)) && j.Require(ruleInTouch(j.View, j.Cluster, leaseDead))
}

// mayPowerOff evaluates the further rules for an automatic power-off.
func mayPowerOff(j *cluster.Evaluator, host string) bool {
	s, c := j.View.State, j.Cluster
	if !c.Kind().UsesFenceDevices(c.Spec) {
		return j.Require(false,
			health.Finding{Rule: "fence.device", Verdict: health.No, Text: c.Name + " has `fencing: self`, so the witnesses do not power its hosts off"})
	}
	if !j.RequireQuietly(s.CheckPrimaryAddress(host)) {
		return false
	}
	if !j.Require(s.CheckHasDevice(host)) || !j.Require(cluster.CheckBlastRadius(s, c, host)) {
		return false
	}
	// A retry is not a new power-off for the rate limit.
	isRetry := c.PendingFence != nil && c.PendingFence.Attempts > 0
	return isRetry || j.Require(cluster.CheckFenceRate(s, j.View.Now, host, false))
}

// judgePendingFence judges a primary whose lease is dead and whose leader key is still in place.
// It pursues the power-off and all other evidence in parallel, and acts on whichever holds first.
func judgePendingFence(j *cluster.Evaluator) {
	c, pending := j.Cluster, j.Cluster.PendingFence
	j.AddFinding("lease.alive", health.No, fmt.Sprintf("primary=%s epoch=%d cause=%s", c.Primary, c.Epoch, pending.Cause),
		fmt.Sprintf("primary %s has lost its lease. No replica is promoted until it is known that %[1]s can no longer commit writes",
			c.Primary))
	ready := j.ExplainEvidence()
	if pending.Action != "" {
		if ready != nil && failoverHelps(j, true) {
			j.ProposeRelease(ready)
			return
		}
		j.AddFinding("fence.pending", health.Wait, "action="+pending.Action, "the witnesses are trying to power off "+pending.Host)
		if !tries(j.View, c) {
			j.Conclude("fence.pending", "%s", cluster.RetryingText(c, pending.Attempts))
			return
		}
		j.Conclude("fence.pending", "%[2]s is failing over. A replica will be promoted when %[1]s is confirmed off",
			pending.Host, c.Name)
		return
	}
	// The first rule that fails is the one that operators see. When a block ends, the primary gets
	// one loop to come back before anything else happens.
	if !failoverHelps(j, true) {
		hold(j)
		return
	}
	if settling(j) {
		return
	}
	if !j.RequireQuietly(host.CheckNotRejected(j.View.Hosts(), pending.Host)) {
		hold(j)
		return
	}
	if j.WaitsForReturn() {
		return
	}
	// The first power-off starts before the release, so that the two run in parallel.
	poweringOff := judgePowerOff(j)
	if ready != nil && (!poweringOff || pending.Attempts > 0) {
		j.ProposeRelease(ready)
	}
}

// judgePowerOff proposes the next attempt to power off the primary's host if one is due, and
// reports whether it did.
func judgePowerOff(j *cluster.Evaluator) bool {
	s, c, pending := j.View.State, j.Cluster, j.Cluster.PendingFence
	// While other evidence is on its way the failover is waiting, not blocked.
	waitForEvidence := func() bool {
		for _, e := range s.Evidence(c) {
			if e.Available {
				j.Conclude(cluster.EvidenceRule(e.Kind),
					"%[2]s will fail over after a safety delay, although %[1]s is not confirmed off. "+
						"The failover does not wait for fencing, because %[3]s",
					pending.Host, c.Name, e.Reason)
				return true
			}
		}
		return false
	}
	if !mayPowerOff(j, pending.Host) {
		if !waitForEvidence() {
			hold(j)
		}
		return false
	}
	if leading(j) {
		return false
	}
	if left := pending.RetryAt.Sub(j.View.Now); pending.Attempts > 0 && left > 0 {
		inputs := fmt.Sprintf("attempts=%d retry_in=%s", pending.Attempts, left.Round(100*time.Millisecond))
		j.AddFinding("fence.backoff", health.Wait, inputs, "the last power-off is unconfirmed: "+pending.LastError.String())
		if !waitForEvidence() {
			j.Conclude("fence.unconfirmed", "%s", unprovenSentence(j))
			recordHold(j, "fence.unconfirmed")
		}
		return false
	}
	j.AddFinding("fence.backoff", health.Yes, fmt.Sprintf("attempts=%d", pending.Attempts), "the next fencing attempt is due")
	j.Conclude("failover.fence", "%s", cluster.FormatFencing(c))
	j.Propose("failover.fence", j.Verdict.Summary, cluster.PlannedAction{
		Kind:     cluster.ActionFenceOff,
		Host:     pending.Host,
		Member:   c.Primary,
		Executor: cluster.ExecutorFor(j.View, pending.Host, pending.Attempts),
		DeferIf:  s.RetryCondition(pending),
	})
	return true
}

// settling gives the holder one turn of its loop to come back, after a hold
// that was not its fault: the network of all hosts, or Patroni's pause.
func settling(j *cluster.Evaluator) bool {
	c, g := j.Cluster, j.Cluster.PendingFence
	begin := g.BlockedBy == "patroni.managed" || strings.HasPrefix(g.BlockedBy, "candidate.")
	if !begin && (g.BlockedBy != cluster.RuleSettle || j.View.Now >= g.RetryAt) {
		return false
	}
	j.AddFinding(cluster.RuleSettle, health.Wait, fmt.Sprintf("time=%s", cluster.SettleTime(c.Settings)),
		"the failover is no longer blocked, but the primary gets time to reconnect before it is fenced")
	j.Conclude(cluster.RuleSettle,
		"the failover of %s is no longer blocked. Primary %s has %s to reconnect. Otherwise its host %s will be fenced", c.Name,
		c.Primary, cluster.SettleTime(c.Settings), g.Host)
	recordHold(j, cluster.RuleSettle)
	return true
}

// leading waits for the end of a lease that died before its time, if no device is
// surely that of the host.
// An off by a device that was never proven may be that of another machine. Then only the lease protects, as with etcd.
func leading(j *cluster.Evaluator) bool {
	host := j.Cluster.PendingFence.Host
	left := j.View.State.RemainingPrimaryTime(host, j.View.Now)
	ok, f := j.View.State.CheckDevicesTested(host)
	if left == 0 || ok {
		return false
	}
	f.Verdict, f.Inputs = health.Wait, fmt.Sprintf("left=%s", left.Round(100*time.Millisecond))
	j.Verdict.Findings = append(j.Verdict.Findings, f)
	j.Conclude(f.Rule, "%s will be fenced after the primary's lease TTL has run out. Reason for the delay: %s", host, f.Text)
	return true
}

func unprovenSentence(j *cluster.Evaluator) string {
	return cluster.FormatUnconfirmed(j.Cluster, j.Cluster.PendingFence.Attempts)
}

// hold keeps the guard because a gate said no.
// The holder may take its key back meanwhile, with the same epoch.
func hold(j *cluster.Evaluator) {
	rule, why := j.Verdict.DecisiveRule, j.Verdict.Summary
	j.Conclude(rule, "%s", cluster.FormatBlocked(j.Cluster, why))
	recordHold(j, rule)
}

// recordHold makes the hold itself an entry, once per reason.
// The leader looks ten times a second; the log gets the rule when it changes.
func recordHold(j *cluster.Evaluator, rule string) {
	if j.Cluster.PendingFence.BlockedBy == rule {
		return
	}
	w := &cluster.RemediationBuilder{State: j.View.State, Cluster: j.Cluster}
	outOfHold(w, rule)
	why := j.Verdict.Summary
	if do := health.FormatSteps(w.NextSteps); do != "" {
		why += ". Next steps: " + do
	}
	j.Propose(rule, why)
}
