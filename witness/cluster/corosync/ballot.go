package corosync

import (
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// cast runs the vote for a client that said something new, and returns what it
// is answered at once. ACK and NACK always follow as messages of their own.
func cast(tx cluster.Tx, c *cluster.Cluster, n *QuorumNode) QnetdReply {
	runVote(tx, c)
	if n.Session.WantedVote == vote.WaitForReply || QuorumOf(c).Phase == PhaseWaiting && QuorumOf(c).Algorithm == vote.FFSplit {
		return QnetdReply{Vote: vote.WaitForReply}
	}
	return QnetdReply{Vote: vote.NoChange}
}

// strict says whether a cluster is decided as stock lms does.
// That is for those who want its very answers; NACK before ACK holds for them too.
func strict(c *cluster.Cluster) bool {
	return QuorumOf(c).Algorithm == vote.LMS && c.Spec.StrictLMS == "yes"
}

// rerun runs the vote after somebody came or went. Stock lms does not.
func rerun(tx cluster.Tx, c *cluster.Cluster) {
	if !strict(c) {
		runVote(tx, c)
		return
	}
	if len(QuorumOf(c).ConnectedNodes()) == 0 {
		QuorumOf(c).Phase = PhaseIdle
	}
	advance(tx, c)
}

// runVote lets the connected nodes vote anew. It abandons what was under way.
// Abandoning is safe, since no ACK goes out but through advance, which looks at all who may count one.
func runVote(tx cluster.Tx, c *cluster.Cluster) {
	q := QuorumOf(c)
	ballot := q.Ballot()
	if len(ballot.Clients) == 0 { // nobody to tell, but the holder may be gone for good by now
		q.Phase, q.RoundIndex = PhaseIdle, tx.Entry.Index
		advance(tx, c)
		return
	}
	beginRun(tx, c, vote.Decide(ballot))
}

// beginRun begins a run with its result: the losers are told first.
func beginRun(tx cluster.Tx, c *cluster.Cluster, r vote.Result) {
	q := QuorumOf(c)
	q.RoundIndex, q.Phase = tx.Entry.Index, PhaseNACK
	// ffsplit decides only when all agree who is with whom. Until then each keeps the vote that it has.
	if q.Algorithm == vote.FFSplit && !r.Stable {
		q.Phase = PhaseWaiting
	}
	for i, n := range q.ConnectedNodes() {
		n.Session.WantedVote = r.Votes[i]
		if r.Votes[i] == vote.NACK {
			tell(tx, n, vote.NACK)
			if !r.Transient[i] { // a NACK that only says "not yet" must not count as having lost
				n.LastVote = vote.NACK
			}
		}
	}
	if q.Phase == PhaseWaiting {
		return
	}
	// Everybody is told to wait, so what was selected before stays.
	if !slices.ContainsFunc(r.Votes, func(v vote.Vote) bool { return v == vote.ACK || v == vote.NACK }) {
		q.Phase = PhaseWaiting
		return
	}
	q.Selected = r.Selected // the next run reads it: a tie may go to who has the vote
	decided(tx, c)
	advance(tx, c)
}

// castStrict runs lms for one client as the stock server does, on the values
// that were stored before its message.
func castStrict(tx cluster.Tx, c *cluster.Cluster, n *QuorumNode, before *vote.Ballot, ring vote.Ring) QnetdReply {
	q := QuorumOf(c)
	i := slices.IndexFunc(before.Clients, func(x vote.Client) bool { return x.ID == n.ID })
	v, fleeting := vote.StrictLMS(before, i, ring)
	n.Session.WantedVote = v
	if v == vote.WaitForReply {
		return QnetdReply{Vote: v}
	}
	if v == vote.NACK {
		tell(tx, n, v)
		if !fleeting {
			n.LastVote = v
		}
	}
	q.RoundIndex, q.Phase = tx.Entry.Index, PhaseNACK
	q.Selected = nil
	// Stock lms has no notion of a partition: it is made here of all who are to have an ACK, and of whom they see.
	for _, m := range q.ConnectedNodes() {
		if v == vote.ACK && m.Session.WantedVote == vote.ACK && m.Session.Ring != n.Session.Ring {
			m.Session.WantedVote, m.LastVote = vote.NACK, vote.NACK // the stock server lets both have it
			tell(tx, m, vote.NACK)
		}
		if m.Session.WantedVote == vote.ACK {
			q.Selected = append(append(q.Selected, m.ID), m.Session.Members...)
		}
	}
	slices.Sort(q.Selected)
	q.Selected = slices.Compact(q.Selected)
	decided(tx, c)
	advance(tx, c)
	return QnetdReply{Vote: vote.NoChange}
}

// tell gives a client a vote for the membership that it has now.
// Nothing is sent here: the witness that has the session sees the new number in the state.
func tell(tx cluster.Tx, n *QuorumNode, v vote.Vote) {
	s := n.Session
	s.VoteSeq++
	s.Vote, s.VoteRing, s.NACKAnswered, s.LastSent = v, s.Ring, false, v
}

// decided notes that another partition shall have the vote.
// It only begins the record for people. The holder changes in moveVote.
func decided(tx cluster.Tx, c *cluster.Cluster) {
	q := QuorumOf(c)
	if c.Primary == "" || slices.Equal(q.Selected, q.Partition) {
		return
	}
	to := "no node"
	if len(q.Selected) > 0 {
		to = nodeNames(c.Spec, q.Selected)
	}
	kind := cluster.TransitionFailover
	if !slices.ContainsFunc(q.Partition, func(id uint32) bool { return !slices.Contains(q.Selected, id) }) {
		kind = cluster.TransitionHandover // nobody loses anything
	}
	tx.StartTransition(c, cluster.Transition{Kind: kind, From: c.Primary, To: to})
	tx.AddPhase(c, "decided", message.New("corosync.vote-moving", "cluster", c.Name, "from", c.Primary, "to", to))
}

// advance sends the ACKs of a run once nobody else may count one.
// It is the only place where an ACK is given, and is called whenever an obstacle may have gone: an answer, a time, a proof.
func advance(tx cluster.Tx, c *cluster.Cluster) {
	q := QuorumOf(c)
	switch q.Phase {
	case PhaseIdle:
		// The holder outlives its sessions for as long as one of its nodes may count an ACK.
		if c.Primary != "" && !slices.ContainsFunc(q.Nodes, func(n QuorumNode) bool { return n.MayCountACK }) {
			moveVote(tx, c, nil)
		}
		return
	case PhaseNACK: // the one phase from which an ACK follows
	default:
		return
	}
	if len(q.WithdrawingNodes()) > 0 { // safety rule 3
		return
	}
	if isTakeoverBlocked(tx.State, c) {
		return
	}
	q.Phase = PhaseACK
	for _, n := range q.ConnectedNodes() {
		if n.Session.WantedVote == vote.ACK {
			tell(tx, n, vote.ACK)
			// Marked in the entry that tells it: whether the message ever arrives, nobody will know.
			n.MayCountACK, n.SessionEnd, n.LastVote = true, nil, vote.ACK
		}
	}
	moveVote(tx, c, q.Selected)
}

// isTakeoverBlocked reports whether the vote would go to other nodes while a fenced node is running
// and may still count its old vote. Nodes that have the vote keep it, so that they keep quorum.
func isTakeoverBlocked(s *cluster.Registry, c *cluster.Cluster) bool {
	q := QuorumOf(c)
	hasVote := func(id uint32) bool { return slices.Contains(q.Partition, id) }
	isTakeover := len(q.Selected) > 0 && !slices.ContainsFunc(q.Selected, hasVote)
	return isTakeover && s.CheckFencedHosts(c, "") != nil
}

// moveVote makes a partition the holder; nil = nobody has the vote.
// The epoch rises with each other partition, also when it only grows or shrinks.
func moveVote(tx cluster.Tx, c *cluster.Cluster, to []uint32) {
	q := QuorumOf(c)
	if slices.Equal(to, q.Partition) { // the vote was in doubt and stays: no new epoch
		if run := c.CurrentTransition(); run != nil {
			tx.AddPhase(c, "vote-kept", message.New("corosync.vote-kept", "nodes", c.Primary, "cluster", c.Name))
			tx.EndTransition(c, cluster.TransitionCompleted, c.Primary)
		}
		return
	}
	from := q.Partition
	if c.Primary != "" {
		how := cluster.Release{Evidence: host.EvidenceWithdrawn, Reason: message.New("release.vote-withdrawn")}
		how.Epoch, how.Member, how.Index, how.At = c.Epoch, c.Primary, tx.Entry.Index, tx.State.Now
		c.LastRelease = &how
		c.LastPrimary = c.Primary
	}
	c.Primary, q.Partition = "", to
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
	c.Epoch++ // tokens of the partition before are void from here on
	c.Primary, c.PrimarySince, c.LastPrimary = nodeNames(c.Spec, to), tx.State.Now, ""
	losers := markLosers(tx, c, from, to)
	text := message.New("corosync.vote-granted",
		"nodes", c.Primary, "cluster", c.Name, "epoch", c.Epoch, "losers", losers)
	tx.AddPhase(c, "promoted", text)
	tx.EndTransition(c, cluster.TransitionCompleted, c.Primary)
	tx.Emit(entry.Event{Kind: "promoted", Cluster: c.Name, Epoch: c.Epoch, Message: text})
}

// markLosers marks the nodes that had the vote and have it no more, and names them.
// One that left by itself did not lose it.
func markLosers(tx cluster.Tx, c *cluster.Cluster, from, to []uint32) string {
	q := QuorumOf(c)
	var lost []uint32
	for i := range q.Nodes {
		n := &q.Nodes[i]
		if slices.Contains(to, n.ID) && !slices.Contains(from, n.ID) {
			// The node may have restarted, so nothing that was known about its SBD counts any longer.
			n.SBD = nil
			n.SelfFencedIndex = 0
		}
		switch {
		case slices.Contains(to, n.ID): // it has the vote again, so no reason is left to power it off
			n.LostVoteEpoch, n.FenceAttempts, n.RetryAt = 0, 0, 0
		case slices.Contains(from, n.ID) && !n.Left:
			n.LostVoteEpoch, n.FenceAttempts, n.RetryAt = c.Epoch, 0, 0
			lost = append(lost, n.ID)
		}
	}
	return nodeNames(c.Spec, lost)
}
