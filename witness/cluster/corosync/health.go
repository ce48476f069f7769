package corosync

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// Health assesses a cluster from the view of the quorum device, and returns the first problem that
// applies. A cluster without the device's vote is not necessarily down, because the nodes' own
// votes may be enough for quorum.
func (Kind) Health(v cluster.View, c *cluster.Cluster) health.Health {
	quorum := QuorumOf(c)
	downCount := 0
	for _, m := range c.Spec.Members {
		isUnreachable, _, _ := host.CheckUnreachable(v.Hosts(), m.Host, 0)
		if isUnreachable || v.State.Host(m.Host).Fenced {
			downCount++
		}
	}
	why := DescribeNoVote(v.State, c)
	// Heuristics are a node's own health checks. A node whose heuristics fail cannot take over.
	eligible, failing := quorum.countEligibleNodes()
	unconfigured := unconfiguredNodes(c)
	lostHealth, awaitsFencing := lostNodesHealth(v, c)
	switch {
	// Only in this case is it certain that the cluster runs nowhere.
	case len(c.Spec.Members) > 0 && downCount == len(c.Spec.Members):
		return health.New(c.Name, health.CauseNoSuccessor, "", "%s is down. All its nodes are unreachable or fenced",
			c.Name)
	case c.IsVoteMoving():
		return voteMovingHealth(v, c)
	case awaitsFencing:
		return lostHealth
	case len(quorum.ConnectedNodes()) == 0 || c.Primary == "":
		return health.New(c.Name, health.CauseNoVote, "", "the quorum device is not voting in cluster %s. Reason: %s",
			c.Name, why)
	case quorum.Phase == PhaseWaiting:
		return health.New(c.Name, health.CauseMembershipUnstable, "", "%s", v.Evaluate(c.Name).Summary)
	case len(unconfigured) > 0:
		return unconfiguredHealth(c, unconfigured)
	case !toleratesNodeLoss(c):
		return health.New(c.Name, health.CauseNoVote, "",
			"cluster %[2]s would lose quorum if one more node failed. Too few nodes are connected and have the "+
				"quorum device's vote. Current state: the quorum device votes for %[1]s",
			c.Primary, c.Name)
	case eligible < 2 && len(failing) > 0:
		h := health.New(c.Name, health.CauseNoCandidate, "",
			"no node of cluster %s would be able to take over. The qdevice heuristics fail on %s. If the cluster "+
				"splits, the quorum device prefers nodes whose heuristics pass. "+
				"Current state: the quorum device votes for %s",
			c.Name, nodeNames(c.Spec, failing), c.Primary)
		h.NextSteps = []api.Remedy{{
			Text: "find out why the heuristics (the node's health checks) fail. " +
				"Check whether Pacemaker has banned the node, or put it in standby or maintenance mode. " +
				"To list the heuristics, run:",
			Host: NodeHost(c.Spec, failing[0]), Command: "grep exec_ /etc/corosync/corosync.conf",
		}}
		return h
	case needsOperatorToMoveVote(v, c):
		h := health.New(c.Name, health.CauseVoteNotTransferable, "",
			"cluster %[2]s would need a manual failover if a node failed. The failed node would keep the quorum "+
				"device's vote until an operator fenced it. Until then, the remaining nodes would have no quorum. "+
				"Current state: the quorum device votes for %[1]s",
			c.Primary, c.Name)
		h.NextSteps = []api.Remedy{
			{Text: "to make failover automatic, set `fencing: proactive` in Quorate and test the fence devices. " +
				"The witnesses then fence a failed node themselves"},
			{Text: "alternatively, set `algorithm: ffsplit` for the quorum device in corosync.conf"},
			{Text: "or set `wait_for_all: no` in Quorate, so that a failed node loses the vote after a timeout. " +
				"This is safe only if corosync.conf has both `algorithm: lms` and `wait_for_all: 0`"},
		}
		return h
	case fencingPolicy(c.Spec) == cluster.FencingOff:
		return health.New(c.Name, health.CauseUnfenced, "",
			"the witnesses will not fence a failed node. Cluster %[2]s has `fencing: off`. "+
				"Current state: the quorum device votes for %[1]s",
			c.Primary, c.Name)
	}
	h := v.NextFailureHealth(c)
	if why != "" {
		h.Reason += ". Also, " + why
	}
	return h
}

