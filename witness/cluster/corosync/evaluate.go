package corosync

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// nodesToFence returns the nodes that proactive fencing powers off:
//
//   - nodes that lost the vote to another partition, are not about to regain it, and were not reset
//     by their watchdog;
//   - nodes that keep an ACK (a granted vote) which only a power-off can end.
//
// Quorum.Partition lists the nodes that have the vote, and Quorum.Selected those that the algorithm
// has chosen to get it. The two differ in PhaseNACK, while the vote is withdrawn from the losing
// nodes with a NACK.
func nodesToFence(c *cluster.Cluster) []*QuorumNode {
	quorum := QuorumOf(c)
	var out []*QuorumNode
	for i := range quorum.Nodes {
		node := &quorum.Nodes[i]
		isOutsideVote := !slices.Contains(quorum.Partition, node.ID) && !slices.Contains(quorum.Selected, node.ID)
		lostToOthers := node.LostVoteEpoch > 0 && len(quorum.Partition) > 0 && isOutsideVote
		if (lostToOthers && !node.isSelfFenced()) || quorum.blocksVoteUntilFenced(node) {
			out = append(out, node)
		}
	}
	return out
}

// blocksVoteUntilFenced reports whether another partition is waiting for the vote, and n is a
// disconnected node whose ACK never expires. Only a power-off can take the vote from such a node. A
// node of the selected partition does not count, because it shares the vote of that partition.
func (q *Quorum) blocksVoteUntilFenced(n *QuorumNode) bool {
	othersAwaitVote := q.Phase == PhaseNACK && len(q.Selected) > 0 && !slices.Contains(q.Selected, n.ID)
	keepsACK := n.MayCountACK && n.SessionEnd != nil && n.SessionEnd.NoExpiry
	return othersAwaitVote && keepsACK
}

// countEligibleNodes counts the connected nodes of the selected partition that could run the
// service, and returns the IDs of those whose heuristics fail. Heuristics are a node's own health
// checks, and are all that corosync tells a quorum device about this. A node without heuristics
// counts as eligible.
func (q *Quorum) countEligibleNodes() (eligible int, failing []uint32) {
	for _, n := range q.ConnectedNodes() {
		switch {
		case !slices.Contains(q.Selected, n.ID):
		case n.Session.Heuristics == vote.Fail:
			failing = append(failing, n.ID)
		default:
			eligible++
		}
	}
	return eligible, failing
}

// Evaluate explains the current vote to operators, and proposes the fencing of lost nodes. It does
// not decide the vote, which Apply has already done.
func (Kind) Evaluate(eval *cluster.Evaluator) {
	c, quorum := eval.Cluster, QuorumOf(eval.Cluster)
	addConnectionFinding(eval)
	// The state stores only the result, so the algorithm runs again to produce its reasons.
	result := vote.Decide(quorum.Ballot())
	if quorum.Phase != PhaseIdle {
		for _, step := range result.Steps {
			eval.AddFinding(step.Rule, health.VerdictOf(step.Passed), "", step.Text)
		}
	}
	switch quorum.Phase {
	case PhaseIdle:
		eval.Conclude("vote.connected",
			"no node of cluster %s is connected to the quorum device, so no node gets the device's vote%s",
			c.Name, describeLastVote(c))
	case PhaseWaiting:
		why := "the connected nodes still disagree about which nodes are in each partition"
		for _, step := range result.Steps {
			if step.Rule == "vote.stable" && !step.Passed {
				why = step.Text
			}
		}
		eval.Conclude("vote.stable",
			"the quorum device has not decided yet which partition of cluster %s gets its vote. Reason: %s%s",
			c.Name, why, describeLastVote(c))
	case PhaseNACK:
		explainWithdrawal(eval)
	default:
		eval.AddFinding("vote.nack-first", health.Yes, fmt.Sprintf("run=%d", quorum.RoundIndex),
			"the quorum device is not waiting for any node to give up the vote")
		text := fmt.Sprintf("the quorum device votes for %[1]s in cluster %[2]s (epoch %[3]d)",
			c.Primary, c.Name, c.Epoch)
		if c.Primary == "" {
			text = "no partition is eligible for the quorum device's vote in cluster " + c.Name
		}
		if lost := loserNames(c); lost != "" {
			text += ". The device does not vote for " + lost
		}
		eval.Conclude("vote.selected", "%s", text)
	}
	evaluateSelfFencing(eval)
	if eval.Verdict.Decision == nil {
		evaluateProactiveFencing(eval)
	}
}

