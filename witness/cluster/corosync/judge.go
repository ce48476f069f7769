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

// nodesToFence returns the nodes that proactive fencing powers off: those that lost the
// vote to others and are not about to have it, and those that keep an ACK which
// only a power-off can end.
func nodesToFence(c *cluster.Cluster) []*QuorumNode {
	q := QuorumOf(c)
	var out []*QuorumNode
	for i := range q.Nodes {
		n := &q.Nodes[i]
		lost := n.LostVoteEpoch > 0 && len(q.Partition) > 0 && !slices.Contains(q.Partition, n.ID) && !slices.Contains(q.Selected, n.ID)
		if lost && !n.isSelfFenced() || q.stuck(n) {
			out = append(out, n)
		}
	}
	return out
}

// stuck says whether others shall have the vote and only the power-off of a node
// can take it from there. One that is with them has the vote as they do.
func (q *Quorum) stuck(n *QuorumNode) bool {
	return q.Phase == PhaseNACK && len(q.Selected) > 0 && !slices.Contains(q.Selected, n.ID) && n.MayCountACK && n.SessionEnd != nil && n.SessionEnd.NoExpiry
}

// fit counts the connected nodes that have the vote or shall have it and could run the service, and names those
// that could not. Heuristics are all that corosync tells a quorum device of that; a node without any is believed to.
func (q *Quorum) fit() (fit int, unfit []uint32) {
	for _, n := range q.ConnectedNodes() {
		switch {
		case !slices.Contains(q.Selected, n.ID):
		case n.Session.Heuristics == vote.Fail:
			unfit = append(unfit, n.ID)
		default:
			fit++
		}
	}
	return fit, unfit
}

// Evaluate explains the vote, which Apply has decided, and plans only the fencing of lost nodes.
func (Kind) Evaluate(j *cluster.Evaluator) {
	c, q := j.Cluster, QuorumOf(j.Cluster)
	connections(j)
	res := vote.Decide(q.Ballot()) // once more, for its reasons: the state keeps the result only
	if q.Phase != PhaseIdle {
		for _, st := range res.Steps {
			j.AddFinding(st.Rule, health.VerdictOf(st.Passed), "", st.Text)
		}
	}
	switch q.Phase {
	case PhaseIdle:
		j.Conclude("vote.connected", "no node of %s is connected to the quorum device, so the vote cannot be assigned%s",
			c.Name, heldText(c))
	case PhaseWaiting:
		why := "the connected nodes do not agree on their membership yet"
		for _, st := range res.Steps {
			if st.Rule == "vote.stable" && !st.Passed {
				why = st.Text
			}
		}
		j.Conclude("vote.stable", "the quorum device has not decided yet which partition of %s gets its vote. Reason: %s%s", c.Name, why, heldText(c))
	case PhaseNACK:
		withdrawing(j)
	default:
		j.AddFinding("vote.nack-first", health.Yes, fmt.Sprintf("run=%d", q.RoundIndex),
			"every node that lost the quorum device's vote has confirmed this, and no other node can still use the vote")
		text := fmt.Sprintf("the quorum device votes for %[1]s in cluster %[2]s (epoch %[3]d)", c.Primary, c.Name, c.Epoch)
		if c.Primary == "" {
			text = "no partition is eligible for the quorum device's vote in cluster " + c.Name
		}
		if lost := lostNames(c); lost != "" {
			text += ", and " + lost + " lost the vote"
		}
		j.Conclude("vote.selected", "%s", text)
	}
	judgeSelfFencing(j)
	if j.Verdict.Decision == nil {
		judgeLosers(j)
	}
}

func heldText(c *cluster.Cluster) string {
	if c.Primary == "" {
		return ""
	}
	return fmt.Sprintf(". The quorum device last voted for %s (epoch %d)", c.Primary, c.Epoch)
}

// lostNames names the nodes that have lost the vote, and were not proven off since.
func lostNames(c *cluster.Cluster) string {
	var ids []uint32
	for i := range QuorumOf(c).Nodes {
		if n := &QuorumOf(c).Nodes[i]; n.LostVoteEpoch > 0 {
			ids = append(ids, n.ID)
		}
	}
	return nodeNames(c.Spec, ids)
}

