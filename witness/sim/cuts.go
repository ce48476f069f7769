package sim

import (
	"time"

	"github.com/quorate/quorate/witness"
)

// followTags are what members may have in their patroni.yml, and whether they may lead.
var followTags = []struct {
	tags string
	may  bool
}{
	{``, true},
	{`"nofailover":true`, false},
	{`"failover_priority":0`, false},
	{`"failover_priority":0,"nofailover":false`, true},
}

// PartitionResult is how a cluster came through a cut between its primary and the witnesses.
type PartitionResult struct {
	Candidates    int           // members that Patroni would have let lead
	PrimaryFenced bool          // the primary's host was powered off
	Downtime      time.Duration // without a writer after the cut was over
	Violations    []string
}

// RunPartition takes an installation in which all is well, cuts the host of a primary off from all
// witnesses for 20 to 40 s, and lets nothing else happen. It is a fault if the primary
// is powered off and nobody may follow, or if the cluster stays without a writer.
func RunPartition(seed uint64, opt Options) PartitionResult {
	w := newWorld(seed, opt)
	w.calm = true
	for _, c := range w.clusters {
		for _, m := range c.members {
			m.follow = w.rng.IntN(len(followTags))
		}
		c.members[0].follow = 0 // somebody has to begin
	}
	always := func() bool { return true }
	w.runWhile(settleTime, func() bool { return !w.settled() })
	w.runWhile(time.Minute, always) // all members have reported
	c := w.clusters[w.rng.IntN(len(w.clusters))]
	m := c.writer()
	if m == nil {
		w.violation("%s has no writer although nothing is wrong", c.name)
		return PartitionResult{Violations: w.report.Violations}
	}
	out := PartitionResult{}
	for _, o := range c.members {
		if o != m && followTags[o.follow].may {
			out.Candidates++
		}
	}
	long := w.between(20*time.Second, 40*time.Second)
	w.trace("%s is cut off from all witnesses for %s; %d others may lead", m.host.name, long, out.Candidates)
	w.cutAll(m.host.place, 0, len(w.nodes), true)
	w.topology()
	w.runWhile(long, always)
	w.cutAll(m.host.place, 0, len(w.nodes), false)
	w.topology()
	healed := w.now
	w.runWhile(settleTime, func() bool { return !w.settled() || c.writer() == nil })
	out.Downtime = w.now - healed
	out.PrimaryFenced = !m.host.on || w.nodes[0].st.Host(m.host.name).FencedIndex != 0 // It may have been powered on again automatically.
	switch {
	case out.PrimaryFenced && out.Candidates == 0:
		w.violation("%s was powered off, and nobody may follow %s", m.host.name, m.name)
	case c.writer() == nil:
		w.violation("%s has no writer %s after the cut: %s", c.name, out.Downtime, witness.Evaluate(w.leader().view(), c.name).Summary)
	}
	out.Violations = w.report.Violations
	return out
}

// runWhile lets things happen for so long, or until a condition ends.
func (w *world) runWhile(limit time.Duration, cond func() bool) {
	for end := w.now + limit; w.now < end && cond() && w.step(); {
	}
}

// writer returns the member that takes writes, or nil.
func (c *database) writer() *member {
	for _, m := range c.members {
		if m.writing {
			return m
		}
	}
	return nil
}
