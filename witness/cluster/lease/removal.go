package lease

import (
	"errors"
	"slices"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// CheckMemberRemovals refuses to remove or move a member on which the next promotion depends.
// [Kind.Reconfigure] would forget that member, so the checks of the promotion would ignore it.
func (Kind) CheckMemberRemovals(s *cluster.Registry, c *cluster.Cluster, next *cluster.ClusterSpec) *entry.Error {
	if IsMultiPrimary(c) || !c.LacksLivePrimary() {
		return nil
	}
	for i := range c.Spec.Members {
		member := &c.Spec.Members[i]
		switch {
		case keepsMember(next, member):
		case mayBeUnknownPrimary(s, c, member):
			return entry.Refusedf("config.primary",
				"cannot remove %s from cluster %s or move it to another host. "+
					"It may be the primary, because the witnesses were restored from a backup. "+
					"Start its agent, or run `witnessctl fence off %s`. "+
					"If you have verified that the host is already off, run `witnessctl fence confirm-off %[3]s`",
				member.Name, c.Name, member.Host)
		case mayHaveWritesThatOthersLack(c, next, member.Name):
			return entry.Refusedf("config.failover-in-progress",
				"cannot remove %s from cluster %s or move it to another host. "+
					"The cluster has no running primary, and this member may have acknowledged writes that the other "+
					"replicas lack. Apply the change after a member has been promoted. "+
					"Run `witnessctl status` to see what blocks the promotion",
				member.Name, c.Name)
		}
	}
	return nil
}

// keepsMember reports whether the next configuration has the member on the same host.
func keepsMember(next *cluster.ClusterSpec, member *cluster.MemberSpec) bool {
	kept := next.Member(member.Name)
	return kept != nil && kept.Host == member.Host
}

// mayBeUnknownPrimary reports whether a member may be running as the primary after a restore.
func mayBeUnknownPrimary(s *cluster.Registry, c *cluster.Cluster, member *cluster.MemberSpec) bool {
	if !isRestored(c) || s.IsConfirmedOff(c, member.Host) {
		return false
	}
	replica := StateOf(c).Replica(member.Name)
	return replica.Session == 0 || replica.Report.Primary || replica.Report.MayBePrimary
}

// mayHaveWritesThatOthersLack reports whether a replica may have acknowledged a synchronous write that
// is missing on a replica of the next configuration.
func mayHaveWritesThatOthersLack(c *cluster.Cluster, next *cluster.ClusterSpec, member string) bool {
	state := StateOf(c)
	if member == state.Latest.Member || !state.Latest.mayHaveAcknowledged(state.Replica(member)) {
		return false
	}
	return slices.ContainsFunc(c.Spec.Members, func(other cluster.MemberSpec) bool {
		isRemainingReplica := keepsMember(next, &other) && other.Name != state.Latest.Member
		return isRemainingReplica && !state.isProvenComplete(state.Replica(other.Name))
	})
}

// markRemoved records that a replica is being removed, if it may have acknowledged a synchronous
// write of the primary w.Member.
func (w *LatestWrites) markRemoved(replica *Replica, reliableFrom entry.Time) {
	if replica.Member != w.Member && w.mayHaveAcknowledged(replica) {
		w.RemovedReplica = RemovedReplica{Member: replica.Member, ReliableFrom: reliableFrom}
	}
}

// needsPosition reports whether a report of the primary must be stored as RequiredPosition. A stored
// position is replaced if the primary no longer has it, because no replica could then reach it.
func (r *RemovedReplica) needsPosition(primary *MemberReport, now entry.Time) bool {
	if r.Member == "" || now < r.ReliableFrom || !isHealthyPrimary(primary) {
		return false
	}
	return !r.isReachedBy(primary.MinimalPosition())
}

// isReachedBy reports whether a position includes every write that the removed replica acknowledged.
func (r *RemovedReplica) isReachedBy(position api.Position) bool {
	return r.RequiredPosition != nil && position.Covers(r.RequiredPosition)
}

// trackRemovedReplica updates Latest.RemovedReplica after a member's report has been stored. One
// replica that reaches the required position is enough, because checkAgainstReplica compares every
// candidate with that replica. The state must come from editState.
func (r *State) trackRemovedReplica(reporter *Replica, holdsLease bool, now entry.Time) {
	removed := &r.Latest.RemovedReplica
	if holdsLease && removed.needsPosition(&reporter.Report, now) {
		removed.RequiredPosition = reporter.Report.MinimalPosition()
	}
	for i := range r.Replicas {
		replica := &r.Replicas[i]
		followsPrimary := replica.Member != r.Latest.Member && replica.LastFollowedEpoch >= r.Latest.Epoch
		if followsPrimary && removed.isReachedBy(replica.HighWaterMark) {
			*removed = RemovedReplica{}
		}
	}
}

// affectsRemovedReplica reports whether a call would set or reach [RemovedReplica.RequiredPosition].
// Such a call must be written to the Raft log, because no failover is possible until then.
func (m *MemberUpdate) affectsRemovedReplica(c *cluster.Cluster, now entry.Time) bool {
	latest := &StateOf(c).Latest
	if m.holdsLease(c) {
		return latest.RemovedReplica.needsPosition(&m.Report, now)
	}
	return m.Report.Follows == latest.Epoch && latest.RemovedReplica.isReachedBy(m.Report.MinimalPosition())
}

// checkHasWritesOfRemovedReplica returns an error if the candidate may lack a synchronous write that
// a removed replica has acknowledged.
func (r *State) checkHasWritesOfRemovedReplica(candidate *Replica) error {
	removed := r.Latest.RemovedReplica.Member
	if removed == "" || candidate.Member == r.Latest.Member || r.isProvenComplete(candidate) {
		return nil
	}
	return errors.New("it could lack acknowledged writes that only the removed replica " + removed + " has received")
}
