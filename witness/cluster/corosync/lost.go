package corosync

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
)

// fencingProgress says whether somebody waits for a node to be fenced, and whether an attempt has
// failed. It looks at the requests of Pacemaker since the node dropped out, and at proactive fencing.
func fencingProgress(s *cluster.Registry, c *cluster.Cluster, m *cluster.MemberSpec) (awaited, failed bool) {
	ring, absent := QuorumOf(c).ringWithout(m.NodeID)
	if !absent {
		return false, false
	}
	for id, r := range s.Requests() {
		byPacemaker := r.Kind == cluster.RequestFenceOff && r.Requester != "" && r.Host == m.Host
		if !byPacemaker || id < ring.Index {
			continue
		}
		awaited = r.Status != cluster.StatusDone
		failed = awaited && (failed || !r.IsOpen())
	}
	n := QuorumOf(c).Node(m.NodeID)
	if fencingPolicy(c.Spec) == cluster.FencingProactive && slices.Contains(nodesToFence(c), n) {
		return true, failed || n.FenceAttempts > 0
	}
	return awaited, failed
}

// unfencedHealth assesses a node that has dropped out and is not fenced yet. Pacemaker does not
// recover the resources of such a node. It reports false if nobody waits for this node.
func unfencedHealth(v cluster.View, c *cluster.Cluster, m *cluster.MemberSpec) (health.Health, bool) {
	if FenceEvidence(v.State, m.Host, v.Now) != "" {
		return health.Health{}, false
	}
	awaited, failed := fencingProgress(v.State, c, m)
	noSBD := NodeSelfFencing(v.State, c, m.NodeID, v.Now).Reason
	if n := QuorumOf(c).Node(m.NodeID); n != nil && QuorumOf(c).awaitsSelfFencing(n) {
		left, err := selfFencingLeft(v.State, c, n, v.Now)
		if err == nil {
			return health.New(c.Name, health.CauseSelfFencing, "",
				"%s has lost quorum. SBD will have reset it in %s, and Pacemaker then recovers its resources. "+
					"A confirmed power-off ends the wait earlier",
				m.Name, textutil.FormatAge(max(left, 0))), true
		}
		noSBD = err.Error()
	}
	switch {
	case failed:
		return health.New(c.Name, health.CauseFencingUnconfirmed, "",
			"failover of %s is blocked. Node %s could not be fenced, "+
				"and the witnesses cannot assume that its watchdog (SBD) has reset it. Details: %s", c.Name, m.Name, noSBD), true
	case awaited:
		return health.New(c.Name, health.CauseFencing, "",
			"%s has lost the quorum device's vote and is being fenced. Pacemaker recovers its resources after that", m.Name), true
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

// adviseOnLostNode adds the steps for a node that is blocked, self-fenced or unreachable. It
// reports false for any other node.
func adviseOnLostNode(v cluster.View, w *cluster.RemediationBuilder, m *cluster.MemberSpec) bool {
	n := QuorumOf(w.Cluster).Node(m.NodeID)
	h, unfenced := unfencedHealth(v, w.Cluster, m)
	_, absent := QuorumOf(w.Cluster).ringWithout(m.NodeID)
	switch {
	case unfenced && h.Status == health.Down:
		w.AddIneligible(m, "is not fenced")
		w.AddStep(fmt.Sprintf("%s may still run its resources behind a network partition. Make sure that it is off, "+
			"for example by asking someone at its site, and then confirm it:", m.Host),
			"", "witnessctl fence confirm-off "+m.Host+" --reason 'verified that it is off'")
	case unfenced:
		w.AddIneligible(m, "is being fenced")
	case n == nil || !absent || w.State.Host(m.Host).Fenced:
		return false
	case n.isSelfFenced():
		w.AddIneligible(m, "was reset by SBD")
		w.AddStep("when "+m.Host+" is reachable again, start the cluster there, unless it starts at boot:",
			m.Host, "systemctl start pacemaker")
	case n.Session == nil && n.Unreachable:
		w.AddIneligible(m, "is unreachable")
		w.AddStep("restore power and network for "+m.Host+", and start the cluster there, unless it starts at boot:",
			m.Host, "systemctl start pacemaker")
	default:
		return false
	}
	return true
}
