package sim

import (
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// commitEntry records that an entry is committed at a zero-based index of the Raft log. The first
// witness to commit the entry applies it on behalf of all witnesses, and the resulting change is
// checked against the real state of the model. Later calls check only that no other entry is
// committed at the same index.
func (w *world) commitEntry(index int, committed *logEntry) {
	if index < len(w.committed) {
		if w.committed[index] != committed {
			w.reportViolation("two different entries are committed as number %d", index+1)
		}
		return
	}
	prev := w.state
	next, res, events := prev.Apply(entry.Entry{
		Index: uint64(index + 1),
		Term:  committed.term,
		Stamp: committed.stamp,
		Cmd:   committed.cmd,
	})
	committed.res = res
	w.committed = append(w.committed, committed)
	if w.opt.Trace != nil {
		w.traceEntry(committed, events)
	}
	if w.opt.OnApply != nil {
		w.opt.OnApply(prev, next)
	}
	for _, v := range witness.CheckInvariants(prev, next) {
		w.reportViolation("%s", v)
	}
	if committed.onCommit != nil && res.Err == nil {
		committed.onCommit(res)
	}
	if w.opt.Leases {
		w.checkServices(prev, next, committed)
	}
	if w.opt.Failsafe {
		w.checkFailsafe(prev, next)
	}
	w.checkTenantIsolation(prev, next, committed)
	w.checkEffects(next)
	w.checkCommand(prev, next, committed)
	for _, c := range w.patroniClusters {
		w.checkCluster(c, prev.Cluster(c.name), next.Cluster(c.name))
	}
	for _, c := range w.corosyncClusters {
		if old, now := prev.Cluster(c.name), next.Cluster(c.name); old != nil && now.Epoch > old.Epoch {
			w.report.Promotions++
		}
	}
	committed.stateAfter = next
	w.state = next
}

// checkCommand runs the checks that depend on the type of a committed command. For a lease grant,
// it records the start of the TTL for later checks.
func (w *world) checkCommand(prev, next *witness.State, committed *logEntry) {
	switch cmd := committed.cmd.(type) {
	case cluster.LeaseExpire:
		w.checkExpiry(prev, committed, cmd)
	case cluster.DecisionCmd:
		if committed.res.Err == nil {
			w.checkDecision(prev, &cmd.Decision)
		}
	case cluster.LeaseGrant:
		if lease, ok := next.KV.Lease(cmd.ID); ok && committed.res.Err == nil {
			w.renewedAt[leaseIncarnation{cmd.ID, lease.Epoch}] = w.now
		}
	}
}

func (w *world) traceEntry(e *logEntry, events []entry.Event) {
	w.tracef("entry %d, term %d: %s", len(w.committed), e.term, witness.CommandName(e.cmd))
	if e.res.Err != nil {
		w.tracef("    %s: %s", e.res.Err.Code, e.res.Err)
	}
	for _, ev := range events {
		w.tracef("    %s: %s", ev.Kind, ev.Text())
	}
}

// checkExpiry checks that no lease expires early: a lease that was granted or renewed at time t
// must last until t + TTL, because its holder keeps accepting writes until then. It also records
// which leases have expired.
func (w *world) checkExpiry(prev *witness.State, e *logEntry, cmd cluster.LeaseExpire) {
	if cmd.Term != e.term {
		return // An expiry has no effect in another Raft term.
	}
	for i, id := range cmd.IDs {
		lease, ok := prev.KV.Lease(id)
		if !ok {
			continue
		}
		// Clients may reuse a lease ID, so an expiry also names the epoch, which identifies one
		// grant.
		isOtherIncarnation := i < len(cmd.Epochs) && cmd.Epochs[i] != lease.Epoch
		if isOtherIncarnation {
			continue
		}
		// A dead lease has already ended. It is checked only if it was revoked early, in which case
		// its deadline still has to be recorded.
		if lease.Dead && !prev.AwaitsExpiry(id) {
			continue
		}
		key := leaseIncarnation{id, lease.Epoch}
		w.expired[key] = w.expired[key] || !lease.Dead
		if at, ok := w.renewedAt[key]; ok && w.now < at+time.Duration(lease.TTL)*time.Second {
			w.reportViolation("lease %d ends %s early", id, at+time.Duration(lease.TTL)*time.Second-w.now)
		}
	}
}

// checkRenewal checks a lease renewal that witness n is about to acknowledge, and records its time.
// The lease must not have expired, and a majority must have followed the witness at most one
// election timeout ago. Otherwise another Raft leader could expire a lease that its holder believes
// to be valid. hadMajority reports whether a majority followed the witness at the time start.
func (w *world) checkRenewal(n *witnessNode, key leaseIncarnation, hadMajority bool, start time.Duration) {
	switch {
	case w.expired[key]:
		w.reportViolation("%s acknowledges the renewal of lease %d, which has ended", n.name, key.id)
	case !hadMajority:
		w.reportViolation("%s acknowledges the renewal of lease %d without a majority behind it", n.name, key.id)
	case w.now-start > electionTimeout:
		w.reportViolation("%s acknowledges the renewal of lease %d %s after it proved that it leads",
			n.name, key.id, w.now-start)
	}
	w.renewedAt[key] = w.now
}

// checkCluster compares a change of a Patroni cluster with the members that really accept writes.
// The former primary must have stopped when its leader key is released (deleted), and no other
// member may accept writes at a promotion, which increases the epoch. Clusters without fencing are
// not checked.
func (w *world) checkCluster(c *patroniCluster, old, next *cluster.Cluster) {
	if old == nil || next == nil {
		return
	}
	if old == next || !c.protectsLeaderKey {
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
				w.reportViolation("%s is granted to %s with epoch %d while %s writes",
					c.name, next.Primary, next.Epoch, m.name)
			}
		}
	}
	isBlocked := next.PendingFence != nil && next.PendingFence.BlockedBy != ""
	if !isBlocked {
		return
	}
	if old.PendingFence == nil || old.PendingFence.BlockedBy != next.PendingFence.BlockedBy {
		w.report.BlockedFailovers++
	}
}

