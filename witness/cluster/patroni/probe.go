package patroni

import (
	"maps"

	"github.com/quorate/quorate/witness/cluster"
)

// NeedsAPICheck reports whether a witness should find out if the member's REST API responds.
func NeedsAPICheck(c *cluster.Cluster, m cluster.Member) bool {
	isStandby := m.Host != "" && m.Name != c.Primary
	return StateOf(c).QuorumCommit && isStandby && !StateOf(c).Members[m.Name].APIAnswered
}

// RecordProbe implements [cluster.ProbeRecorder].
func (Kind) RecordProbe(tx cluster.Tx, c *cluster.Cluster, p cluster.MemberProbe) {
	switch p.Finding {
	case cluster.ProbeFailsafe:
		s := edit(c)
		s.FailsafeAt = max(tx.State.Now, 1)
		s.FailsafeEpoch = c.Epoch
		forgetDetached(c)
	case cluster.ProbeDetached:
		recordDetached(c, p)
	case cluster.ProbeAnswered:
		m := StateOf(c).Members[p.Member]
		m.APIAnswered = c.MemberNamed(p.Member) != nil
		setMember(c, p.Member, m)
	}
}

func recordDetached(c *cluster.Cluster, p cluster.MemberProbe) {
	former := c.FormerPrimaryAwaitingSuccessor()
	if former == nil {
		return
	}
	next := *former.Succession
	next.Detached = map[string]int64{}
	maps.Copy(next.Detached, former.Succession.Detached)
	next.Detached[p.Member] = max(next.Detached[p.Member], p.Position)
	c.EditFormerPrimary(former.Host, func(f *cluster.FormerPrimary) { f.Succession = &next })
}

// forgetDetached is needed after a failsafe call, because the standbys follow its sender again and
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
