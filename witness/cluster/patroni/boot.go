package patroni

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/cluster"
)

var (
	_ cluster.BootChecker          = Kind{}
	_ cluster.FormerPrimaryChecker = Kind{}
)

// CheckStartsReadOnly returns nil unless the cluster is paused. Patroni starts PostgreSQL as a
// standby when it lacks the leader key, but in maintenance mode it does not demote a primary.
func (Kind) CheckStartsReadOnly(c *cluster.Cluster, _ string) error {
	if c.Settings.Pause {
		return fmt.Errorf("cluster %s is paused. If the host is powered on, "+
			"PostgreSQL might start as a second primary, "+
			"because Patroni does not demote a primary while the cluster is paused", c.Name)
	}
	return nil
}

// NeedsFormerPrimary reports whether Patroni could promote none of the other members.
func (k Kind) NeedsFormerPrimary(s *cluster.Registry, c *cluster.Cluster, former string) bool {
	canTakeOver := func(m cluster.Member) bool { return m.Name != former && k.CheckEligible(s, c, &m) == nil }
	return !slices.ContainsFunc(c.Members, canTakeOver)
}
