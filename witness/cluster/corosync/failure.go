package corosync

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
)

// CheckSuccessor returns an error if the nodes that survive a failure would not become quorate.
// Only connected nodes of the partition with the vote count. With some algorithms, a failed node
// keeps the quorum device's vote without a time limit (ackWithoutExpiry), so it must also be
// possible to power that node off.
func (Kind) CheckSuccessor(v cluster.View, c *cluster.Cluster, failure *cluster.Failure) error {
	quorum := QuorumOf(c)
	survivors := 0
	for _, node := range quorum.ConnectedNodes() {
		hostName := NodeHost(c.Spec, node.ID)
		switch {
		case !slices.Contains(quorum.Partition, node.ID):
		case !failure.LosesHost(hostName):
			survivors++
		case ackWithoutExpiry(c.Spec, quorum.Algorithm):
			if _, possible := v.SurvivingFenceLevel(c, failure, hostName); !possible {
				return fmt.Errorf("no remaining fence device could power off %[1]s. "+
					"The quorum device cannot vote for the surviving nodes until %[1]s is confirmed off", hostName)
			}
		}
	}
	if !isQuorate(c, survivors) {
		return errors.New("the remaining nodes would have no quorum")
	}
	return nil
}

// isQuorate reports whether the given number of nodes is quorate together with the quorum device.
func isQuorate(c *cluster.Cluster, nodes int) bool {
	return nodes > 0 && isMajority(c, nodes+deviceVotes(c))
}

// IsQuorateWithoutDevice reports whether the given number of nodes is quorate while the quorum
// device does not vote.
func IsQuorateWithoutDevice(c *cluster.Cluster, nodes int) bool { return isMajority(c, nodes) }

func isMajority(c *cluster.Cluster, votes int) bool {
	return votes > (len(c.Spec.Members)+deviceVotes(c))/2
}

// deviceVotes returns the votes of the quorum device. The device has one vote with ffsplit, and one
// vote less than the number of nodes with lms.
func deviceVotes(c *cluster.Cluster) int {
	if QuorumOf(c).Algorithm == vote.FFSplit {
		return 1
	}
	return max(len(c.Spec.Members)-1, 1)
}

// SynchronousStandbys returns nil, because the witnesses do not know what Pacemaker replicates.
func (Kind) SynchronousStandbys(*cluster.Registry, *cluster.Cluster) []string { return nil }