// needsOperatorToMoveVote reports whether the failure of some node with the vote would require an
// operator. That is the case if the node's ACK (its granted vote) never expires, and the witnesses
// would not or could not power the node off automatically.
func needsOperatorToMoveVote(v cluster.View, c *cluster.Cluster) bool {
	q := QuorumOf(c)
	if !ackWithoutExpiry(c.Spec, q.Algorithm) {
		return false
	}
	return slices.ContainsFunc(q.Partition, func(id uint32) bool {
		hostName := NodeHost(c.Spec, id)
		if !canFenceAutomatically(v, c, hostName) {
			return true
		}
		devicesWereProbed := len(v.State.PathWitnesses(hostName)) > 0
		return devicesWereProbed && len(v.Hosts().AvailableFencers(hostName)) == 0
	})
}

// canFenceAutomatically reports whether the witnesses may power off a host that keeps its ACK
// without a request. That requires proactive fencing and a tested fence device.
func canFenceAutomatically(v cluster.View, c *cluster.Cluster, host string) bool {
	return fencingPolicy(c.Spec) == cluster.FencingProactive && host != "" && v.State.IsFencingTested(host)
}

// toleratesNodeLoss reports whether the partition with the vote stays quorate if one of its
// connected nodes fails.
func toleratesNodeLoss(c *cluster.Cluster) bool {
	q := QuorumOf(c)
	survivors := -1 // One node is assumed to fail.
	for _, node := range q.ConnectedNodes() {
		if slices.Contains(q.Partition, node.ID) {
			survivors++
		}
	}
	return isQuorate(c, survivors)
}

// voteMovingHealth assesses a cluster whose vote is being withdrawn from a partition. It reports a
// failover if a timeout or an automatic power-off will complete the move, and an outage if only an
// operator can. That depends on whether a disconnected node keeps a vote that only its power-off
// can end (blocksVoteUntilFenced).
func voteMovingHealth(v cluster.View, c *cluster.Cluster) health.Health {
	for _, n := range QuorumOf(c).WithdrawingNodes() {
		if !QuorumOf(c).blocksVoteUntilFenced(n) {
			continue
		}
		eligible, _ := QuorumOf(c).countEligibleNodes()
		if eligible > 0 && n.FenceAttempts == 0 && canFenceAutomatically(v, c, NodeHost(c.Spec, n.ID)) {
			break // The witnesses power the node off without an operator.
		}
		return health.New(c.Name, health.CauseFencingUnconfirmed, "", "%s", v.Evaluate(c.Name).Summary)
	}
	return health.New(c.Name, health.CauseVoteMoving, "", "%s", v.Evaluate(c.Name).Summary)
}

// CheckVoting returns an error if the quorum device does not vote for all nodes of a cluster. It
// returns nil if all nodes are connected and a partition has the vote.
func CheckVoting(c *cluster.Cluster) error {
	q := QuorumOf(c)
	var disconnected []string
	for _, m := range c.Spec.Members {
		if n := q.Node(m.NodeID); n == nil || n.Session == nil {
			disconnected = append(disconnected, m.Name)
		}
	}
	switch {
	case len(disconnected) == len(c.Spec.Members):
		return errors.New("no node is connected to the witnesses")
	case len(disconnected) > 0:
		return fmt.Errorf("%s %s not connected to the witnesses",
			strings.Join(disconnected, ", "), textutil.IsOrAre(len(disconnected)))
	case c.Primary == "":
		return fmt.Errorf("all nodes are connected, but the witnesses have not yet settled which nodes may keep "+
			"running. For details, run `witnessctl cluster explain %s`", c.Name)
	}
	return nil
}

