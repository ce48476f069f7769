package lease

import (
	"cmp"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// A promotion that does not finish is rolled back in three steps. The witnesses ask the target to
// release the lease. The target closes its service and reports that it has accepted no write. The
// former primary then acquires the lease in a new epoch, under the usual rules.

// PromoteTimeout returns how long a promotion may take while the former primary could serve again.
func PromoteTimeout(spec *cluster.ClusterSpec) time.Duration {
	return cmp.Or(time.Duration(spec.PromoteTimeout), 2*max(TTL(spec), defaultTTL))
}

// shouldRollBack reports whether the lease holder's promotion is overdue, and the former primary is
// ready and still has everything that it wrote. Without such a member, the cluster can only wait.
// Latest.Promoted is set once the lease holder has reported that it accepts writes, and
// Previous.FinalPosition is the position that the former primary reported after it had stopped.
func shouldRollBack(s *cluster.Registry, c *cluster.Cluster, now entry.Time) bool {
	r := StateOf(c)
	former := r.Previous
	isOverdue := !r.Latest.Promoted && now.Sub(c.PrimarySince) > PromoteTimeout(c.Spec)
	if !isOverdue || former.Member == c.Primary || former.FinalPosition.Sum() == 0 {
		return false
	}
	hasAllItsWrites := r.Replica(former.Member).Report.Position.Covers(former.FinalPosition)
	return checkReady(s, c, former.Member) == nil && hasAllItsWrites
}

// acceptedNoWrite reports whether a release shows that the member accepted no write since it was
// promoted. Either the member says so, or its position has not moved since then.
//
// Invariant: the result is false once the member has reported that it accepts writes. Otherwise a
// replica that lacks those writes could be promoted.
func (m *MemberUpdate) acceptedNoWrite(c *cluster.Cluster) bool {
	r, final := StateOf(c), m.Report.Position
	isUnchanged := m.Report.Ready && final.Sum() > 0 && r.PromotionPosition.Covers(final)
	return !r.Latest.Promoted && (m.Unused || isUnchanged)
}

// recordFailure records an unplanned release in the cluster's history and as an alert event. It
// counts as a failed promotion if the member never reported that it accepts writes.
func recordFailure(tx cluster.Tx, update *MemberUpdate) {
	c := tx.CopyCluster(update.Lease)
	event := entry.Event{Severity: entry.SeverityAlert, Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch}
	if StateOf(c).Latest.Promoted {
		event.Kind = "primary-failed"
		event.Message = message.New("lease.primary-failed",
			"member", update.Member, "cluster", c.Name, "error", update.Report.Failure)
	} else {
		event.Kind = cluster.PhasePromotionFailed
		event.Message = message.New("lease.promotion-failed",
			"member", update.Member, "cluster", c.Name, "error", update.Report.Failure)
		tx.FailPromotion(c, event.Message)
	}
	if c.CurrentTransition() == nil {
		tx.StartTransition(c, cluster.Transition{
			Kind:   cluster.TransitionFailover,
			From:   update.Member,
			Reason: tx.TruncateClientText(update.Report.Failure),
		})
	}
	tx.AddPhase(c, event.Kind, event.Message)
	tx.Emit(event)
	tx.Put(c, true)
}
