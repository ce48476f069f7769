package drill

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
)

// pollNetworkSteps returns the command that ends one of the running steps of kind
// recovery.StepDrill in a partition or delay drill, or nil if they must all continue.
//
// The outcomes depend only on what the witnesses have observed. An agent's report that it has
// applied the fault is not enough to pass.
func (v View) pollNetworkSteps(e *recovery.Execution) entry.Command {
	if err := v.checkPrimariesKept(e); err != nil {
		return newEndStep(e, findRunningDrillStep(e), false, "%v", err)
	}
	for _, step := range e.Steps {
		if step.Kind != recovery.StepDrill || step.State != recovery.Running {
			continue
		}
		var cmd entry.Command
		switch c := v.DrillState.clusters.Cluster(step.Cluster); {
		case step.ID == stepHold && v.Elapsed.Sub(step.Started) >= e.Fault.Duration:
			cmd = newEndStep(e, step, true, "the drill's duration of %s has passed", e.Fault.Duration)
		case c == nil:
		case strings.HasPrefix(step.ID, stepPrefixReturn):
			cmd = v.pollReturnStep(e, step, c)
		case e.ExpectsFailover(c.Name):
			cmd = v.pollFailoverStep(e, step, c)
		default:
			cmd = v.pollReplicaLossStep(e, step, c)
		}
		if cmd != nil {
			return cmd
		}
	}
	return nil
}

// checkPrimariesKept returns an error if a cluster whose primary is not isolated has lost that
// primary.
func (v View) checkPrimariesKept(e *recovery.Execution) error {
	for _, target := range e.Targets {
		c := v.DrillState.clusters.Cluster(target.Cluster)
		if c == nil || e.ExpectsFailover(c.Name) {
			continue
		}
		if c.Epoch != target.Epoch || c.LacksLivePrimary() {
			return fmt.Errorf("cluster %s lost its primary %s. The cluster should have kept its primary "+
				"throughout this drill. "+
				"Run `witnessctl cluster history %[1]s` to see the cause", c.Name, target.From)
		}
	}
	return nil
}

// pollFailoverStep ends the step that waits for the failover of a cluster whose primary is isolated.
// A failover that is still in progress at the end of the partition may complete.
func (v View) pollFailoverStep(e *recovery.Execution, step *recovery.Step, c *cluster.Cluster) entry.Command {
	// Both IDs are Raft indexes, so they show which came first.
	isLaterSwitchover := func(t *cluster.Transition) bool {
		return t.ID > e.ID && t.Kind == cluster.TransitionSwitchover
	}
	from := e.Target(c.Name).From
	switch {
	case slices.ContainsFunc(c.Transitions, isLaterSwitchover):
		return newEndStep(e, step, false, "the failover of %s was not tested, "+
			"because a switchover started during the drill. Repeat the drill", c.Name)
	case c.LacksLivePrimary():
		return nil
	case !slices.Contains(e.Fault.Hosts, c.PrimaryHost):
		return newEndStep(e, step, true, "%s failed over from %s to %s (epoch %d)", c.Name, from, c.Primary, c.Epoch)
	case v.Elapsed.Sub(step.Started) > e.Fault.Duration:
		return newEndStep(e, step, false, "%s did not fail over during the network partition, which lasted %s. "+
			"Its primary is %s. "+
			"The partition may have ended before the primary's lease expired, or the failover may have been blocked. "+
			"Run `witnessctl cluster history %[1]s` to see what happened", c.Name, e.Fault.Duration, c.Primary)
	}
	return nil
}

// pollReplicaLossStep ends the step that waits until the witnesses have lost contact with all
// isolated replicas of a cluster.
func (v View) pollReplicaLossStep(e *recovery.Execution, step *recovery.Step, c *cluster.Cluster) entry.Command {
	registry := v.DrillState.clusters
	isNewProbeFailure := func(s host.Signal) bool { return s.Kind == host.SignalReach && s.Down && s.Index > e.ID }
	replicas := affectedReplicas(e, c)
	for _, member := range replicas {
		isConnected := c.Kind().MemberStatus(registry, c, member).Connected
		if !isConnected || slices.ContainsFunc(registry.Host(c.Spec.Member(member).Host).Signals, isNewProbeFailure) {
			continue
		}
		if v.Elapsed.Sub(step.Started) <= e.Fault.Duration {
			return nil
		}
		return newEndStep(e, step, false, "the witnesses never lost contact with %s during the %s network partition. "+
			"The member may have reached the witnesses at an address that the drill did not block. Check that the "+
			"member and the agent on its host use the same witness addresses",
			member, e.Fault.Duration)
	}
	return newEndStep(e, step, true, "as expected, the witnesses lost contact with %s, and %s is still the primary",
		textutil.JoinFirst(replicas, 5), c.Primary)
}

// pollReturnStep ends the step that waits until the replicas on the hosts of the fault work again.
func (v View) pollReturnStep(e *recovery.Execution, step *recovery.Step, c *cluster.Cluster) entry.Command {
	replicas := affectedReplicas(e, c)
	if len(replicas) == 0 {
		return newEndStep(e, step, true, "no replica needs to rejoin, because none runs on a host that the drill "+
			"targeted. The primary is %s", c.Primary)
	}
	if haveRejoined, text := v.DescribeRejoin(c, replicas); haveRejoined {
		return newEndStep(e, step, true, "%s", text)
	}
	return nil
}

// affectedReplicas returns the members of a cluster on the hosts of the fault, except for the
// current primary.
func affectedReplicas(e *recovery.Execution, c *cluster.Cluster) (members []string) {
	for _, m := range c.Spec.Members {
		if m.Name != c.Primary && slices.Contains(e.Fault.Hosts, m.Host) {
			members = append(members, m.Name)
		}
	}
	return members
}
