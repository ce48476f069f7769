package cluster

import (
	"fmt"

	"github.com/quorate/quorate/witness/health"
)

// RuleFailoverTarget refuses a power-off that was requested for a failover, but would not lead to
// that failover. It cannot be overridden.
const RuleFailoverTarget = "failover.target"

// FailoverTarget is the primary that the author of a power-off wants to replace.
type FailoverTarget struct {
	Cluster string `json:"cluster"`
	Epoch   uint64 `json:"epoch"`
}

// leadsToFailover applies [RuleFailoverTarget]. The client has checked the same conditions, but the
// cluster can change before the request arrives, or while it waits for an approval. The power-off
// would then stop the wrong server, or a primary that no replica can replace.
func (q *RequestEvaluator) leadsToFailover() bool {
	target := q.Request.Failover
	if target == nil {
		return true
	}
	if err := q.View.checkFailoverTarget(*target, q.Request.Host); err != nil {
		text := fmt.Sprintf("the failover was refused, and %s was not fenced. Cause: %v", q.Request.Host, err)
		return q.Require(false, health.Finding{Rule: RuleFailoverTarget, Verdict: health.No, Text: text})
	}
	// A primary that calls from another host would survive the power-off of its configured host.
	return q.Require(q.State.CheckPrimaryAddress(q.Request.Host))
}

// checkFailoverTarget returns an error unless powering the host off would lead to the requested
// failover. The host must still run the same primary and no other, and a replica must be able to
// take over.
func (v View) checkFailoverTarget(target FailoverTarget, hostName string) error {
	c := v.State.Cluster(target.Cluster)
	isSamePrimary := c != nil && c.Epoch == target.Epoch && c.PrimaryHost == hostName
	if !isSamePrimary {
		return fmt.Errorf("the primary of %s has changed since the failover was requested", target.Cluster)
	}
	for other := range v.State.MembersOnHost(hostName) {
		if other.Name != c.Name && v.State.PreconditionOf(other, hostName).Role == RolePrimary {
			return fmt.Errorf("%s also runs the primary of another cluster (%s), which fencing would stop. "+
				"Switch that cluster over to another host first", hostName, other.Name)
		}
	}
	status := v.Health(c.Name)
	if c.Settings.Pause || status.Cause == health.CausePaused {
		return fmt.Errorf("%s is in maintenance mode, so no replica would be promoted", c.Name)
	}
	if status.Status == health.Switchover {
		return fmt.Errorf("a switchover of %s is in progress", c.Name)
	}
	model, ok := c.kind.(FailureModel)
	if !ok || model.CheckSuccessor(v, c, &Failure{Hosts: []string{hostName}}) != nil {
		return fmt.Errorf("no replica of %s can be promoted", c.Name)
	}
	return nil
}