// isRunningOutsideCluster reports whether a node has left the membership of the partition with the
// vote, although its host is neither confirmed off nor unreachable from any witness. This is
// dangerous: on a node that was fenced but kept running, Pacemaker stops itself and corosync, and
// leaves its resources running.
func isRunningOutsideCluster(state *cluster.Registry, c *cluster.Cluster, member *cluster.MemberSpec) bool {
	quorum := QuorumOf(c)
	node := quorum.Node(member.NodeID)
	if node == nil || node.Session != nil {
		return false
	}
	if state.Host(member.Host).Fenced || len(state.UnreachableFrom(state.Now, member.Host, 0)) > 0 {
		return false
	}
	// Unreachable means that the node's last session ended without a close by the node, so its host
	// may well be down.
	if node.Unreachable || node.isSelfFenced() {
		return false
	}
	reporters := 0 // Count the nodes with the vote that have reported a membership.
	for _, n := range quorum.ConnectedNodes() {
		if !slices.Contains(quorum.Partition, n.ID) || len(n.Session.Members) == 0 {
			continue
		}
		if slices.Contains(n.Session.Members, member.NodeID) {
			return false // Corosync runs on the node, and only its qdevice is disconnected.
		}
		reporters++
	}
	return reporters > 0
}

// DescribeNoVote returns the text of the error from [CheckVoting], followed by a warning for each
// node that may still run resources outside the cluster. It returns "" if there is no problem.
func DescribeNoVote(s *cluster.Registry, c *cluster.Cluster) string {
	why := textutil.ErrorText(CheckVoting(c))
	for i := range c.Spec.Members {
		if m := &c.Spec.Members[i]; isRunningOutsideCluster(s, c, m) {
			why += fmt.Sprintf(". Node %s has left the cluster, but its host is still running. Its resources may be "+
				"running on two nodes, so check that they are stopped on that host",
				m.Name)
		}
	}
	return why
}

// Remediate adds the steps by which an operator brings back the nodes that are off or disconnected.
func (Kind) Remediate(v cluster.View, builder *cluster.RemediationBuilder) {
	disconnectedHost := "" // On this host, two_node may have disabled the quorum device.
	for i := range builder.Cluster.Spec.Members {
		spec := &builder.Cluster.Spec.Members[i]
		node := QuorumOf(builder.Cluster).Node(spec.NodeID)
		switch {
		case adviseOnLostNode(v, builder, spec):
		case builder.AddStepsIfHostOff(spec) || node != nil && node.Session != nil:
		case node != nil && QuorumOf(builder.Cluster).blocksVoteUntilFenced(node):
			builder.AddIneligible(spec, "is disconnected but keeps the quorum device's vote")
			builder.AddStep("power off the host, so that the vote can move to the other nodes:", "",
				"witnessctl fence off "+spec.Host+" --reason 'it keeps the quorum vote'")
			if !builder.State.IsFencingTested(spec.Host) {
				builder.AddStep(fmt.Sprintf(
					"the fence device of %s is untested, so verify yourself that the host is off, and then confirm it:",
					spec.Host,
				), "",
					"witnessctl fence confirm-off "+spec.Host+" --reason 'verified that it is off'")
			}
		case isRunningOutsideCluster(builder.State, builder.Cluster, spec):
			builder.AddIneligible(spec, "has left the cluster, but its host is still reachable")
			builder.AddStep(fmt.Sprintf("check whether node %s has rebooted. If it has, start Pacemaker there. "+
				"If it kept running and Pacemaker shows it as fenced, its virtual IP or database may be active on "+
				"two nodes. In that case, stop its resources or power off its host:", spec.Name), "",
				"witnessctl fence off "+spec.Host+" --reason 'it is running outside the cluster'")
		default:
			builder.AddIneligible(spec, "is not connected")
			builder.AddStep("", spec.Host, "systemctl restart corosync-qdevice")
			disconnectedHost = spec.Host
		}
	}
	if disconnectedHost != "" {
		builder.AddStep("if corosync-qdevice stops again, look for `two_node: 1` in corosync.conf. That line "+
			"disables the quorum device. Remove it, run `corosync-cfgtool -R`, and restart corosync-qdevice. "+
			"Check every node:",
			disconnectedHost, "grep two_node /etc/corosync/corosync.conf")
	}
}
