package lease

import (
	"slices"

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
	if !isRestored(c) || isConfirmedOff(s, c, member.Host) {
		return false
	}
	replica := StateOf(c).Replica(member.Name)
	return replica.Session == 0 || replica.Report.Primary || replica.Report.MayBePrimary
}

// mayHaveWritesThatOthersLack reports whether a replica may have acknowledged a synchronous write that
// is missing on a replica of the next configuration.
func mayHaveWritesThatOthersLack(c *cluster.Cluster, next *cluster.ClusterSpec, member string) bool {
	state := StateOf(c)
	if member == state.Latest.Member || !state.mayHaveAcknowledged(state.Replica(member)) {
		return false
	}
	return slices.ContainsFunc(c.Spec.Members, func(other cluster.MemberSpec) bool {
		isRemainingReplica := keepsMember(next, &other) && other.Name != state.Latest.Member
		return isRemainingReplica && !state.isProvenComplete(state.Replica(other.Name))
	})
}