// connections is the first finding of every verdict, since a node that is away explains most.
func connections(j *cluster.Evaluator) {
	var on, off []string
	for _, m := range j.Cluster.Spec.Members {
		if n := QuorumOf(j.Cluster).Node(m.NodeID); n != nil && n.Session != nil {
			on = append(on, m.Name+" to "+n.Session.Owner)
		} else {
			off = append(off, m.Name)
		}
	}
	text := "connected: " + strings.Join(on, ", ")
	if len(off) > 0 {
		text += "; not connected: " + strings.Join(off, ", ")
	}
	j.AddFinding("vote.connected", health.VerdictOf(len(off) == 0), fmt.Sprintf("algorithm=%q tie_breaker=%q", QuorumOf(j.Cluster).Algorithm, QuorumOf(j.Cluster).TieBreaker), text)
}

// withdrawing says what the winners wait for.
func withdrawing(j *cluster.Evaluator) {
	c, q := j.Cluster, QuorumOf(j.Cluster)
	to := "no partition"
	if len(q.Selected) > 0 {
		to = nodeNames(c.Spec, q.Selected)
	}
	rule, why := "vote.nack-first", ""
	for _, n := range q.WithdrawingNodes() {
		name := NodeName(c.Spec, n.ID)
		switch {
		case n.Session != nil && n.Session.WantedVote == vote.NACK:
			why = fmt.Sprintf("%s has not yet confirmed that it lost the vote (NACK %d)", name, n.Session.VoteSeq)
		case n.Session != nil: // neither winner nor loser yet
			why = fmt.Sprintf("%s may still use the vote, and does not agree with the other nodes on the membership yet", name)
		case n.SessionEnd.NoExpiry && slices.Contains(q.Selected, n.ID):
			why = fmt.Sprintf("%[1]s is in the winning partition, but is disconnected and keeps its old vote. "+
				"The quorum device cannot vote again until %[1]s reconnects or is confirmed off",
				name)
		case n.SessionEnd.NoExpiry: // the one wait that no time ends
			rule = "vote.unfenced-node"
			why = fmt.Sprintf("%s is disconnected but keeps the vote (%s with wait_for_all). "+
				"The node may still be running, so it must be confirmed off first. Run `witnessctl fence off %s`. "+
				"If wait_for_all is off in corosync.conf, set `wait_for_all: no` in Quorate instead",
				name, q.Algorithm, textutil.OrDefault(NodeHost(c.Spec, n.ID), name))
		default:
			why = fmt.Sprintf("%s may still be using the vote, for up to %s after it disconnected (%s)", name,
				n.SessionEnd.ACKLifetime().Round(100*time.Millisecond), goneText(n.SessionEnd.Cause))
		}
		j.AddFinding(rule, health.Wait, fmt.Sprintf("run=%d node=%d", q.RoundIndex, n.ID), why)
	}
	j.Conclude(rule, "the quorum device is waiting to move its vote in cluster %s to %s%s", c.Name, to,
		textutil.Either(why == "", "", ". Node "+why))
}

// judgeLosers powers off those that lost, where policy says so.
// One plan at a time: the next loser is judged when this one counts into the blast radius.
func judgeLosers(j *cluster.Evaluator) {
	c := j.Cluster
	policy := fencingPolicy(c.Spec)
	switch policy {
	case cluster.FencingOff:
		j.AddFinding("fence.policy", health.No, "fencing=off", "the witnesses never power a node of "+c.Name+" off")
		return
	case cluster.FencingOnRequest:
		j.AddFinding("fence.policy", health.No, "fencing=on-request",
			"a node of "+c.Name+" is fenced only when the partition that has the quorum device's vote requests it")
		return
	}
	j.AddFinding("fence.policy", health.Yes, "fencing=proactive",
		"a node of "+c.Name+" is fenced automatically when it loses the quorum device's vote to another partition")
	// The loser may be the only one that can run the service, and get its quorum back.
	if fit, unfit := QuorumOf(c).fit(); fit == 0 && len(unfit) > 0 && len(nodesToFence(c)) > 0 {
		j.AddFinding("candidate.exists", health.No, "",
			"the qdevice heuristics fail on "+nodeNames(c.Spec, unfit)+". No node could take over, so no node is fenced automatically")
		return
	}
	for _, n := range nodesToFence(c) {
		judgeLoser(j, n)
		if j.Verdict.Decision != nil {
			return
		}
	}
}

