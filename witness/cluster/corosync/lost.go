package corosync

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
)

// fencingProgress reports whether the fencing of a node is awaited, and whether an attempt has
// failed. It considers proactive fencing, and Pacemaker's requests since the node dropped out of
// the membership. Both results are false unless the partition with the vote has formed a membership
// (ring) without the node. The ID of a request is its Raft index, so it can be compared with the
// index of that ring.
func fencingProgress(state *cluster.Registry, c *cluster.Cluster, member *cluster.MemberSpec) (awaited, failed bool) {
	ring, absent := QuorumOf(c).ringWithout(member.NodeID)
	if !absent {
		return false, false
	}
	for id, request := range state.Requests() {
		byPacemaker := request.Kind == cluster.RequestFenceOff && request.Requester != "" && request.Host == member.Host
		if !byPacemaker || id < ring.Index {
			continue
		}
		awaited = request.Status != cluster.StatusDone
		failed = awaited && (failed || !request.IsOpen())
	}
	n := QuorumOf(c).Node(member.NodeID)
	if fencingPolicy(c.Spec) == cluster.FencingProactive && slices.Contains(nodesToFence(c), n) {
		return true, failed || n.FenceAttempts > 0
	}
	return awaited, failed
}

// unfencedHealth assesses a node that has dropped out and is not fenced yet. Pacemaker does not
// recover the resources of such a node. The second result is false if neither a power-off nor a
// reset by SBD (watchdog self-fencing) is awaited.
func unfencedHealth(v cluster.View, c *cluster.Cluster, member *cluster.MemberSpec) (health.Health, bool) {
	if FenceEvidence(v.State, member.Host, v.Now) != "" {
		return health.Health{}, false
	}
	awaited, failed := fencingProgress(v.State, c, member)
	noSBD := NodeSelfFencing(v.State, c, member.NodeID, v.Now).Reason
	if n := QuorumOf(c).Node(member.NodeID); n != nil && QuorumOf(c).awaitsSelfFencing(n) {
		left, err := selfFencingLeft(v.State, c, n, v.Now)
		if err == nil {
			return health.New(c.Name, health.CauseSelfFencing, "",
				"%s has lost quorum. Its watchdog (SBD) will reset it within %s. Pacemaker recovers the node's "+
					"resources once the node is reset or confirmed off",
				member.Name, textutil.FormatAge(max(left, 0))), true
		}
		noSBD = err.Error()
	}
	switch {
	case failed:
		return health.New(c.Name, health.CauseFencingUnconfirmed, "",
			"failover of %s is blocked. Node %s could not be fenced and may still be running. "+
				"The witnesses cannot rely on its watchdog (SBD) either. Reason: %s",
			c.Name, member.Name, noSBD), true
	case awaited:
		return health.New(c.Name, health.CauseFencing, "",
			"%s has lost the quorum device's vote and is being fenced. Pacemaker recovers its resources after that",
			member.Name), true
	}
	return health.Health{}, false
}

// lostNodesHealth returns the worst result of unfencedHealth for all nodes.
func lostNodesHealth(v cluster.View, c *cluster.Cluster) (worst health.Health, found bool) {
	for i := range c.Spec.Members {
		h, ok := unfencedHealth(v, c, &c.Spec.Members[i])
		if ok && h.Status.Rank() > worst.Status.Rank() {
			worst, found = h, true
		}
	}
	return worst, found
}

// adviseOnLostNode adds the remediation steps for a node that awaits fencing, was reset by SBD, or
// is unreachable. The last two cases apply only if the partition with the vote has formed a
// membership without the node, and its host is not fenced. It returns false for any other node.
func adviseOnLostNode(v cluster.View, builder *cluster.RemediationBuilder, member *cluster.MemberSpec) bool {
	node := QuorumOf(builder.Cluster).Node(member.NodeID)
	h, unfenced := unfencedHealth(v, builder.Cluster, member)
	_, absent := QuorumOf(builder.Cluster).ringWithout(member.NodeID)
	switch {
	case unfenced && h.Status == health.Down:
		builder.AddIneligible(member, "is not fenced")
		builder.AddStep(
			fmt.Sprintf("host %s may still be running resources behind a network partition. "+
				"Make sure that it is off, for example by asking someone at its site. "+
				"Then confirm that it is off:", member.Host),
			"", "witnessctl fence confirm-off "+member.Host+" --reason 'verified that it is off'",
		)
	case unfenced:
		builder.AddIneligible(member, "is being fenced")
	case node == nil || !absent || builder.State.Host(member.Host).Fenced:
		return false
	case node.isSelfFenced():
		builder.AddIneligible(member, "was reset by SBD")
		builder.AddStep("when "+member.Host+" is reachable again, start Pacemaker on it (unless Pacemaker starts at "+
			"boot):",
			member.Host, "systemctl start pacemaker")
	case node.Session == nil && node.Unreachable:
		builder.AddIneligible(member, "is unreachable")
		builder.AddStep(
			"restore power and network for "+member.Host+", and then start Pacemaker on it (unless Pacemaker starts "+
				"at boot):",
			member.Host, "systemctl start pacemaker",
		)
	default:
		return false
	}
	return true
}
