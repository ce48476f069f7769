package patroni

import (
	"maps"

	"github.com/quorate/quorate/witness/cluster"
)

// NeedsAPICheck reports whether a witness should find out if the member's REST API responds. This
// is needed once for each standby of a cluster with quorum commit, where a failover depends on that
// API.
func NeedsAPICheck(c *cluster.Cluster, m cluster.Member) bool {
	isStandby := m.Host != "" && m.Name != c.Primary
	return StateOf(c).QuorumCommit && isStandby && !StateOf(c).Members[m.Name].APIAnswered
}

// RecordProbe implements [cluster.ProbeRecorder]. It stores, in a copied cluster, the result of a
// witness's query to a member: the member has accepted a failsafe call from the primary, has
// stopped replicating from the former primary, or has answered for the first time.
func (Kind) RecordProbe(tx cluster.Tx, c *cluster.Cluster, probe cluster.MemberProbe) {
	switch probe.Finding {
	case cluster.ProbeFailsafe:
		s := editState(c)
		// The time is at least 1, because 0 means that no failsafe call is known.
		s.FailsafeAt = max(tx.State.Now, 1)
		s.FailsafeEpoch = c.Epoch
		forgetDetached(c)
	case cluster.ProbeDetached:
		recordDetached(c, probe)
	case cluster.ProbeAnswered:
		m := StateOf(c).Members[probe.Member]
		m.APIAnswered = c.MemberNamed(probe.Member) != nil
		setMemberState(c, probe.Member, m)
	}
}

// recordDetached records that a standby has stopped replicating from the former primary, together
// with its final WAL position. With quorum commit, enough standbys must have detached before a
// successor is promoted. The stored Succession is immutable, so it is copied.
func recordDetached(c *cluster.Cluster, probe cluster.MemberProbe) {
	former := c.FormerPrimaryAwaitingSuccessor()
	if former == nil {
		return
	}
	next := *former.Succession
	next.Detached = map[string]int64{}
	maps.Copy(next.Detached, former.Succession.Detached)
	next.Detached[probe.Member] = max(next.Detached[probe.Member], probe.Position)
	c.EditFormerPrimary(former.Host, func(f *cluster.FormerPrimary) { f.Succession = &next })
}

// forgetDetached clears the list of standbys that have stopped replicating from the former primary.
// This is needed after a failsafe call, because the standbys follow its sender again and
// acknowledge its commits (Patroni's ha.py, load_cluster_from_dcs).
func forgetDetached(c *cluster.Cluster) {
	former := c.FormerPrimaryAwaitingSuccessor()
	if former == nil {
		return
	}
	next := *former.Succession
	next.Detached = nil
	c.EditFormerPrimary(former.Host, func(f *cluster.FormerPrimary) { f.Succession = &next })
}