// describeLastVote returns a suffix for a summary that names the partition with the vote, or "" if
// no partition has it.
func describeLastVote(c *cluster.Cluster) string {
	if c.Primary == "" {
		return ""
	}
	return fmt.Sprintf(". The quorum device last voted for %s (epoch %d)", c.Primary, c.Epoch)
}

// loserNames returns the names of the nodes that lost the vote and have not been confirmed off
// since.
func loserNames(c *cluster.Cluster) string {
	var ids []uint32
	for i := range QuorumOf(c).Nodes {
		if n := &QuorumOf(c).Nodes[i]; n.LostVoteEpoch > 0 {
			ids = append(ids, n.ID)
		}
	}
	return nodeNames(c.Spec, ids)
}

// addConnectionFinding reports which members are connected to which witness. It is the first
// finding of every verdict, because a disconnected node explains most problems.
func addConnectionFinding(eval *cluster.Evaluator) {
	var connected, disconnected []string
	for _, m := range eval.Cluster.Spec.Members {
		if n := QuorumOf(eval.Cluster).Node(m.NodeID); n != nil && n.Session != nil {
			connected = append(connected, m.Name+" to "+n.Session.Owner)
		} else {
			disconnected = append(disconnected, m.Name)
		}
	}
	text := "connected: " + textutil.OrDefault(strings.Join(connected, ", "), "none")
	if len(disconnected) > 0 {
		text += "; not connected: " + strings.Join(disconnected, ", ")
	}
	quorum := QuorumOf(eval.Cluster)
	inputs := fmt.Sprintf("algorithm=%q tie_breaker=%q", quorum.Algorithm, quorum.TieBreaker)
	eval.AddFinding("vote.connected", health.VerdictOf(len(disconnected) == 0), inputs, text)
}

// explainWithdrawal adds a finding for each node that the winning partition is waiting for, and
// concludes the verdict with the last of these reasons.
func explainWithdrawal(eval *cluster.Evaluator) {
	c, quorum := eval.Cluster, QuorumOf(eval.Cluster)
	summary := fmt.Sprintf("the quorum device is withdrawing its vote from all nodes of cluster %s. "+
		"No partition currently qualifies for the vote", c.Name)
	if len(quorum.Selected) > 0 {
		summary = fmt.Sprintf("the quorum device of cluster %s cannot give its vote to %s yet",
			c.Name, nodeNames(c.Spec, quorum.Selected))
	}
	rule, why := "vote.nack-first", ""
	for _, node := range quorum.WithdrawingNodes() {
		name := NodeName(c.Spec, node.ID)
		switch {
		case node.Session != nil && node.Session.WantedVote == vote.NACK:
			why = fmt.Sprintf("%s has not yet confirmed that it has stopped using the vote", name)
		case node.Session != nil: // The node has neither won nor lost yet.
			why = fmt.Sprintf(
				"%s may still be using the vote. The witnesses are waiting for the nodes to agree on the cluster "+
					"membership", name,
			)
		case node.SessionEnd.NoExpiry && slices.Contains(quorum.Selected, node.ID):
			why = fmt.Sprintf("%[1]s received the vote earlier, and then lost its connection to the witnesses. It "+
				"could now be using that vote in another partition. The vote is therefore withheld until %[1]s "+
				"reconnects or is confirmed off",
				name)
		case node.SessionEnd.NoExpiry: // This wait has no timeout.
			rule = "vote.unfenced-node"
			why = fmt.Sprintf("%s is disconnected, but keeps the quorum device's vote until it is confirmed off. "+
				"The vote never expires, because the algorithm is `%s` and Quorate assumes that `wait_for_all` is on. "+
				"To release the vote now, power off the node's host with `witnessctl fence off %s`. "+
				"To let the vote expire in future failures, set `wait_for_all: no` in Quorate's configuration. "+
				"Do that only if corosync.conf has `wait_for_all: 0`",
				name, quorum.Algorithm, textutil.OrDefault(NodeHost(c.Spec, node.ID), name))
		default:
			why = fmt.Sprintf("%s may keep using the vote for up to %s after it disconnected from the witnesses "+
				"(%s)", name,
				node.SessionEnd.ACKLifetime().Round(100*time.Millisecond), describeEndCause(node.SessionEnd.Cause))
		}
		eval.AddFinding(rule, health.Wait, fmt.Sprintf("run=%d node=%d", quorum.RoundIndex, node.ID), why)
	}
	suffix := ""
	if why != "" {
		suffix = ". Node " + why
	}
	eval.Conclude(rule, "%s%s", summary, suffix)
}

