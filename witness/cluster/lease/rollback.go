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

// shouldRollBack reports whether the holder's promotion is overdue and the former primary is ready
// and still has everything that it wrote. Without such a member, waiting is the only way forward.
func shouldRollBack(s *cluster.Registry, c *cluster.Cluster, now entry.Time) bool {
	r := StateOf(c)
	former := r.Previous
	isOverdue := !r.Latest.Promoted && now.Sub(c.PrimarySince) > PromoteTimeout(c.Spec)
	if !isOverdue || former.Member == c.Primary || former.FinalPosition.Sum() == 0 {
		return false
	}
	return unready(s, c, former.Member) == "" && r.Replica(former.Member).Report.Position.Covers(former.FinalPosition)
}

// acceptedNoWrite reports whether a release shows that the epoch was not used. Either the member
// says so, or its final position has not moved since it acquired the lease.
func (m *MemberUpdate) acceptedNoWrite(c *cluster.Cluster) bool {
	r, final := StateOf(c), m.Report.Position
	isUnchanged := m.Report.Ready && final.Sum() > 0 && r.PromotionPosition.Covers(final)
	return !r.Latest.Promoted && (m.Unused || isUnchanged)
}

// recordFailure puts a release that was not planned into the history and the events.
func recordFailure(tx cluster.Tx, m *MemberUpdate) {
	c := tx.CopyCluster(m.Lease)
	event := entry.Event{Severity: entry.SeverityAlert, Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch}
	if StateOf(c).Latest.Promoted {
		event.Kind = "primary-failed"
		event.Message = message.New("lease.primary-failed",
			"member", m.Member, "cluster", c.Name, "error", m.Report.Failure)
	} else {
		event.Kind = cluster.PhasePromotionFailed
		event.Message = message.New("lease.promotion-failed",
			"member", m.Member, "cluster", c.Name, "error", m.Report.Failure)
		tx.FailPromotion(c, event.Message)
	}
	if c.CurrentTransition() == nil {
		tx.StartTransition(c, cluster.Transition{Kind: cluster.TransitionFailover, From: m.Member, Reason: tx.TruncateClientText(m.Report.Failure)})
	}
	tx.AddPhase(c, event.Kind, event.Message)
	tx.Emit(event)
	tx.Put(c, true)
}
