package corosync

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
)

// CheckSuccessor returns an error if the nodes that survive a failure would not become quorate.
func (Kind) CheckSuccessor(v cluster.View, c *cluster.Cluster, f *cluster.Failure) error {
	q, left := QuorumOf(c), 0
	for _, node := range q.ConnectedNodes() {
		name := NodeHost(c.Spec, node.ID)
		switch {
		case !slices.Contains(q.Partition, node.ID):
		case !f.LosesHost(name):
			left++
		case ackWithoutExpiry(c.Spec, q.Algorithm):
			if _, possible := v.SurvivingFenceLevel(c, f, name); !possible {
				return fmt.Errorf("%s would keep the quorum device's vote until it is confirmed off", name)
			}
		}
	}
	if !isQuorate(c, left) {
		return errors.New("the remaining nodes would have no quorum")
	}
	return nil
}

// isQuorate reports whether so many nodes are quorate together with the quorum device. The device
// has one vote with ffsplit, and one vote less than the number of nodes with lms.
func isQuorate(c *cluster.Cluster, nodes int) bool {
	all, device := len(c.Spec.Members), 1
	if QuorumOf(c).Algorithm != vote.FFSplit {
		device = max(all-1, 1)
	}
	return nodes > 0 && nodes+device > (all+device)/2
}

// SynchronousStandbys returns nil, because the witnesses do not know what Pacemaker replicates.
func (Kind) SynchronousStandbys(*cluster.Registry, *cluster.Cluster) []string { return nil }
