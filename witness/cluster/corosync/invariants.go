package corosync

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
)

// Violations returns what is wrong with the vote. One entry may have many steps, each of which was asserted as it was made.
func (Kind) Violations(_ *cluster.Registry, old, c *cluster.Cluster) []string {
	var out []string
	if old != nil && c.Epoch < old.Epoch {
		out = append(out, fmt.Sprintf("the epoch of %s decreases from %d to %d", c.Name, old.Epoch, c.Epoch))
	}
	q := QuorumOf(c)
	if (c.Primary != "") != (len(q.Partition) > 0) {
		out = append(out, fmt.Sprintf("%s records the vote for %q, but its partition is %v", c.Name, c.Primary, q.Partition))
	}
	for i := range q.Nodes {
		n := &q.Nodes[i]
		if n.Session == nil {
			if n.MayCountACK != (n.SessionEnd != nil) {
				out = append(out,
					fmt.Sprintf("node %d of %s is disconnected (may count an ACK: %t), but its expiry record does not match", n.ID, c.Name, n.MayCountACK))
			}
			continue
		}
		if n.Session.Vote == vote.ACK && !n.MayCountACK {
			out = append(out, fmt.Sprintf("node %d of %s has an ACK that is not tracked", n.ID, c.Name))
		}
		if q.Phase == PhaseACK && n.Session.WantedVote == vote.ACK && !slices.Contains(q.Partition, n.ID) {
			out = append(out, fmt.Sprintf("node %d of %s has an ACK outside the partition %v", n.ID, c.Name, q.Partition))
		}
	}
	return out
}

// StepFault: no ACK may go out while somebody of another partition may still count one.
func (Kind) StepViolation(old, next *cluster.Cluster) string {
	for i := range QuorumOf(next).Nodes {
		n := &QuorumOf(next).Nodes[i]
		if n.Session == nil || n.Session.Vote != vote.ACK {
			continue
		}
		// Only a new ACK is judged: an old one stands beside others while the nodes form a new ring.
		before := QuorumOf(old).Node(n.ID)
		if before != nil && before.Session != nil && before.Session.Index == n.Session.Index && before.Session.VoteSeq == n.Session.VoteSeq {
			continue // an ACK of before
		}
		for j := range QuorumOf(next).Nodes {
			m := &QuorumOf(next).Nodes[j]
			if m.MayCountACK && (m.Session == nil || m.Session.Vote != vote.ACK) {
				return fmt.Sprintf("node %d of %s is sent an ACK while node %d may still use an earlier ACK", n.ID,
					next.Name, m.ID)
			}
			if s := m.Session; s != nil && s.WantedVote == vote.NACK && (s.Vote != vote.NACK || !s.NACKAnswered) {
				return fmt.Sprintf("node %d of %s is sent an ACK before node %d has answered its NACK", n.ID, next.Name, m.ID)
			}
		}
	}
	return ""
}