// checkReleased checks that a primary whose leader key was released no longer accepts writes,
// because a replica can now be promoted. It also counts the releases that followed a power-off, and
// separately those that the outlets of a power distribution unit (PDU) have confirmed.
func (w *world) checkReleased(c *patroniCluster, r *cluster.Release) {
	if r.Evidence == host.EvidenceObservedOff || r.Evidence == host.EvidenceFeedsOff {
		w.report.Fences++
	}
	if r.Evidence == host.EvidenceFeedsOff {
		w.report.FencesByPDU++
	}
	for _, m := range c.members {
		if m.name == r.Member && m.writing {
			w.reportViolation("%s is released from %s as %s while it writes", m.name, c.name, r.Evidence)
		}
	}
}

// checkWriters checks that no two members of a cluster accept writes at the same time
// (split-brain). A cluster without fencing has no such guarantee.
func (w *world) checkWriters(c *patroniCluster) {
	var writers []string
	for _, m := range c.members {
		if m.writing {
			writers = append(writers, m.name)
		}
	}
	if len(writers) > 1 && c.protectsLeaderKey {
		w.reportViolation("split brain: %v of %s write at the same time", writers, c.name)
	}
}

// isFollowedByMajority reports whether a majority of the witnesses can communicate with n and know
// of no later Raft term. Unlike hasQuorum, it has no side effects.
func (w *world) isFollowedByMajority(n *witnessNode) bool {
	count := 0
	for _, m := range w.witnesses {
		if w.canCommunicate(n, m) && m.term <= n.term {
			count++
		}
	}
	return count >= w.quorumSize()
}

// checkExecutorHasMajority checks that a witness executes an action only while a majority follows
// it, so that a deposed Raft leader powers nothing off. An action that the log assigns to a named
// executor is exempt.
func (w *world) checkExecutorHasMajority(n *witnessNode, a *cluster.Action) {
	if a.Executor == "" && !w.isFollowedByMajority(n) {
		w.reportViolation("%s executes %s of %s without a majority behind it", n.name, a.Kind, a.Host)
	}
}

// isSettled reports whether all clusters have recovered: each corosync node has the vote, and the
// primary that the witnesses name for each other cluster really accepts writes.
func (w *world) isSettled() bool {
	for _, c := range w.corosyncClusters {
		if !c.isSettled() {
			return false
		}
	}
	for _, c := range w.patroniClusters {
		state := w.state.Cluster(c.name)
		if state.Primary == "" || state.PendingFence != nil {
			return false
		}
		for _, m := range c.members {
			if m.name == state.Primary && !m.writing {
				return false
			}
			// With site failures, a former primary may keep running after its successor's
			// promotion. It must have stopped too.
			if c.sites != nil && m.name != state.Primary && m.writing {
				return false
			}
		}
	}
	return w.servicesSettled()
}

// reportUnsettled reports violations for a run that has not recovered within settleTime after all
// faults were repaired. Each violation includes the Raft leader's diagnosis of the cluster.
func (w *world) reportUnsettled() {
	raftLeader := w.findLeader()
	if raftLeader == nil {
		w.reportViolation("%s after everything was healed no witness leads", settleTime)
		return
	}
	for _, c := range w.corosyncClusters {
		w.reportViolation("%s after all faults were healed, not all nodes of %s have the vote; the leader reports %s",
			settleTime, c.name, witness.Evaluate(raftLeader.buildView(), c.name).Summary)
	}
	for _, s := range w.services {
		if w.state.Cluster(s.name).LacksLivePrimary() || s.findWriter() == nil {
			reason := witness.Evaluate(raftLeader.buildView(), s.name).Summary
			w.reportViolation("outage: %s has no primary %s after everything was repaired: %s",
				s.name, settleTime, reason)
		}
	}
	for _, c := range w.patroniClusters {
		verdict := witness.Evaluate(raftLeader.buildView(), c.name)
		state := w.state.Cluster(c.name)
		w.reportViolation(
			"%s after all faults were healed, %s has primary %q and pending fence %+v; the leader reports [%s] %s",
			settleTime, c.name, state.Primary, state.PendingFence, verdict.DecisiveRule, verdict.Summary,
		)
	}
}