// evaluateProactiveFencing proposes to power off a node that lost the vote, if the fencing policy
// allows it. It proposes one power-off at a time, so that the blast radius check of the next node
// includes this one.
func evaluateProactiveFencing(eval *cluster.Evaluator) {
	c := eval.Cluster
	policy := fencingPolicy(c.Spec)
	switch policy {
	case cluster.FencingOff:
		eval.AddFinding("fence.policy", health.No, "fencing=off",
			"the witnesses never power off a node of cluster "+c.Name+", because it has `fencing: off`")
		return
	case cluster.FencingOnRequest:
		eval.AddFinding("fence.policy", health.No, "fencing=on-request",
			"a node of cluster "+c.Name+" is fenced only at the request of the partition with the quorum device's vote")
		return
	}
	eval.AddFinding("fence.policy", health.Yes, "fencing=proactive",
		"a node of cluster "+c.Name+
			" is fenced automatically when another partition wins the quorum device's vote")
	// The losing node may be the only one that can run the service, and it may regain quorum.
	eligible, failing := QuorumOf(c).countEligibleNodes()
	if eligible == 0 && len(failing) > 0 && len(nodesToFence(c)) > 0 {
		eval.AddFinding("candidate.exists", health.No, "",
			"the qdevice heuristics fail on "+nodeNames(c.Spec, failing)+
				", and no other node is available to take over. Therefore, no node is fenced automatically")
		return
	}
	for _, n := range nodesToFence(c) {
		evaluateNodeFencing(eval, n)
		if eval.Verdict.Decision != nil {
			return
		}
	}
}

// evaluateNodeFencing proposes the power-off of one node from nodesToFence, unless the node is
// already off or being fenced, or checkFencingPreconditions forbids it.
func evaluateNodeFencing(eval *cluster.Evaluator, node *QuorumNode) {
	c, state := eval.Cluster, eval.View.State
	hostName, name := NodeHost(c.Spec, node.ID), NodeName(c.Spec, node.ID)
	if hostName == "" {
		eval.AddFinding("fence.device", health.No, "", name+" is not a configured member, so it cannot be fenced")
		return
	}
	for _, a := range state.PendingActions() {
		if a.Host == hostName {
			eval.AddFinding("fence.pending", health.Wait, "action="+a.ID,
				fmt.Sprintf("a %s of %s is in progress", message.ActionName(a.Kind), hostName))
			return
		}
	}
	if state.Host(hostName).Fenced {
		eval.AddFinding("fence.pending", health.Yes, "", hostName+" is confirmed off")
		return
	}
	if !checkFencingPreconditions(eval, node, hostName) {
		return
	}
	executor := cluster.ExecutorFor(eval.View, hostName, node.FenceAttempts)
	rule, why := "vote.loser", fmt.Sprintf("%[5]s is being fenced. "+
		"Node %[1]s of cluster %[2]s lost the quorum device's vote to %[3]s (epoch %[4]d)",
		name, c.Name, c.Primary, node.LostVoteEpoch, hostName)
	// The node has not lost the vote. It is fenced because it keeps an ACK that never expires.
	if node.LostVoteEpoch == 0 {
		rule = "vote.unfenced-node"
		why = fmt.Sprintf("host %[4]s is being fenced. Its node %[1]s in cluster %[2]s is disconnected from the "+
			"witnesses, but keeps the quorum device's vote. That vote never expires, so it can move to %[3]s only "+
			"after the host is off",
			name, c.Name, nodeNames(c.Spec, QuorumOf(c).Selected), hostName)
	}
	eval.AddFinding(rule, health.Yes, "", why)
	eval.Propose(rule, why, cluster.PlannedAction{
		Kind:     cluster.ActionFenceOff,
		Host:     hostName,
		Member:   name,
		Executor: executor,
	})
}

