package corosync

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// Health is what the quorum device knows of a cluster, which may run by its own votes while the device is silent.
func (Kind) Health(v cluster.View, c *cluster.Cluster) health.Health {
	q := QuorumOf(c)
	silent := 0
	for _, m := range c.Spec.Members {
		if gone, _, _ := host.CheckUnreachable(v.Hosts(), m.Host, 0); gone || v.State.Host(m.Host).Fenced {
			silent++
		}
	}
	why := DescribeNoVote(v.State, c)
	fit, unfit := q.fit()
	unconfigured := unconfiguredNodes(c)
	lost, awaitsFencing := lostNodesHealth(v, c)
	switch {
	case len(c.Spec.Members) > 0 && silent == len(c.Spec.Members): // the one case in which it surely runs nowhere
		return health.New(c.Name, health.CauseNoSuccessor, "", "%s is down. All its nodes are unreachable or fenced", c.Name)
	case c.IsVoteMoving():
		return movingHealth(v, c)
	case awaitsFencing:
		return lost
	case len(q.ConnectedNodes()) == 0 || c.Primary == "":
		return health.New(c.Name, health.CauseNoVote, "", "the quorum device is not voting for %s: %s", c.Name, why)
	case q.Phase == PhaseWaiting:
		return health.New(c.Name, health.CauseMembershipUnstable, "", "%s", v.Evaluate(c.Name).Summary)
	case len(unconfigured) > 0:
		return unconfiguredHealth(c, unconfigured)
	case !sparesNode(c):
		return health.New(c.Name, health.CauseNoVote, "",
			"%[2]s would lose quorum if one more node failed. The quorum device votes for %[1]s", c.Primary, c.Name)
	case fit < 2 && len(unfit) > 0:
		h := health.New(c.Name, health.CauseNoCandidate, "",
			"no node of %[2]s could take over, because the qdevice heuristics fail on %[3]s. "+
				"The quorum device votes for %[1]s",
			c.Primary, c.Name, nodeNames(c.Spec, unfit))
		h.NextSteps = []api.Remedy{{
			Text: "in Pacemaker, take the node out of standby or maintenance mode, and clear any ban. " +
				"To see the heuristics commands, run:",
			Host: NodeHost(c.Spec, unfit[0]), Command: "grep exec_ /etc/corosync/corosync.conf",
		}}
		return h
	case keepsVote(v, c):
		h := health.New(c.Name, health.CauseVoteNotTransferable, "",
			"a node failure in %[2]s would need a manual failover. The failed node would keep "+
				"the quorum device's vote until an operator fences the node. The quorum device now votes for %[1]s",
			c.Primary, c.Name)
		h.NextSteps = []api.Remedy{{Text: "set `fencing: proactive` and test the fence devices, or use the ffsplit algorithm. " +
			"If corosync.conf uses the lms algorithm and turns wait_for_all off, " +
			"it is enough to set `wait_for_all: no` in Quorate"}}
		return h
	case fencingPolicy(c.Spec) == cluster.FencingOff:
		return health.New(c.Name, health.CauseUnfenced, "",
			"the witnesses never power a node of %[2]s off (`fencing: off`). The quorum device votes for %[1]s",
			c.Primary, c.Name)
	}
	h := v.NextFailureHealth(c)
	if why != "" {
		h.Reason += ". Also, " + why
	}
	return h
}

// keepsVote says whether the loss of some node with the vote would take a person: no time ends its ACK, and the witnesses would not
// prove it off unasked.
func keepsVote(v cluster.View, c *cluster.Cluster) bool {
	q := QuorumOf(c)
	return ackWithoutExpiry(c.Spec, q.Algorithm) && slices.ContainsFunc(q.Partition, func(id uint32) bool {
		name := NodeHost(c.Spec, id)
		return !offUnasked(v, c, name) || len(v.State.PathWitnesses(name)) > 0 && len(v.Hosts().AvailableFencers(name)) == 0
	})
}

// offUnasked says whether policy and proof let the witnesses power off a node that keeps its ACK.
func offUnasked(v cluster.View, c *cluster.Cluster, host string) bool {
	return fencingPolicy(c.Spec) == cluster.FencingProactive && host != "" && v.State.IsFencingTested(host)
}

// sparesNode reports whether the partition with the vote is quorate with one node less.
func sparesNode(c *cluster.Cluster) bool {
	q, left := QuorumOf(c), -1
	for _, node := range q.ConnectedNodes() {
		if slices.Contains(q.Partition, node.ID) {
			left++
		}
	}
	return isQuorate(c, left)
}

