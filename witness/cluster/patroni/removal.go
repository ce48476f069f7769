package patroni

import (
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// CheckMemberRemovals refuses to remove or move a member that may be running as a primary that the
// witnesses do not know. [Kind.CheckPromotion] considers only configured members, so it would
// otherwise allow a second primary.
func (Kind) CheckMemberRemovals(s *cluster.Registry, c *cluster.Cluster, next *cluster.ClusterSpec) *entry.Error {
	isRestored := c.SettleUntil != 0
	// Until a member uses the witnesses, no replica is waiting, and a typing error can be corrected.
	isMigrating := c.NeverHadPrimary && len(c.Members) > 0
	if !c.ProtectsLeaderKey() || !isRestored && !isMigrating {
		return nil
	}
	cause := "it may still use another DCS, such as the etcd cluster that Patroni used before"
	if isRestored {
		cause = "the witnesses were restored from a backup"
	}
	blocksPromotion := func(member cluster.MemberSpec) bool {
		h := s.Host(member.Host)
		isRunningAfterFencing := h.Fenced && h.SignOfLife != message.None
		return isRunningAfterFencing || mayRunAsPrimary(s, c, member)
	}
	for _, member := range c.Spec.Members {
		stillBlocksPromotion := slices.ContainsFunc(next.Members, func(kept cluster.MemberSpec) bool {
			return kept.Host == member.Host && blocksPromotion(kept)
		})
		if blocksPromotion(member) && !stillBlocksPromotion {
			return entry.Refusedf("config.primary",
				"cannot remove %s from cluster %s or move it to another host. The witnesses cannot rule out that it "+
					"is the primary, because %s. Connect its Patroni to the witnesses, or run `witnessctl fence off "+
					"%s`. If you have verified that the host is already off, run `witnessctl fence confirm-off %[4]s`",
				member.Name, c.Name, cause, member.Host)
		}
	}
	return nil
}