// judgeLoser judges the power-off of one node.
func judgeLoser(j *cluster.Evaluator, n *QuorumNode) {
	c, s := j.Cluster, j.View.State
	hostName, name := NodeHost(c.Spec, n.ID), NodeName(c.Spec, n.ID)
	if hostName == "" {
		j.AddFinding("fence.device", health.No, "", name+" is not a configured member, so it cannot be fenced")
		return
	}
	for _, a := range s.PendingActions() {
		if a.Host == hostName {
			j.AddFinding("fence.pending", health.Wait, "action="+a.ID,
				fmt.Sprintf("a %s of %s is in progress", message.ActionName(a.Kind), hostName))
			return
		}
	}
	if s.Host(hostName).Fenced {
		j.AddFinding("fence.pending", health.Yes, "", hostName+" is confirmed off")
		return
	}
	for _, gate := range []func() (bool, health.Finding){
		func() (bool, health.Finding) { return s.CheckHasDevice(hostName) },
		func() (bool, health.Finding) { return ruleQuorumBlast(s, c, hostName, "") },
	} {
		ok, f := gate()
		j.Verdict.Findings = append(j.Verdict.Findings, f)
		if !ok {
			return
		}
	}
	// One that is connected has lost by the vote, not by a silence, so it does not matter who could have heard it.
	if n.Session == nil && !j.RequireQuietly(host.CheckNotRejected(j.View.Hosts(), hostName)) {
		return
	}
	// The proof will end its ACK and hand the vote over, so it has to be about this very machine.
	if n.MayCountACK {
		ok, f := s.CheckDevicesTested(hostName)
		j.Verdict.Findings = append(j.Verdict.Findings, f)
		if !ok {
			return
		}
	}
	// Further attempts are the same power-off.
	if n.FenceAttempts == 0 {
		ok, f := cluster.CheckFenceRate(s, j.View.Now, hostName, false)
		j.Verdict.Findings = append(j.Verdict.Findings, f)
		if !ok {
			return
		}
	}
	if n.FenceAttempts > 0 && j.View.Now < n.RetryAt {
		j.AddFinding("fence.backoff", health.Wait,
			fmt.Sprintf("attempts=%d retry_in=%s", n.FenceAttempts, n.RetryAt.Sub(j.View.Now).Round(100*time.Millisecond)),
			"the last power-off of "+hostName+" is unconfirmed")
		return
	}
	executor := cluster.ExecutorFor(j.View, hostName, n.FenceAttempts)
	rule, why := "vote.loser", fmt.Sprintf("%[5]s is being fenced. Node %[1]s of %[2]s lost the quorum device's vote to %[3]s (epoch %[4]d)",
		name, c.Name, c.Primary, n.LostVoteEpoch, hostName)
	if n.LostVoteEpoch == 0 {
		rule = "vote.unfenced-node"
		why = fmt.Sprintf("%[4]s is being fenced so that the quorum device can vote for %[3]s in cluster %[2]s. "+
			"Node %[1]s is disconnected but keeps the vote until its host is off",
			name, c.Name, nodeNames(c.Spec, QuorumOf(c).Selected), hostName)
	}
	j.AddFinding(rule, health.Yes, "", why)
	j.Propose(rule, why, cluster.PlannedAction{Kind: cluster.ActionFenceOff, Host: hostName, Member: name, Executor: executor})
}

// ruleQuorumBlast: would this leave more than half of the nodes powered off,
// those that are being powered off now included?
func ruleQuorumBlast(s *cluster.Registry, c *cluster.Cluster, host, replaces string) (bool, health.Finding) {
	off := 0
	for _, m := range c.Spec.Members {
		if m.Host == host {
			continue
		}
		down := s.Host(m.Host).Fenced
		for _, a := range s.PendingActions() {
			down = down || a.Host == m.Host && a.Kind == cluster.ActionFenceOff && a.ID != replaces
		}
		if down {
			off++
		}
	}
	n := len(c.Spec.Members)
	ok := off+1 <= max(n/2, 1)
	return ok, health.Finding{
		Rule: "fence.blast-radius", Verdict: health.VerdictOf(ok),
		Inputs: fmt.Sprintf("off_now=%d members=%d", off, n),
		Text:   cluster.FormatBlastRadius(ok, c, host, off),
	}
}

