package condition

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/message"
)

// dataLossDisplayTime is how long a reported data loss remains a condition. The witnesses cannot
// observe a recovery of the data, so the time is fixed, and long enough for an escalation.
const dataLossDisplayTime = time.Hour

// dataLossConditions returns a condition for each member of a lease cluster that has recently
// reported a known or possible data loss. The conditions have no Causes, because a loss that joined
// the open alert about its failover would not always cause a notification.
func dataLossConditions(v witness.View, c *cluster.Cluster) (out []alert.Condition) {
	state, isLease := c.KindState.(*lease.State)
	if !isLease {
		return nil
	}
	for _, m := range c.Spec.Members {
		loss := state.Replica(m.Name).Loss
		if loss.Text == message.None || v.Now.Sub(loss.At) >= dataLossDisplayTime {
			continue
		}
		kind := alert.DataLost
		if loss.Uncertain {
			kind = alert.DataPossiblyLost
		}
		// The name includes the epoch, so that a loss in the next failover raises a new alert.
		condition := alert.NewCondition(kind, fmt.Sprintf("%s/%s/epoch-%d", c.Name, m.Name, loss.Epoch),
			"%s", loss.Text)
		condition.Host = m.Host
		out = append(out, withSteps(condition, api.Remedy{
			Text: "check whether any writes that " + m.Name + " had before the failure are missing now. " +
				"For the steps, run:",
			Command: "witnessctl explain " + kind,
		}))
	}
	return out
}
