package lease

import (
	"fmt"

	"github.com/quorate/quorate/witness/cluster"
)

var _ cluster.BootChecker = Kind{}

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
