package sim

import (
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// commit makes an entry part of the one log. The first witness that learns of
// it applies it for all, and what it changed is compared with the truth.
func (w *world) commit(index int, e *logEntry) {
	if index < len(w.committed) {
		if w.committed[index] != e {
			w.violation("two different entries are committed as number %d", index+1)
		}
		return
	}
	prev := w.prev
	next, res, events := prev.Apply(entry.Entry{Index: uint64(index + 1), Term: e.term, Stamp: e.stamp, Cmd: e.cmd})
	e.res = res
	w.committed = append(w.committed, e)
	if w.opt.Trace != nil {
		w.traceEntry(e, events)
	}
	if w.opt.OnApply != nil {
		w.opt.OnApply(prev, next)
	}
	for _, v := range witness.CheckInvariants(prev, next) {
		w.violation("%s", v)
	}
	if e.committed != nil && res.Err == nil {
		e.committed(res)
	}
	if w.opt.Leases {
		w.checkServices(prev, next, e)
	}
	if w.opt.Failsafe {
		w.checkFailsafe(prev, next)
	}
	w.checkNeighbours(prev, next, e)
	w.checkEffects(next)
	switch cmd := e.cmd.(type) {
	case cluster.LeaseExpire:
		w.checkExpiry(prev, e, cmd)
	case cluster.DecisionCmd:
		if res.Err == nil {
			w.checkPlan(prev, &cmd.Decision)
		}
	case cluster.LeaseGrant:
		if lease, ok := next.KV.Lease(cmd.ID); ok && res.Err == nil {
			w.acked[lifeOfLease{cmd.ID, lease.Epoch}] = w.now
		}
	}
	for _, c := range w.clusters {
		w.checkCluster(c, prev.Cluster(c.name), next.Cluster(c.name))
	}
	for _, c := range w.quorums {
		if old, now := prev.Cluster(c.name), next.Cluster(c.name); old != nil && now.Epoch > old.Epoch {
			w.report.Promotions++
		}
	}
	e.after, w.prev = next, next
}

func (w *world) traceEntry(e *logEntry, events []entry.Event) {
	w.trace("entry %d, term %d: %s", len(w.committed), e.term, witness.CommandName(e.cmd))
	if e.res.Err != nil {
		w.trace("    %s: %s", e.res.Err.Code, e.res.Err)
	}
	for _, ev := range events {
		w.trace("    %s: %s", ev.Kind, ev.Text())
	}
}

// checkExpiry: a lease that was granted or renewed at t lives until t + TTL.
func (w *world) checkExpiry(prev *witness.State, e *logEntry, cmd cluster.LeaseExpire) {
	if cmd.Term != e.term {
		return // void
	}
	for i, id := range cmd.IDs {
		lease, ok := prev.KV.Lease(id)
		if !ok || i < len(cmd.Epochs) && cmd.Epochs[i] != lease.Epoch {
			continue
		}
		if lease.Dead && !prev.AwaitsExpiry(id) {
			continue
		}
		key := lifeOfLease{id, lease.Epoch}
		w.expired[key] = w.expired[key] || !lease.Dead
		if at, ok := w.acked[key]; ok && w.now < at+time.Duration(lease.TTL)*time.Second {
			w.violation("lease %d ends %s early", id, at+time.Duration(lease.TTL)*time.Second-w.now)
		}
	}
}

// checkRenewal: a renewal is acknowledged only while a majority followed the
// witness at most one election timeout ago, and never of a lease that has ended.
func (w *world) checkRenewal(n *node, key lifeOfLease, proven bool, start time.Duration) {
	switch {
	case w.expired[key]:
		w.violation("%s acknowledges the renewal of lease %d, which has ended", n.name, key.id)
	case !proven:
		w.violation("%s acknowledges the renewal of lease %d without a majority behind it", n.name, key.id)
	case w.now-start > electionTimeout:
		w.violation("%s acknowledges the renewal of lease %d %s after it proved that it leads", n.name, key.id, w.now-start)
	}
	w.acked[key] = w.now
}

// checkCluster compares a release and a grant with what is really the case.
func (w *world) checkCluster(c *database, old, next *cluster.Cluster) {
	if old == nil || next == nil || old == next || !c.guarded {
		return
	}
	if c.sites != nil { // The commits are checked instead, because a former primary may keep running.
		w.countEvidence(old, next)
		return
	}
	if old.LastRelease != next.LastRelease && next.LastRelease != nil {
		w.checkReleased(c, next.LastRelease)
	}
	if next.Epoch > old.Epoch {
		w.report.Promotions++
		for _, m := range c.members {
			if m.writing && m.name != next.Primary {
				w.violation("%s is granted to %s with epoch %d while %s writes", c.name, next.Primary, next.Epoch, m.name)
			}
		}
	}
	if next.PendingFence != nil && next.PendingFence.BlockedBy != "" && (old.PendingFence == nil || old.PendingFence.BlockedBy != next.PendingFence.BlockedBy) {
		w.report.BlockedFailovers++
	}
}

// checkReleased: whoever is released does not write any more.
func (w *world) checkReleased(c *database, r *cluster.Release) {
	if r.Evidence == host.EvidenceObservedOff || r.Evidence == host.EvidenceFeedsOff {
		w.report.Fences++
	}
	if r.Evidence == host.EvidenceFeedsOff {
		w.report.FencesByPDU++
	}
	for _, m := range c.members {
		if m.name == r.Member && m.writing {
			w.violation("%s is released from %s as %s while it writes", m.name, c.name, r.Evidence)
		}
	}
}

// checkWriters: two members of a cluster never write at one time.
func (w *world) checkWriters(c *database) {
	var writers []string
	for _, m := range c.members {
		if m.writing {
			writers = append(writers, m.name)
		}
	}
	if len(writers) > 1 && c.guarded {
		w.violation("split brain: %v of %s write at the same time", writers, c.name)
	}
}

// followed says whether a majority hears a witness and knows of no later term.
func (w *world) followed(n *node) bool {
	count := 0
	for _, m := range w.nodes {
		if w.hears(n, m) && m.term <= n.term {
			count++
		}
	}
	return count >= w.quorum()
}

// checkEntitled: nothing is executed by a witness that a majority does not
// follow, unless one that it follows has assigned it.
func (w *world) checkEntitled(n *node, a *cluster.Action) {
	if a.Executor == "" && !w.followed(n) {
		w.violation("%s executes %s of %s without a majority behind it", n.name, a.Kind, a.Host)
	}
}

// settled says whether every cluster has a holder that really writes.
func (w *world) settled() bool {
	for _, c := range w.quorums {
		if !c.settled() {
			return false
		}
	}
	for _, c := range w.clusters {
		st := w.prev.Cluster(c.name)
		if st.Primary == "" || st.PendingFence != nil {
			return false
		}
		for _, m := range c.members {
			if m.name == st.Primary && !m.writing {
				return false
			}
			if c.sites != nil && m.name != st.Primary && m.writing {
				return false
			}
		}
	}
	return w.servicesSettled()
}

// explainUnsettled reports every cluster that has no holder long after
// everything was healed, with what the leader says about it.
func (w *world) explainUnsettled() {
	l := w.leader()
	if l == nil {
		w.violation("%s after everything was healed no witness leads", settleTime)
		return
	}
	for _, c := range w.quorums {
		w.violation("%s after everything was healed the nodes of %s do not all have the vote; the leader says %s", settleTime, c.name, witness.Evaluate(l.view(), c.name).Summary)
	}
	for _, s := range w.services {
		if w.prev.Cluster(s.name).LacksLivePrimary() || s.writer() == nil {
			why := witness.Evaluate(l.view(), s.name).Summary
			w.violation("outage: %s has no primary %s after everything was repaired: %s", s.name, settleTime, why)
		}
	}
	for _, c := range w.clusters {
		ver := witness.Evaluate(l.view(), c.name)
		st := w.prev.Cluster(c.name)
		w.violation("%s after everything was healed %s has holder %q, guard %+v; the leader says [%s] %s", settleTime, c.name, st.Primary, st.PendingFence, ver.DecisiveRule, ver.Summary)
	}
}
