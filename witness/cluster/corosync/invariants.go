package corosync

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
)

// Violations returns the invariants of the vote that the cluster violates after a complete log
// entry. The argument old is the previous state, and may be nil. One entry can contain many steps,
// and CheckStep has already checked each of them.
func (Kind) Violations(_ *cluster.Registry, old, c *cluster.Cluster) []string {
	var out []string
	if old != nil && c.Epoch < old.Epoch {
		out = append(out, fmt.Sprintf("the epoch of %s decreases from %d to %d", c.Name, old.Epoch, c.Epoch))
	}
	quorum := QuorumOf(c)
	if (c.Primary != "") != (len(quorum.Partition) > 0) {
		out = append(out,
			fmt.Sprintf("the quorum device of cluster %s is recorded as voting for %q, "+
				"but the partition with the vote is %v", c.Name, c.Primary, quorum.Partition))
	}
	for i := range quorum.Nodes {
		node := &quorum.Nodes[i]
		if node.Session == nil {
			// SessionEnd is the record from which the ACK of a disconnected node expires. It must
			// exist exactly while that node may still count the ACK.
			if node.MayCountACK != (node.SessionEnd != nil) {
				out = append(out,
					fmt.Sprintf(
						"node %d of cluster %s is disconnected, and the expiry record of its vote is inconsistent. "+
							"The record must exist exactly when MayCountACK is true, and MayCountACK is %t",
						node.ID, c.Name, node.MayCountACK,
					))
			}
			continue
		}
		if node.Session.Vote == vote.ACK && !node.MayCountACK {
			out = append(out, fmt.Sprintf("node %d of cluster %s has an ACK (the quorum device's vote) that the "+
				"witnesses are not tracking", node.ID, c.Name))
		}
		wasGivenACK := quorum.Phase == PhaseACK && node.Session.WantedVote == vote.ACK
		if wasGivenACK && !slices.Contains(quorum.Partition, node.ID) {
			out = append(out,
				fmt.Sprintf("node %d of cluster %s has an ACK (the quorum device's vote), "+
					"but is outside the partition %v", node.ID, c.Name, quorum.Partition))
		}
	}
	return out
}

// CheckStep returns an error if the change from old to next violates the safety of the vote.
//
// Invariant: no ACK (a granted vote) is sent while a node of another partition may still count an
// earlier ACK, or has not answered its NACK. Otherwise two partitions could be quorate at once.
func (Kind) CheckStep(old, next *cluster.Cluster) error {
	for i := range QuorumOf(next).Nodes {
		node := &QuorumOf(next).Nodes[i]
		if node.Session == nil || node.Session.Vote != vote.ACK {
			continue
		}
		// Only a new ACK is checked. An old ACK can coexist with other votes while the nodes form a
		// new ring.
		before := QuorumOf(old).Node(node.ID)
		isSameSession := before != nil && before.Session != nil && before.Session.Index == node.Session.Index
		if isSameSession && before.Session.VoteSeq == node.Session.VoteSeq {
			continue
		}
		for j := range QuorumOf(next).Nodes {
			other := &QuorumOf(next).Nodes[j]
			if other.MayCountACK && (other.Session == nil || other.Session.Vote != vote.ACK) {
				return fmt.Errorf("node %d of cluster %s is sent an ACK while node %d may still use an earlier ACK",
					node.ID, next.Name, other.ID)
			}
			if other.awaitsNACKAnswer() {
				return fmt.Errorf("node %d of cluster %s is sent an ACK before node %d has answered its NACK",
					node.ID, next.Name, other.ID)
			}
		}
	}
	return nil
}