// checkFencingPreconditions reports whether the node's host may be powered off automatically now.
// It adds its findings to the verdict, and stops at the first rule that fails.
func checkFencingPreconditions(eval *cluster.Evaluator, node *QuorumNode, hostName string) bool {
	state := eval.View.State

	ok, finding := state.CheckHasDevice(hostName)
	eval.Verdict.Findings = append(eval.Verdict.Findings, finding)
	if !ok {
		return false
	}

	ok, finding = checkBlastRadius(state, eval.Cluster, hostName, "")
	eval.Verdict.Findings = append(eval.Verdict.Findings, finding)
	if !ok {
		return false
	}

	// A host must not be fenced for being disconnected if the witnesses rejected its requests
	// (safety rule 10). A connected node lost through the vote, so the rule does not apply to it.
	if node.Session == nil && !eval.RequireQuietly(host.CheckNotRejected(eval.View.Hosts(), hostName)) {
		return false
	}

	// A confirmed power-off ends the node's ACK and moves the vote. The fence device must therefore
	// be known to control this very machine.
	if node.MayCountACK {
		ok, finding = state.CheckDevicesTested(hostName)
		eval.Verdict.Findings = append(eval.Verdict.Findings, finding)
		if !ok {
			return false
		}
	}

	// Retries belong to the same power-off, so only the first attempt is rate limited.
	if node.FenceAttempts == 0 {
		ok, finding = cluster.CheckFenceRate(state, eval.View.Now, hostName, false)
		eval.Verdict.Findings = append(eval.Verdict.Findings, finding)
		if !ok {
			return false
		}
	}

	if node.FenceAttempts > 0 && eval.View.Now < node.RetryAt {
		retryIn := node.RetryAt.Sub(eval.View.Now).Round(100 * time.Millisecond)
		eval.AddFinding("fence.backoff", health.Wait,
			fmt.Sprintf("attempts=%d retry_in=%s", node.FenceAttempts, retryIn),
			"the witnesses are waiting to retry, because the last power-off of "+hostName+" is unconfirmed")
		return false
	}
	return true
}

// checkBlastRadius reports whether at most half of the nodes would be off after host is powered
// off. One node may always be off. Pending power-offs count as off, except for the action with the
// ID replaces. The limit keeps fencing from taking the whole cluster down.
func checkBlastRadius(state *cluster.Registry, c *cluster.Cluster, host, replaces string) (bool, health.Finding) {
	off := 0
	for _, member := range c.Spec.Members {
		if member.Host == host {
			continue
		}
		isOff := state.Host(member.Host).Fenced
		for _, action := range state.PendingActions() {
			isPowerOff := action.Host == member.Host && action.Kind == cluster.ActionFenceOff
			if isPowerOff && action.ID != replaces {
				isOff = true
			}
		}
		if isOff {
			off++
		}
	}
	total := len(c.Spec.Members)
	ok := off+1 <= max(total/2, 1)
	return ok, health.Finding{
		Rule: "fence.blast-radius", Verdict: health.VerdictOf(ok),
		Inputs: fmt.Sprintf("off_now=%d members=%d", off, total),
		Text:   cluster.FormatBlastRadius(ok, c, host, off),
	}
}

// CheckFence returns an error if an automatic power-off is unsafe: the node does not need fencing,
// or too many nodes would be off. An action that replaces the same pending action skips the first
// check, because the executing witness repeats it with CheckFenceNeeded.
func (k Kind) CheckFence(
	state *cluster.Registry, c *cluster.Cluster, _ *cluster.Decision, item *cluster.PlannedAction,
) *entry.Error {
	if item.RevokeLease {
		return entry.Unsafef("internal error: corosync cluster %s has no lease to revoke. Report this as a bug", c.Name)
	}
	old := state.Action(item.Replaces)
	replacesPending := old != nil && old.Outcome == cluster.OutcomePending
	isReplanned := replacesPending && old.Kind == item.Kind && old.Host == item.Host
	if err := k.CheckFenceNeeded(c, item.Host); err != nil && !isReplanned {
		return entry.Unsafef("%s", err)
	}
	if ok, f := checkBlastRadius(state, c, item.Host, item.Replaces); !ok {
		return entry.Unsafef("%s", f.Text)
	}
	return nil
}

