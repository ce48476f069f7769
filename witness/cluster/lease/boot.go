package lease

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/cluster"
)

var (
	_ cluster.BootChecker          = Kind{}
	_ cluster.FormerPrimaryChecker = Kind{}
)

// CheckStartsReadOnly returns an error unless the member has reported that its service accepts no
// writes after a boot, which an automatic power-on requires. It uses the member's last report,
// which outlives its session.
func (Kind) CheckStartsReadOnly(c *cluster.Cluster, member string) error {
	if !StateOf(c).Replica(member).Report.StartsReadOnly {
		return fmt.Errorf("member %s of cluster %s might start as a second primary. "+
			"Its agent has not confirmed that the service starts read-only", member, c.Name)
	}
	return nil
}

// NeedsFormerPrimary reports whether no other member is on a host that could run the primaries of
// the whole colocation group.
//
// It returns false for a multi-primary pair. The former primary could not serve there without the
// other node, and that node needs the confirmed power-off to get the deciding vote.
func (Kind) NeedsFormerPrimary(s *cluster.Registry, c *cluster.Cluster, former string) bool {
	canTakeOver := func(m cluster.MemberSpec) bool {
		return m.Name != former && checkEligibleForGroup(s, c, m.Host) == nil
	}
	return !IsMultiPrimary(c) && !slices.ContainsFunc(c.Spec.Members, canTakeOver)
}
