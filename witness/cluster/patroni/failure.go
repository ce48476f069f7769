package patroni

import (
	"errors"

	"github.com/quorate/quorate/witness/cluster"
)

// CheckSuccessor applies Patroni's rules for the leader race to the members that survive a failure.
func (Kind) CheckSuccessor(v cluster.View, c *cluster.Cluster, f *cluster.Failure) error {
	race := raceOf(v.State, c)
	for i := range c.Members {
		m := &c.Members[i]
		if p := race.p.Member(m.Name); p != nil && f.LosesHost(m.Host) {
			p.State = "powered off" // It neither races nor votes.
		}
	}
	for i := range c.Members {
		if m := &c.Members[i]; !f.LosesHost(m.Host) && race.unfit(m) == "" {
			return nil
		}
	}
	return errors.New("no member outside the failed site could be promoted")
}

// SynchronousStandbys returns the standbys that the /sync key names.
func (Kind) SynchronousStandbys(s *cluster.Registry, c *cluster.Cluster) []string {
	keys := readKeys(s, c, "config", "sync")
	if checkSyncSettings(keys.Settings) != nil {
		return nil
	}
	return keys.Sync.Standbys
}