// movingHealth is for a vote that is being withdrawn from its holder.
// That is a failover while time or a power-off will end it, and down when only a person can.
func movingHealth(v cluster.View, c *cluster.Cluster) health.Health {
	for _, n := range QuorumOf(c).WithdrawingNodes() {
		if !QuorumOf(c).stuck(n) {
			continue
		}
		if fit, _ := QuorumOf(c).fit(); fit > 0 && n.FenceAttempts == 0 && offUnasked(v, c, NodeHost(c.Spec, n.ID)) {
			break // it is powered off without anybody
		}
		return health.New(c.Name, health.CauseFencingUnconfirmed, "", "%s", v.Evaluate(c.Name).Summary)
	}
	return health.New(c.Name, health.CauseVoteMoving, "", "%s", v.Evaluate(c.Name).Summary)
}

// NoVoteReason says why the quorum device of a cluster gives no full vote, or "".
func NoVoteReason(c *cluster.Cluster) string {
	q := QuorumOf(c)
	var away []string
	for _, m := range c.Spec.Members {
		if n := q.Node(m.NodeID); n == nil || n.Session == nil {
			away = append(away, m.Name)
		}
	}
	switch {
	case len(away) == len(c.Spec.Members):
		return "no node is connected"
	case len(away) > 0:
		return fmt.Sprintf("%s %s not connected", strings.Join(away, ", "), textutil.IsOrAre(len(away)))
	case c.Primary == "":
		return "no partition has the vote"
	}
	return ""
}

// livesOn says whether a node has left the membership of those that have the vote, while its
// machine is neither proven off nor missed by any witness. Pacemaker ends itself and corosync on
// a node that was fenced and lives, and leaves there what it had started.
func livesOn(s *cluster.Registry, c *cluster.Cluster, m *cluster.MemberSpec) bool {
	q := QuorumOf(c)
	if n := q.Node(m.NodeID); n == nil || n.Session != nil || s.Host(m.Host).Fenced || len(s.UnreachableFrom(s.Now, m.Host, 0)) > 0 {
		return false
	}
	if n := q.Node(m.NodeID); n.Unreachable || n.isSelfFenced() {
		return false
	}
	with := 0 // nodes that have the vote, and say who is with them
	for _, n := range q.ConnectedNodes() {
		if !slices.Contains(q.Partition, n.ID) || len(n.Session.Members) == 0 {
			continue
		}
		if slices.Contains(n.Session.Members, m.NodeID) {
			return false // corosync runs there, and only its quorum device is away
		}
		with++
	}
	return with > 0
}

// DescribeNoVote says why the quorum device gives a cluster no full vote, and which nodes may run
// on without it; "" if all is well.
func DescribeNoVote(s *cluster.Registry, c *cluster.Cluster) string {
	why := NoVoteReason(c)
	for i := range c.Spec.Members {
		if m := &c.Spec.Members[i]; livesOn(s, c, m) {
			why += fmt.Sprintf(". Node %s has left the cluster, but its host is still running. If it was fenced, its resources may be running on two nodes",
				m.Name)
		}
	}
	return why
}

// Remediate has the way back of the nodes that are away.
func (Kind) Remediate(v cluster.View, w *cluster.RemediationBuilder) {
	twoNode := "" // a node whose device may be shut out
	for i := range w.Cluster.Spec.Members {
		spec := &w.Cluster.Spec.Members[i]
		n := QuorumOf(w.Cluster).Node(spec.NodeID)
		switch {
		case adviseOnLostNode(v, w, spec):
		case w.AddStepsIfHostOff(spec) || n != nil && n.Session != nil:
		case n != nil && QuorumOf(w.Cluster).stuck(n):
			w.AddIneligible(spec, "is disconnected but keeps the quorum device's vote")
			w.AddStep("", "", "witnessctl fence off "+spec.Host+" --reason 'it keeps the quorum vote'")
			if !w.State.IsFencingTested(spec.Host) {
				w.AddStep(fmt.Sprintf("the fence device of %s is untested, so verify that the host is off, and then confirm it:", spec.Host), "",
					"witnessctl fence confirm-off "+spec.Host+" --reason 'verified that it is off'")
			}
		case livesOn(w.State, w.Cluster, spec):
			w.AddIneligible(spec, "has left the cluster, but its host is still reachable")
			w.AddStep(fmt.Sprintf("if %s was only restarted, start Pacemaker there. If it was fenced but kept running, a virtual IP or a database may be "+
				"active on two nodes. Stop those resources there, or power the host off:", spec.Name), "",
				"witnessctl fence off "+spec.Host+" --reason 'it is running outside the cluster'")
		default:
			w.AddIneligible(spec, "is not connected")
			w.AddStep("", spec.Host, "systemctl restart corosync-qdevice")
			twoNode = spec.Host
		}
	}
	if twoNode != "" {
		w.AddStep("if corosync-qdevice stops again, check every node for `two_node: 1`, which disables the quorum device. "+
			"Remove that line, run `corosync-cfgtool -R`, and restart corosync-qdevice. To check, run:", twoNode, "grep two_node /etc/corosync/corosync.conf")
	}
}
