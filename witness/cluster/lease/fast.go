package lease

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// Fast failover powers off the primary's host before its lease expires. Only a confirmed power-off
// can save time, because self-fencing counts from the last renewal in any case. So the lease is
// revoked early only together with a power-off by a tested device.

// watchesHosts reports whether the reach of a cluster's hosts can lead to a plan.
func watchesHosts(s *cluster.Registry, spec *cluster.ClusterSpec) bool {
	enabled := s.FastFailover(spec) || spec.Fast == cluster.FastObserve
	return enabled && Kind{}.Fences(spec)
}

// unreachableSignal returns the latest report that a witness cannot reach the primary's host, or
// nil if there is none or fast failover does not apply.
func unreachableSignal(s *cluster.Registry, c *cluster.Cluster) (latest *host.Signal) {
	if c.Holder == "" || !watchesHosts(s, c.Spec) {
		return nil
	}
	signals := s.Host(c.HolderHost).Signals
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

// judgeFast proposes to power off a primary whose lease is alive if two independent kinds of signal
// say that its host is gone. It leaves the verdict alone while a majority can reach the host.
func judgeFast(j *cluster.Judge) {
	s, c, name := j.View.State, j.Cluster, j.Cluster.HolderHost
	majority, all, reach := host.RuleReach(j.View.Hosts(), name, c.HolderSince)
	if !majority || !watchesHosts(s, c.Spec) {
		return
	}
	sessionLost, session := host.RuleSession(j.View.Hosts(), name)
	j.Verdict.Findings = append(j.Verdict.Findings, reach, session)
	// While one witness still reaches the host, its agent can move there.
	sessionLost = sessionLost && all
	second := "its connections have stopped responding"
	if !sessionLost {
		second = "its lease renewal is overdue"
	}
	if !sessionLost && c.Overdue == nil {
		j.Find("fast.agree", health.No, "",
			name+" is unreachable, but fast failover needs a second sign of a failure. "+
				"The primary still renews its lease on time, and its connections may still be working")
		return
	}
	j.Find("fast.agree", health.Yes, "", name+" is unreachable from a majority of the witnesses, and "+second)
	if !passesFastGates(j) {
		j.Settle(j.Verdict.Decisive, "%s appears to be down, but is not fenced before its lease expires: %s", name,
			j.Verdict.Sentence)
		return
	}
	if !s.FastFailover(c.Spec) {
		j.Settle("fast.policy",
			"%s appears to be down. With `fast_failover: on`, it would be fenced now and %s would fail over", name,
			c.Name)
		if c.DryRunEntry == 0 {
			j.Propose("fast.observe", j.Verdict.Sentence)
		}
		return
	}
	j.Settle("fast.agree",
		"%[1]s is being fenced for a fast failover of %[3]s. A majority of the witnesses cannot reach it, and %[2]s",
		name, second, c.Name)
	j.Propose("fast.agree", j.Verdict.Sentence,
		cluster.PlanItem{Kind: cluster.ActionFenceOff, Host: name, Member: c.Holder, Condemn: true})
}

// passesFastGates applies the rules for a power-off after an expired lease, and those that only an
// early one needs. The first rule that fails settles the verdict.
func passesFastGates(j *cluster.Judge) bool {
	s, c, name := j.View.State, j.Cluster, j.Cluster.HolderHost
	for _, rule := range []func() (bool, health.Finding){
		func() (bool, health.Finding) { return ruleNotPoweringOff(s, name) },
		func() (bool, health.Finding) { return s.RuleDevice(name) },
		func() (bool, health.Finding) { return s.RuleHolderAddress(name) },
		func() (bool, health.Finding) { return s.RuleProven(name) },
		func() (bool, health.Finding) { return ruleFastAllowed(s, c) },
		func() (bool, health.Finding) { return ruleCandidate(s, c) },
		func() (bool, health.Finding) { return ruleInTouch(j.View, c) },
		func() (bool, health.Finding) { return ruleNeighbours(s, c) },
		func() (bool, health.Finding) { return ruleBlast(s, name) },
		func() (bool, health.Finding) { return cluster.RuleRate(s, j.View.Now, name, false) },
		func() (bool, health.Finding) { return host.RuleHeard(j.View.Hosts(), name) },
	} {
		if !j.Veto(rule()) {
			return false
		}
	}
	return true
}

func ruleNotPoweringOff(s *cluster.Registry, name string) (bool, health.Finding) {
	return s.PoweringOff(name) == nil,
		health.Finding{Rule: "fence.pending", Verdict: health.Wait, Text: "a power-off is already in progress"}
}

// ruleFastAllowed requires that every lease held on the host accepts an early power-off, because the
// power-off ends all of them. A grace period promises the primary time after its lease has expired.
func ruleFastAllowed(s *cluster.Registry, c *cluster.Cluster) (bool, health.Finding) {
	for other, member := range s.On(c.HolderHost) {
		if other.Holder != member {
			continue
		}
		if other.Spec.Grace > 0 {
			return false, health.Finding{Rule: "lease.grace", Verdict: health.Wait, Text: other.Name + " has a grace period (`grace_period`), which rules out a fast failover"}
		}
		allowed := s.FastFailover(other.Spec) && Kind{}.Fences(other.Spec)
		if other != c && !allowed {
			text := fmt.Sprintf("%s also runs the primary of %s, which does not use fast failover", c.HolderHost, other.Name)
			return false, health.Finding{Rule: "fast.policy", Verdict: health.No, Text: text}
		}
	}
	return true, health.Finding{}
}

// ruleInTouch requires a candidate that the witnesses have been able to reach for a while. If their
// own network fails, every host looks down, and the hosts come back one by one when it recovers.
func ruleInTouch(v cluster.View, c *cluster.Cluster) (bool, health.Finding) {
	s := v.State
	// A host that has never answered a probe is reported only once, so the age does not matter.
	isUnreachable := func(sig host.Signal) bool {
		return sig.Kind == host.SignalReach && sig.Down && slices.Contains(v.Alive, sig.Witness)
	}
	fit, _ := candidates(s, c)
	for _, member := range fit {
		name := c.Spec.Member(member).Host
		_, late := s.RemainingTTL(Of(c).Copy(member).Session)
		if !late && !s.JustBack(v.Now, name) && !slices.ContainsFunc(s.Host(name).Signals, isUnreachable) {
			return true, health.Finding{}
		}
	}
	return false, health.Finding{
		Rule:    "candidate.connected",
		Verdict: health.No,
		Text: "no replica of " + c.Name + " has been reliably reachable either. " +
			"The problem may be in the network of the witnesses, and not on the primary",
	}
}
