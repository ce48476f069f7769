package lease

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// Fast failover powers off the primary's host before its lease expires. Only a confirmed power-off
// can save time, because self-fencing counts from the last renewal in any case. The lease is
// therefore revoked early only together with a power-off by a tested device.

// watchesHosts reports whether an unreachable host can lead to a decision before the lease expires.
// This requires fence devices, and fast failover that is enabled or in observe mode.
func watchesHosts(s *cluster.Registry, spec *cluster.ClusterSpec) bool {
	enabled := s.UsesFastFailover(spec) || spec.FastFailover == cluster.FastFailoverObserve
	return enabled && Kind{}.UsesFenceDevices(spec)
}

// unreachableSignal returns the latest report that a witness cannot reach the primary's host, or
// nil if there is none or fast failover does not apply. While there is such a report, standbys poll
// more often, and the Raft leader keeps checking whether a majority cannot reach the host, which a
// fast failover requires.
func unreachableSignal(s *cluster.Registry, c *cluster.Cluster) (latest *host.Signal) {
	if c.Primary == "" || !watchesHosts(s, c.Spec) {
		return nil
	}
	signals := s.Host(c.PrimaryHost).Signals
	for i := range signals {
		sig := &signals[i]
		if sig.Kind != host.SignalReach || !sig.Down {
			continue
		}
		if latest == nil || sig.Since > latest.Since {
			latest = sig
		}
	}
	return latest
}

// evaluateFastFailover proposes to power off a primary whose lease is still alive, if two
// independent signals show that its host is down. A majority of the witnesses must be unable to
// reach the host, and either its connections are lost or its lease renewal is overdue. Without that
// majority, the verdict is left unchanged. In observe mode, the decision is only recorded.
func evaluateFastFailover(eval *cluster.Evaluator) {
	s, c := eval.View.State, eval.Cluster
	name := c.PrimaryHost
	majority, all, reach := host.CheckUnreachable(eval.View.Hosts(), name, c.PrimarySince)
	if !majority || !watchesHosts(s, c.Spec) {
		return
	}
	sessionLost, session := host.CheckSessionsLost(eval.View.Hosts(), name)
	eval.Verdict.Findings = append(eval.Verdict.Findings, reach, session)
	// While one witness still reaches the host, the agent can reconnect to that witness.
	sessionLost = sessionLost && all
	second := "its connections have stopped responding"
	if !sessionLost {
		second = "its lease renewal is overdue"
	}
	if !sessionLost && c.OverdueRenewal == nil {
		eval.AddFinding("fast.agree", health.No, "",
			name+" is unreachable, but fast failover needs a second sign of a failure. The primary has not missed a "+
				"lease renewal yet")
		return
	}
	eval.AddFinding("fast.agree", health.Yes, "", name+" is unreachable from a majority of the witnesses, and "+second)
	if !passesFastFailoverRules(eval) {
		eval.Conclude(eval.Verdict.DecisiveRule,
			"%s appears to be down, but the failover waits for the primary's lease to expire. Reason: %s", name,
			eval.Verdict.Summary)
		return
	}
	if !s.UsesFastFailover(c.Spec) {
		eval.Conclude("fast.policy",
			"%s appears to be down. Fast failover is not enabled. "+
				"If `fast_failover` were `on`, the host would be fenced now and %s would fail over", name,
			c.Name)
		// DryRunEntry is set once this is in the Raft log, so that it is recorded only once.
		if c.DryRunEntry == 0 {
			eval.Propose("fast.observe", eval.Verdict.Summary)
		}
		return
	}
	eval.Conclude("fast.agree",
		"%[1]s is being fenced for a fast failover of %[3]s. A majority of the witnesses cannot reach the host, and "+
			"%[2]s",
		name, second, c.Name)
	eval.Propose("fast.agree", eval.Verdict.Summary,
		cluster.PlannedAction{Kind: cluster.ActionFenceOff, Host: name, Member: c.Primary, RevokeLease: true})
}