// CheckFence refuses the power-off of a node that did not lose the vote. One that was planned already is judged
// again by whoever does it: see Obsolete.
func (k Kind) CheckFence(s *cluster.Registry, c *cluster.Cluster, _ *cluster.Decision, item *cluster.PlannedAction) *entry.Error {
	if item.RevokeLease {
		return entry.Unsafef("%s is a corosync cluster and has no lease to revoke", c.Name)
	}
	old := s.Action(item.Replaces)
	again := old != nil && old.Outcome == cluster.OutcomePending && old.Kind == item.Kind && old.Host == item.Host
	if why := k.ObsoleteReason(c, item.Host); why != "" && !again {
		return entry.Unsafef("%s", why)
	}
	if ok, f := ruleQuorumBlast(s, c, item.Host, item.Replaces); !ok {
		return entry.Unsafef("%s", f.Text)
	}
	return nil
}

// ObsoleteReason says why nobody but a person may have a host powered off, or "".
func (Kind) ObsoleteReason(c *cluster.Cluster, host string) string {
	switch {
	case fencingPolicy(c.Spec) != cluster.FencingProactive:
		return fmt.Sprintf("there is no request to power off %s, and %s has `fencing: %s`", host, c.Name, fencingPolicy(c.Spec))
	case !slices.ContainsFunc(nodesToFence(c), func(n *QuorumNode) bool { return NodeHost(c.Spec, n.ID) == host }):
		return fmt.Sprintf("%s does not need to be fenced. "+
			"It did not lose the quorum device's vote in cluster %s, or has regained that vote", host, c.Name)
	}
	return ""
}

// EvaluatePowerOff spares the side that has the vote, or is about to. Who asks on behalf of a node has the vote: that is judged before.
func (Kind) EvaluatePowerOff(q *cluster.RequestEvaluator, c *cluster.Cluster, member string) bool {
	host, target := q.Request.Host, c.Spec.Member(member)
	allowed := fencingPolicy(c.Spec) != cluster.FencingOff
	if !q.Require(allowed, health.Finding{
		Rule: "fence.policy", Verdict: health.VerdictOf(allowed), Inputs: "fencing=" + fencingPolicy(c.Spec),
		Text: textutil.Either(allowed, "the fencing policy of "+c.Name+" allows a power-off",
			fmt.Sprintf("%s has `fencing: off`, so the witnesses do not power its nodes off", c.Name)),
	}) {
		return false
	}
	if q.Request.Requester == "" {
		// A node that keeps its ACK without the witnesses stands in the way of those
		// who shall have the vote: its power-off is what they wait for.
		n, soon := QuorumOf(c).Node(target.NodeID), QuorumOf(c).Phase == PhaseNACK && slices.Contains(QuorumOf(c).Selected, target.NodeID)
		holds := soon || slices.Contains(QuorumOf(c).Partition, target.NodeID) && !(n != nil && QuorumOf(c).stuck(n))
		text := fmt.Sprintf("%s does not have the quorum device's vote in cluster %s", member, c.Name)
		switch {
		case holds && slices.Contains(QuorumOf(c).Partition, target.NodeID):
			text = fmt.Sprintf("powering off %[1]s could cause an outage. It is in the partition of %[3]s that has the quorum device's vote (%[2]s)",
				member, c.Primary, c.Name)
		case holds:
			text = fmt.Sprintf("powering off %[1]s could leave %[2]s without quorum. That node is about to receive the quorum device's vote",
				member, c.Name)
		}
		if !q.Require(!holds, health.Finding{Rule: "fence.primary", Verdict: health.VerdictOf(!holds), Text: text}) {
			return false
		}
	}
	return q.Require(ruleQuorumBlast(q.State, c, host, ""))
}

// Votes: the vote is with the nodes of the partition that has it.
func (Kind) HasVote(s *cluster.Registry, c *cluster.Cluster, host string) (bool, string) {
	member := c.Spec.Member(s.Placements[host].Member)
	switch {
	case member != nil && slices.Contains(QuorumOf(c).Partition, member.NodeID):
		return true, fmt.Sprintf("%s is in the partition of %s that has the quorum device's vote (epoch %d)", member.Name, c.Name, c.Epoch)
	case c.Primary == "":
		return false, "no partition has the quorum device's vote"
	}
	return false, fmt.Sprintf("the quorum device votes for %s (epoch %d)", c.Primary, c.Epoch)
}
