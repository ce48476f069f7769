package condition

import (
	"fmt"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/message"
)

// identityConditions returns the conditions about machines that act, or could act, as another
// member.
func identityConditions(v witness.View, c *cluster.Cluster) (out []alert.Condition) {
	var weaknesses []string
	for _, m := range c.Spec.Members {
		known := c.Identity(m.Name, v.Now)
		if known.Conflict != message.None {
			conflict := alert.NewCondition(alert.MemberConflict, c.Name+"/"+m.Name, "%s", known.Conflict)
			conflict.Host = m.Host
			out = append(out, conflict)
		}
		if known.SharedCredential {
			weaknesses = append(weaknesses, m.Name+" (its credential is also valid for other members)")
		}
		address := known.Address
		if address != "" && !v.State.SourceOf(m.Host, address).IsConfigured() {
			weaknesses = append(weaknesses, fmt.Sprintf(
				"%s (connects from %s, which is not a configured address of host %s)", m.Name, address, m.Host,
			))
		}
	}
	// A weak identity is reported only if the witnesses keep the cluster's leader key, which names
	// the primary, until that primary is known to have stopped.
	if len(weaknesses) > 0 && c.ProtectsLeaderKey() {
		out = append(out, alert.NewCondition(alert.WeakIdentity, c.Name,
			"the witnesses could mistake one member of cluster %s for another. This affects "+
				"%s", c.Name, textutil.JoinFirst(weaknesses, 4)))
	}
	return out
}
