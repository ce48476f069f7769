package sim

import (
	"time"

	"github.com/quorate/quorate/witness"
)

// failoverTags lists the tags that a member can have in its patroni.yml, and whether Patroni allows
// a member with those tags to become primary.
var failoverTags = []struct {
	tags string
	may  bool
}{
	{``, true},
	{`"nofailover":true`, false},
	{`"failover_priority":0`, false},
	{`"failover_priority":0,"nofailover":false`, true},
}

// PartitionResult is the outcome of a network partition between a primary and the witnesses.
type PartitionResult struct {
	Candidates    int           // The number of other members that Patroni allows to become primary.
	PrimaryFenced bool          // The primary's host was powered off.
	Downtime      time.Duration // The time from the end of the partition until a primary accepted writes.
	Violations    []string
}

// RunPartition starts a healthy installation, and cuts the host of a primary off from all witnesses
// for 20 to 40 s. It injects no other fault. It reports a violation if the primary is powered off
// although no other member can take over, or if the cluster does not get a primary again.
func RunPartition(seed uint64, opt Options) PartitionResult {
	w := newWorld(seed, opt)
	w.faultsDisabled = true
	for _, c := range w.patroniClusters {
		for _, primary := range c.members {
			primary.tagIndex = w.rng.IntN(len(failoverTags))
		}
		c.members[0].tagIndex = 0 // At least one member must be able to become the first primary.
	}
	always := func() bool { return true }
	w.runWhile(settleTime, func() bool { return !w.isSettled() })
	w.runWhile(time.Minute, always) // Wait until all members have reported.
	c := w.patroniClusters[w.rng.IntN(len(w.patroniClusters))]
	primary := c.findWriter()
	if primary == nil {
		w.reportViolation("%s has no writer although nothing is wrong", c.name)
		return PartitionResult{Violations: w.report.Violations}
	}
	result := PartitionResult{}
	for _, other := range c.members {
		if other != primary && failoverTags[other.tagIndex].may {
			result.Candidates++
		}
	}
	duration := w.randomDuration(20*time.Second, 40*time.Second)
	w.tracef("%s is cut off from all witnesses for %s; %d others may lead",
		primary.host.name, duration, result.Candidates)
	w.setLinksCut(primary.host.place, 0, len(w.witnesses), true)
	w.notifyTopologyChange()
	w.runWhile(duration, always)
	w.setLinksCut(primary.host.place, 0, len(w.witnesses), false)
	w.notifyTopologyChange()
	repairedAt := w.now
	w.runWhile(settleTime, func() bool { return !w.isSettled() || c.findWriter() == nil })
	result.Downtime = w.now - repairedAt
	// The host may have been powered on again automatically, so the state is checked too.
	result.PrimaryFenced = !primary.host.on || w.witnesses[0].state.Host(primary.host.name).FencedIndex != 0
	switch {
	case result.PrimaryFenced && result.Candidates == 0:
		w.reportViolation("%s was powered off although no member can replace %s", primary.host.name, primary.name)
	case c.findWriter() == nil:
		diagnosis := witness.Evaluate(w.findLeader().buildView(), c.name).Summary
		w.reportViolation("%s has no writer %s after the cut: %s", c.name, result.Downtime, diagnosis)
	}
	result.Violations = w.report.Violations
	return result
}

// runWhile runs events while cond is true, for at most limit of simulated time.
func (w *world) runWhile(limit time.Duration, cond func() bool) {
	for end := w.now + limit; w.now < end && cond() && w.runNextEvent(); {
	}
}

// findWriter returns the member that accepts writes, or nil.
func (c *patroniCluster) findWriter() *patroniMember {
	for _, m := range c.members {
		if m.writing {
			return m
		}
	}
	return nil
}
