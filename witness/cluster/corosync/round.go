package corosync

import (
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// This file moves the vote of the quorum device between the partitions of a corosync cluster. An
// ACK gives the vote to a node, and a NACK withdraws it. Each round first sends the NACKs, and
// sends the ACKs only when no losing node can still count an earlier ACK. Otherwise two partitions
// could be quorate at once. The partition that has the vote is recorded as the cluster's primary.

// voteAndReply starts a new round after a node has reported a change, and returns the immediate
// reply to that node. The reply is never ACK or NACK, because those are sent as separate messages.
func voteAndReply(tx cluster.Tx, c *cluster.Cluster, node *QuorumNode) QnetdReply {
	runVote(tx, c)
	quorum := QuorumOf(c)
	awaitsStableMembership := quorum.Phase == PhaseWaiting && quorum.Algorithm == vote.FFSplit
	if node.Session.WantedVote == vote.WaitForReply || awaitsStableMembership {
		return QnetdReply{Vote: vote.WaitForReply}
	}
	return QnetdReply{Vote: vote.NoChange}
}

// isStrictLMS reports whether the cluster has asked for exactly the decisions of the lms (last man
// standing) algorithm in upstream corosync-qnetd. NACKs still precede ACKs in such a cluster.
func isStrictLMS(c *cluster.Cluster) bool {
	return QuorumOf(c).Algorithm == vote.LMS && c.Spec.StrictLMS == "yes"
}

// revoteAfterSessionChange starts a new round after a node has connected or disconnected. Upstream
// lms does not vote on these events, so a strict cluster only continues its current round.
func revoteAfterSessionChange(tx cluster.Tx, c *cluster.Cluster) {
	if !isStrictLMS(c) {
		runVote(tx, c)
		return
	}
	if len(QuorumOf(c).ConnectedNodes()) == 0 {
		QuorumOf(c).Phase = PhaseIdle
	}
	advanceRound(tx, c)
}

// runVote runs the algorithm on the connected nodes, and abandons the round in progress. Abandoning
// a round is safe, because only advanceRound sends ACKs, and it checks every node that may still
// count an earlier ACK.
func runVote(tx cluster.Tx, c *cluster.Cluster) {
	quorum := QuorumOf(c)
	ballot := quorum.Ballot()
	// No node is connected, but the last ACK may have expired by now, which releases the vote.
	if len(ballot.Clients) == 0 {
		quorum.Phase, quorum.RoundIndex = PhaseIdle, tx.Entry.Index
		advanceRound(tx, c)
		return
	}
	startRound(tx, c, vote.Decide(ballot))
}

// startRound starts a round with the result of the algorithm. It sends NACKs to the losing nodes,
// and leaves the ACKs to advanceRound.
func startRound(tx cluster.Tx, c *cluster.Cluster, result vote.Result) {
	quorum := QuorumOf(c)
	quorum.RoundIndex, quorum.Phase = tx.Entry.Index, PhaseNACK
	// The ffsplit algorithm decides only when all nodes agree on their memberships. Until then,
	// each node keeps its current vote.
	if quorum.Algorithm == vote.FFSplit && !result.Stable {
		quorum.Phase = PhaseWaiting
	}
	for i, node := range quorum.ConnectedNodes() {
		node.Session.WantedVote = result.Votes[i]
		if result.Votes[i] == vote.NACK {
			assignVote(tx, node, vote.NACK)
			// A transient NACK only means "not yet", so it must not count as a lost vote.
			if !result.Transient[i] {
				node.LastVote = vote.NACK
			}
		}
	}
	if quorum.Phase == PhaseWaiting {
		return
	}
	// If all nodes have to wait, the previous selection stays.
	if !slices.ContainsFunc(result.Votes, func(v vote.Vote) bool { return v == vote.ACK || v == vote.NACK }) {
		quorum.Phase = PhaseWaiting
		return
	}
	quorum.Selected = result.Selected // The next round may resolve a tie in favor of this selection.
	startVoteTransition(tx, c)
	advanceRound(tx, c)
}

// voteStrictLMS decides the vote of one node as upstream lms does, and returns the immediate reply.
// The ballot before holds the values that were stored before the node's message, and ring is the
// node's current corosync membership.
func voteStrictLMS(
	tx cluster.Tx, c *cluster.Cluster, node *QuorumNode, before *vote.Ballot, ring vote.Ring,
) QnetdReply {
	quorum := QuorumOf(c)
	i := slices.IndexFunc(before.Clients, func(x vote.Client) bool { return x.ID == node.ID })
	decision, isTransient := vote.StrictLMS(before, i, ring)
	node.Session.WantedVote = decision
	if decision == vote.WaitForReply {
		return QnetdReply{Vote: decision}
	}
	if decision == vote.NACK {
		assignVote(tx, node, decision)
		if !isTransient {
			node.LastVote = decision
		}
	}
	quorum.RoundIndex, quorum.Phase = tx.Entry.Index, PhaseNACK
	quorum.Selected = nil
	// Upstream lms has no notion of a winning partition. The selection is therefore built from all
	// nodes that are due an ACK, and from the members that these nodes see.
	for _, other := range quorum.ConnectedNodes() {
		if decision == vote.ACK && other.Session.WantedVote == vote.ACK && other.Session.Ring != node.Session.Ring {
			// Upstream would let nodes in two different rings have the vote.
			other.Session.WantedVote, other.LastVote = vote.NACK, vote.NACK
			assignVote(tx, other, vote.NACK)
		}
		if other.Session.WantedVote == vote.ACK {
			quorum.Selected = append(append(quorum.Selected, other.ID), other.Session.Members...)
		}
	}
	slices.Sort(quorum.Selected)
	quorum.Selected = slices.Compact(quorum.Selected)
	startVoteTransition(tx, c)
	advanceRound(tx, c)
	return QnetdReply{Vote: vote.NoChange}
}

// assignVote records a vote for the node's current ring (corosync membership). It sends nothing
// itself: the witness that owns the session sees the new VoteSeq in the state, and sends the vote.
func assignVote(tx cluster.Tx, node *QuorumNode, v vote.Vote) {
	session := node.Session
	session.VoteSeq++
	session.Vote = v
	session.VoteRing = session.Ring
	session.NACKAnswered = false
	session.LastSent = v
}

// startVoteTransition opens a transition record for operators if the selected partition differs
// from the one that has the vote. The vote itself moves later, in moveVote.
func startVoteTransition(tx cluster.Tx, c *cluster.Cluster) {
	quorum := QuorumOf(c)
	if c.Primary == "" || slices.Equal(quorum.Selected, quorum.Partition) {
		return
	}
	to := "no node"
	if len(quorum.Selected) > 0 {
		to = nodeNames(c.Spec, quorum.Selected)
	}
	kind := cluster.TransitionFailover
	if !slices.ContainsFunc(quorum.Partition, func(id uint32) bool { return !slices.Contains(quorum.Selected, id) }) {
		kind = cluster.TransitionHandover // No node loses the vote.
	}
	tx.StartTransition(c, cluster.Transition{Kind: kind, From: c.Primary, To: to})
	tx.AddPhase(c, "decided", message.New("corosync.vote-moving", "cluster", c.Name, "from", c.Primary, "to", to))
}

// advanceRound sends the ACKs of the current round as soon as that is safe. If no node is
// connected, it releases the vote once no node may count an ACK.
//
// Invariant (safety rule 3): a partition gets the vote only after every node outside it has stopped
// using the vote. Otherwise two partitions could be quorate and run the same resources. This is the
// only function that assigns an ACK. It is called whenever an obstacle may have disappeared: a NACK
// was answered, a timeout has passed, or a host was confirmed off.
func advanceRound(tx cluster.Tx, c *cluster.Cluster) {
	quorum := QuorumOf(c)
	switch quorum.Phase {
	case PhaseIdle:
		// The partition keeps the vote without sessions while one of its nodes may count an ACK.
		mayCountACK := func(node QuorumNode) bool { return node.MayCountACK }
		if c.Primary != "" && !slices.ContainsFunc(quorum.Nodes, mayCountACK) {
			moveVote(tx, c, nil)
		}
		return
	case PhaseNACK: // Only this phase can lead to an ACK.
	default:
		return
	}
	if len(quorum.WithdrawingNodes()) > 0 { // A losing node may still use the vote.
		return
	}
	// A fenced node that turns out to be running blocks the move.
	if isTakeoverBlocked(tx.State, c) {
		return
	}
	quorum.Phase = PhaseACK
	for _, node := range quorum.ConnectedNodes() {
		if node.Session.WantedVote == vote.ACK {
			assignVote(tx, node, vote.ACK)
			// The node may count the ACK from this log entry on, because the witnesses cannot know
			// whether the message arrives.
			node.MayCountACK = true
			node.SessionEnd = nil
			node.LastVote = vote.ACK
			node.LostContact = false
		}
	}
	moveVote(tx, c, quorum.Selected)
}

// isTakeoverBlocked reports whether the vote would go to other nodes while a fenced node is running
// and may still count its old vote. Nodes that have the vote keep it, so that they keep quorum.
func isTakeoverBlocked(s *cluster.Registry, c *cluster.Cluster) bool {
	q := QuorumOf(c)
	hasVote := func(id uint32) bool { return slices.Contains(q.Partition, id) }
	isTakeover := len(q.Selected) > 0 && !slices.ContainsFunc(q.Selected, hasVote)
	return isTakeover && s.CheckFencedHosts(c, "") != nil
}

// moveVote records that the nodes in to have the vote. An empty list means that no partition has
// it. The cluster's epoch increases whenever a different set of nodes gets the vote, even if the
// partition only grows or shrinks.
func moveVote(tx cluster.Tx, c *cluster.Cluster, to []uint32) {
	quorum := QuorumOf(c)
	if slices.Equal(to, quorum.Partition) { // The same partition keeps the vote, so the epoch stays.
		if run := c.CurrentTransition(); run != nil {
			tx.AddPhase(c, "vote-kept", message.New("corosync.vote-kept", "nodes", c.Primary, "cluster", c.Name))
			tx.EndTransition(c, cluster.TransitionCompleted, c.Primary)
		}
		return
	}
	from := quorum.Partition
	if c.Primary != "" {
		release := cluster.Release{Evidence: host.EvidenceWithdrawn, Reason: message.New("release.vote-withdrawn")}
		release.Epoch = c.Epoch
		release.Member = c.Primary
		release.Index = tx.Entry.Index
		release.At = tx.State.Now
		c.LastRelease = &release
		c.LastPrimary = c.Primary
	}
	c.Primary = ""
	quorum.Partition = to
	if len(to) == 0 {
		text := message.New("corosync.vote-released", "cluster", c.Name)
		tx.AddPhase(c, "released", text)
		tx.EndTransition(c, cluster.TransitionFailed, "")
		tx.Emit(entry.Event{
			Kind: "released", Severity: entry.SeverityWarn, Cluster: c.Name, Epoch: c.Epoch,
			Message: text,
		})
		return
	}
	c.Epoch++ // This invalidates the epoch tokens of the previous partition.
	c.Primary = nodeNames(c.Spec, to)
	c.PrimarySince = tx.State.Now
	c.LastPrimary = ""
	losers := markLosers(tx, c, from, to)
	text := message.New("corosync.vote-granted",
		"nodes", c.Primary, "cluster", c.Name, "epoch", c.Epoch, "losers", losers)
	tx.AddPhase(c, "promoted", text)
	tx.EndTransition(c, cluster.TransitionCompleted, c.Primary)
	tx.Emit(entry.Event{Kind: "promoted", Cluster: c.Name, Epoch: c.Epoch, Message: text})
}

// markLosers marks the nodes that lose the vote when it moves between two partitions, and returns
// their names. Proactive fencing powers these nodes off. A node that left gracefully is not marked.
// Nodes in the new partition have their fencing state cleared.
func markLosers(tx cluster.Tx, c *cluster.Cluster, from, to []uint32) string {
	quorum := QuorumOf(c)
	var lost []uint32
	for i := range quorum.Nodes {
		node := &quorum.Nodes[i]
		if slices.Contains(to, node.ID) && !slices.Contains(from, node.ID) {
			// The node may have restarted, so its last report on SBD (watchdog self-fencing) is
			// obsolete.
			node.SBD = nil
			node.SelfFencedIndex = 0
		}
		switch {
		case slices.Contains(to, node.ID): // The node has the vote, so there is no reason to power it off.
			node.LostVoteEpoch = 0
			node.FenceAttempts = 0
			node.RetryAt = 0
		case slices.Contains(from, node.ID) && !node.Left:
			node.LostVoteEpoch = c.Epoch
			node.FenceAttempts = 0
			node.RetryAt = 0
			lost = append(lost, node.ID)
		}
	}
	return nodeNames(c.Spec, lost)
}