// passesFastFailoverRules reports whether the primary's host may be powered off early. It applies
// the rules for a power-off after an expired lease, and those that only an early power-off needs.
// The first rule that fails decides the verdict.
func passesFastFailoverRules(eval *cluster.Evaluator) bool {
	s, c := eval.View.State, eval.Cluster
	name := c.PrimaryHost
	for _, rule := range []func() (bool, health.Finding){
		func() (bool, health.Finding) { return ruleNotPoweringOff(s, name) },
		func() (bool, health.Finding) { return s.CheckHasDevice(name) },
		func() (bool, health.Finding) { return s.CheckPrimaryAddress(name) },
		func() (bool, health.Finding) { return s.CheckDevicesTested(name) },
		func() (bool, health.Finding) { return ruleFastAllowed(s, c) },
		func() (bool, health.Finding) { return ruleCandidate(s, c) },
		func() (bool, health.Finding) { return ruleCandidateReachable(eval.View, c) },
		func() (bool, health.Finding) { return ruleSharedHost(s, c) },
		func() (bool, health.Finding) { return ruleBlastRadius(s, name) },
		func() (bool, health.Finding) { return cluster.CheckFenceRate(s, eval.View.Now, name, false) },
		func() (bool, health.Finding) { return host.CheckNotRejected(eval.View.Hosts(), name) },
	} {
		if !eval.RequireQuietly(rule()) {
			return false
		}
	}
	return true
}

// ruleNotPoweringOff requires that no power-off of the named host is in progress. The finding is
// meaningful only if the rule fails.
func ruleNotPoweringOff(s *cluster.Registry, name string) (bool, health.Finding) {
	text := "a power-off is already in progress, so the witnesses do not start another one"
	return s.PendingPowerOff(name) == nil, health.Finding{Rule: "fence.pending", Verdict: health.Wait, Text: text}
}

// ruleFastAllowed requires that every lease held on the host accepts an early power-off, because
// the power-off ends all of them. A grace period promises the primary time after its lease has
// expired.
func ruleFastAllowed(s *cluster.Registry, c *cluster.Cluster) (bool, health.Finding) {
	for other, member := range s.MembersOnHost(c.PrimaryHost) {
		if other.Primary != member {
			continue
		}
		if other.Spec.GracePeriod > 0 {
			return false, health.Finding{
				Rule:    "lease.grace",
				Verdict: health.Wait,
				Text: other.Name + " has a grace period (`grace_period`), which gives its primary time to stop " +
					"before it is fenced",
			}
		}
		allowed := s.UsesFastFailover(other.Spec) && Kind{}.UsesFenceDevices(other.Spec)
		if other != c && !allowed {
			text := fmt.Sprintf("%s also runs the primary of cluster %s. That cluster does not allow fencing "+
				"before its lease expires (see its `fast_failover` and `fencing` settings)",
				c.PrimaryHost, other.Name)
			return false, health.Finding{Rule: "fast.policy", Verdict: health.No, Text: text}
		}
	}
	return true, health.Finding{}
}

// ruleCandidateReachable requires a candidate for promotion that the witnesses have been able to
// reach for a while. This prevents fencing a healthy primary: if the network of the witnesses
// fails, every host appears to be down, and the hosts come back one by one when it recovers.
func ruleCandidateReachable(v cluster.View, c *cluster.Cluster) (bool, health.Finding) {
	s := v.State
	// A host that has never answered a probe is reported only once, so the age does not matter.
	isUnreachable := func(sig host.Signal) bool {
		return sig.Kind == host.SignalReach && sig.Down && slices.Contains(v.Alive, sig.Witness)
	}
	eligible, _ := findCandidates(s, c)
	for _, member := range eligible {
		name := c.Spec.Member(member).Host
		// A session has a checkpoint of its remaining TTL only if its renewal is overdue.
		_, late := s.RemainingTTL(StateOf(c).Replica(member).Session)
		if late || s.WasRecentlyUnreachable(v.Now, name) {
			continue
		}
		if !slices.ContainsFunc(s.Host(name).Signals, isUnreachable) {
			return true, health.Finding{}
		}
	}
	return false, health.Finding{
		Rule:    "candidate.connected",
		Verdict: health.No,
		Text: "no replica of " + c.Name + " has been reliably reachable from the witnesses. " +
			"The fault may therefore be in the witnesses' network, and the primary may be healthy",
	}
}