// CheckFenceNeeded returns an error if the host must not be powered off automatically, because
// proactive fencing does not apply to it.
func (Kind) CheckFenceNeeded(c *cluster.Cluster, host string) error {
	switch {
	case fencingPolicy(c.Spec) != cluster.FencingProactive:
		return fmt.Errorf("the witnesses power off %s only on request. Cluster %s has `fencing: %s`",
			host, c.Name, fencingPolicy(c.Spec))
	case !slices.ContainsFunc(nodesToFence(c), func(n *QuorumNode) bool { return NodeHost(c.Spec, n.ID) == host }):
		return fmt.Errorf("%s does not need to be fenced. In cluster %s, the witnesses automatically fence only "+
			"nodes that have lost the quorum device's vote", host, c.Name)
	}
	return nil
}

// EvaluatePowerOff reports whether a requested power-off may proceed. It checks the fencing policy
// and the blast radius, and protects the partition that has the vote or is about to get it. That
// protection does not apply to a request on behalf of a node, because an earlier check has already
// required that node to have the vote.
func (Kind) EvaluatePowerOff(eval *cluster.RequestEvaluator, c *cluster.Cluster, member string) bool {
	host, target := eval.Request.Host, c.Spec.Member(member)
	allowed := fencingPolicy(c.Spec) != cluster.FencingOff
	text := "the fencing policy of cluster " + c.Name + " allows a power-off"
	if !allowed {
		text = fmt.Sprintf("cluster %s has `fencing: off`, so the witnesses do not power its nodes off", c.Name)
	}
	policyFinding := health.Finding{
		Rule: "fence.policy", Verdict: health.VerdictOf(allowed), Inputs: "fencing=" + fencingPolicy(c.Spec),
		Text: text,
	}
	if !eval.Require(allowed, policyFinding) {
		return false
	}
	if eval.Request.Requester == "" && !eval.Require(checkTargetHasNoVote(c, member, target.NodeID)) {
		return false
	}
	return eval.Require(checkBlastRadius(eval.State, c, host, ""))
}

// checkTargetHasNoVote reports whether the target of a power-off neither has the vote nor is about
// to get it. Powering off a node with the vote could cause an outage.
func checkTargetHasNoVote(c *cluster.Cluster, member string, nodeID uint32) (bool, health.Finding) {
	quorum := QuorumOf(c)
	node := quorum.Node(nodeID)
	hasVote := slices.Contains(quorum.Partition, nodeID)
	awaitsVote := quorum.Phase == PhaseNACK && slices.Contains(quorum.Selected, nodeID)
	// A disconnected node that keeps its ACK is not protected, because the winning partition is
	// waiting for its power-off.
	blocksVote := node != nil && quorum.blocksVoteUntilFenced(node)
	isProtected := awaitsVote || (hasVote && !blocksVote)

	text := fmt.Sprintf("%s does not have the quorum device's vote in cluster %s", member, c.Name)
	switch {
	case isProtected && hasVote:
		text = fmt.Sprintf("powering off %[1]s could cause an outage of cluster %[2]s. "+
			"That node has the quorum device's vote and may be running resources",
			member, c.Name)
	case isProtected:
		text = fmt.Sprintf("powering off %[1]s could leave cluster %[2]s without quorum. That node is in the "+
			"partition that was chosen to keep running, and is waiting for the quorum device's vote",
			member, c.Name)
	}
	return !isProtected, health.Finding{Rule: "fence.primary", Verdict: health.VerdictOf(!isProtected), Text: text}
}

// HasVote reports whether the host's node is in the partition that has the vote, and returns an
// explanation for operators.
func (Kind) HasVote(s *cluster.Registry, c *cluster.Cluster, host string) (bool, string) {
	member := c.Spec.Member(s.Placements[host].Member)
	switch {
	case member != nil && slices.Contains(QuorumOf(c).Partition, member.NodeID):
		return true, fmt.Sprintf("%s is in the partition of cluster %s that has the quorum device's vote (epoch %d)",
			member.Name, c.Name, c.Epoch)
	case c.Primary == "":
		return false, "no partition has the quorum device's vote"
	}
	return false, fmt.Sprintf("the quorum device votes only for %s. No node on host %s has the vote",
		c.Primary, host)
}
