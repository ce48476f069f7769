package forecast

import (
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
)

type leaseModel struct{ defaultModel }

func (leaseModel) hasData(t *trial) bool { return lease.StateOf(t.was).Latest.Epoch > 0 }

func (leaseModel) isLagKnown(t *trial, member string) bool { return lease.IsLagKnown(t.was, member) }

func (leaseModel) isSynchronous(t *trial) bool {
	return lease.StateOf(t.was).Latest.Mode == api.ModeSync
}

func (leaseModel) applyLag(t *trial) (longest time.Duration) {
	for _, member := range t.successors {
		longest = max(longest, lease.ApplyLag(t.was, member))
	}
	return longest
}

// epochEnded lets the standbys of the lease and of its group report their positions.
func (leaseModel) epochEnded(t *trial) {
	for _, c := range t.before.State.ColocationGroup(t.was) {
		t.reportAnew(c)
	}
}

// reportAnew has the standbys of a lease read their positions once its epoch is over. The log gets those once in a TTL, each at
// another moment, so of fit ones that move nobody knows which is ahead: each is taken to have all that anybody had.
func (t *trial) reportAnew(c *cluster.Cluster) {
	for _, m := range lease.StateOf(c).Replicas {
		if m.Session == 0 || m.Member == c.Primary || t.loses(m.Member) {
			continue
		}
		if t.before.Now.Sub(m.ReportedAt) < 2*lease.TTL(c.Spec) && len(m.HighWaterMark) > 0 && t.before.State.IneligibleReason(c, c.MemberNamed(m.Member)) == "" {
			m.Report.Position = api.Position{}
			for _, o := range lease.StateOf(c).Replicas {
				for history, n := range textutil.Either(o.LastFollowedEpoch >= m.LastFollowedEpoch, o.HighWaterMark, nil) {
					m.Report.Position[history] = max(m.Report.Position[history], n)
				}
			}
		}
		m.Report.After = c.Epoch
		m.Report.Failsafe.Stopped = lease.StateOf(c).Failsafe.Generation // A dead primary has asked for no promise.
		t.apply(lease.MemberUpdate{Lease: c.Name, Member: m.Member, Session: m.Session, Report: m.Report, Origin: m.Origin})
	}
}
