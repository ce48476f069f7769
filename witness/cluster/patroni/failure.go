package patroni

import (
	"github.com/quorate/quorate/witness/cluster"
)

// CheckSuccessor returns an error if no member could be promoted after a hypothetical failure, such
// as the loss of a site. It applies Patroni's rules for the leader race to the surviving members.
func (Kind) CheckSuccessor(view cluster.View, c *cluster.Cluster, failure *cluster.Failure) error {
	race := newConnectedRace(view, c)
	for i := range c.Members {
		m := &c.Members[i]
		if p := race.keys.Member(m.Name); p != nil && failure.LosesHost(m.Host) {
			p.State = "powered off" // The member neither races nor votes.
		}
	}
	for i := range c.Members {
		if m := &c.Members[i]; !failure.LosesHost(m.Host) && race.checkCandidate(m) == nil {
			return nil
		}
	}
	return failure.NoSuccessorError()
}

// SynchronousStandbys returns the standbys that Patroni's /sync key names, or nil if commits do not
// wait for a standby with the current settings. Forecasts and the check of standby placement use
// them to tell whether a failure could lose acknowledged commits.
func (Kind) SynchronousStandbys(s *cluster.Registry, c *cluster.Cluster) []string {
	keys := readKeys(s, c, "config", "sync")
	if checkSyncSettings(keys.Settings) != nil || ignoresQuorumMode(c, keys.Settings) {
		return nil
	}
	return keys.Sync.Standbys
}

// MayCommitWithoutStandbys reports whether the primary may not be waiting for the standbys in the
// /sync key, because Patroni has restarted or a change of its settings is unconfirmed.
func MayCommitWithoutStandbys(s *cluster.Registry, c *cluster.Cluster) bool {
	return isSyncKeyStale(s, c) || StateOf(c).CommitChange != nil
}
