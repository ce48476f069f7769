package lease

import (
	"fmt"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

// CheckSuccessor returns an error if no member that survives a failure could acquire the lease.
// That is also the case if a synchronous standby fails too, because it may have had the only
// replicated copy of an acknowledged write.
func (k Kind) CheckSuccessor(v cluster.View, c *cluster.Cluster, f *cluster.Failure) error {
	lost := func(member string) bool { return f.LosesHost(c.Spec.Member(member).Host) }
	eligible, _ := findConnectedCandidates(v, c)
	survivors := 0
	for _, member := range eligible {
		if !lost(member) {
			survivors++
		}
	}
	if survivors == 0 {
		return f.NoSuccessorError()
	}
	for _, member := range k.SynchronousStandbys(v.State, c) {
		if lost(member) {
			return fmt.Errorf("the synchronous replica %s would fail too. "+
				"Promoting another replica could lose an acknowledged write", member)
		}
	}
	return nil
}

// SynchronousStandbys returns the members that may acknowledge a synchronous write, or nil if
// replication is not synchronous. These are the replicas that have had a session in the epoch of
// the latest primary. The primary needs the acknowledgment of only one of them.
func (Kind) SynchronousStandbys(_ *cluster.Registry, c *cluster.Cluster) (names []string) {
	r := StateOf(c)
	if r.Latest.Mode != api.ModeSync {
		return nil
	}
	for _, m := range c.Spec.Members {
		if m.Name != c.Primary && r.Replica(m.Name).LastSessionEpoch >= r.Latest.Epoch {
			names = append(names, m.Name)
		}
	}
	return names
}
