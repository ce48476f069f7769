package vote

import (
	"fmt"
	"slices"
	"strings"
)

// decideFFSplit implements the fifty-fifty split algorithm. It gives the vote to the partition with
// a majority of the configured nodes, or to the better of two equal halves. Unlike upstream
// corosync-qnetd, it uses the newest heuristics of every client, and ignores clients that have
// disconnected.
func (b *Ballot) decideFFSplit(result *Result) {
	if err := b.checkStable(); err != nil {
		for i := range result.Votes {
			result.Votes[i] = WaitForReply
		}
		result.addStep("vote.stable", false, "%s", err.Error())
		return
	}
	result.Stable = true
	result.addStep("vote.stable", true, "all connected nodes agree on the node list in corosync.conf and on the "+
		"members of their partitions")
	// Clients are visited in the order of connection, as upstream does. The order matters, because
	// isBetterPartition is not a total order.
	best := -1
	for i := range b.Clients {
		better, rule, why := b.isBetterPartition(i, best)
		// The explanation omits comparisons of a partition with itself.
		if best < 0 || !b.inSamePartition(i, best) {
			result.addStep(rule, better, "%s", why)
		}
		if better {
			best = i
		}
	}
	if best < 0 {
		result.addStep("vote.selected", false, "no partition is eligible for the vote. "+
			"A partition needs at least half of the configured nodes")
	} else {
		result.Selected = sortedUnique(b.Clients[best].Members)
		result.addStep("vote.selected", true, "the partition with node IDs %s wins the vote",
			formatNodeIDs(result.Selected))
	}
	for i := range b.Clients {
		// These are only the desired votes. The state machine holds the ACKs back until every NACK
		// is answered.
		result.Votes[i] = NACK
		if slices.Contains(result.Selected, b.Clients[i].ID) {
			result.Votes[i] = ACK
		}
	}
}

// checkStable returns an error unless all clients have reported their configuration and membership,
// and these reports agree. No decision is possible until then.
//
// Upstream checks this only after the latest client has reported its membership, and sends a NACK
// to other clients that have not. Here a new connection alone triggers a vote, and that must not
// take the vote from a node that is only reconnecting.
func (b *Ballot) checkStable() error {
	for i := range b.Clients {
		client := &b.Clients[i]
		if len(client.ConfigNodes) == 0 || len(client.Members) == 0 {
			return fmt.Errorf("node %d has not reported its configuration and membership yet", client.ID)
		}
	}
	for i := range b.Clients {
		client := &b.Clients[i]
		for j := range b.Clients {
			if i == j {
				continue
			}
			other := &b.Clients[j]
			// Each pair is visited in both orders, so the subset test amounts to equality.
			if !isSubset(client.ConfigNodes, other.ConfigNodes) {
				return fmt.Errorf("the node lists in corosync.conf differ. "+
					"Node %d has nodes %s, and node %d has nodes %s",
					client.ID, formatNodeIDs(client.ConfigNodes), other.ID, formatNodeIDs(other.ConfigNodes))
			}
			if !slices.Contains(client.Members, other.ID) {
				continue
			}
			// Nodes report a new ring one after the other. A decision between these reports would
			// let a partition compete with its own previous membership.
			if client.Ring != other.Ring || !isSubset(client.Members, other.Members) {
				return fmt.Errorf("the membership is still changing. Nodes %[1]d and %[2]d disagree about their "+
					"partition. Node %[1]d sees members {%[4]s} in corosync ring %[3]s. "+
					"Node %[2]d sees members {%[6]s} in ring %[5]s",
					client.ID, other.ID, client.Ring, formatNodeIDs(client.Members), other.Ring, formatNodeIDs(
						other.Members,
					))
			}
		}
	}
	return nil
}

// inSamePartition reports whether the clients at indexes i and j report the same members.
func (b *Ballot) inSamePartition(i, j int) bool {
	return slices.Equal(b.Clients[i].Members, b.Clients[j].Members)
}

// partitionScore returns the total heuristics score and the number of connected nodes in the
// partition of client i. Both are 0 if i is negative. Disconnected members add nothing, because the
// quorum device cannot tell whether they are running.
func (b *Ballot) partitionScore(i int) (score, active int) {
	if i < 0 {
		return 0, 0
	}
	for j := range b.Clients {
		if !slices.Contains(b.Clients[i].Members, b.Clients[j].ID) {
			continue
		}
		active++
		score += b.Clients[j].Heuristics.score()
	}
	return score, active
}

// isBetterPartition reports whether the partition of client i beats that of the best client so far,
// which is -1 if there is none. It also returns the deciding rule and an explanation.
//
// A majority always wins, and a minority always loses. Exact halves are compared by score,
// connected nodes, keep_active_partition, lost contact and the tie breaker, in this order.
func (b *Ballot) isBetterPartition(i, best int) (bool, string, string) {
	client := &b.Clients[i]
	size, half := len(client.Members), len(client.ConfigNodes)/2
	part := "the partition of nodes " + formatNodeIDs(client.Members)
	if size == 1 {
		part = "the partition of node " + formatNodeIDs(client.Members)
	}
	// A minority gets no vote even if no other partition is connected, because the majority may
	// keep running without the quorum device.
	if len(client.ConfigNodes)%2 == 1 || size != half {
		return size > half, "vote.majority", fmt.Sprintf("%s has %d of %d configured nodes. A majority wins the vote",
			part, size, len(client.ConfigNodes))
	}
	score, active := b.partitionScore(i)
	// Without a rival, these values are zero. A lone half therefore wins, even with failed
	// heuristics and without the tie breaker node.
	bestScore, bestActive := b.partitionScore(best)
	switch {
	case score != bestScore:
		return score > bestScore, "vote.score", fmt.Sprintf("%s has exactly half of the nodes. The half with the "+
			"higher score gets the vote. This half scores %d, and the other half scores %d. "+
			"A connected node scores 2 if its qdevice heuristics pass, 0 if they fail, and 1 if it reports no result",
			part, score, bestScore)
	case active != bestActive:
		return active > bestActive, "vote.active", fmt.Sprintf("%s has exactly half of the nodes. The half with more "+
			"nodes connected to the quorum device wins. This half has %d connected, and the other half has %d",
			part, active, bestActive)
	}
	// With keep_active_partition, services stay where they run, instead of moving to the tie
	// breaker node when it returns. The option counts only if all nodes request it.
	allKeepActive := !slices.ContainsFunc(b.Clients, func(c Client) bool { return !c.KeepActive })
	if best >= 0 && allKeepActive {
		wasSelected := slices.Contains(b.Selected, client.ID)
		bestWasSelected := slices.Contains(b.Selected, b.Clients[best].ID)
		keepsVote, bestKeepsVote := wasSelected && !bestWasSelected, bestWasSelected && !wasSelected
		lost, bestLost := b.lostContactIn(client.Ring), b.lostContactIn(b.Clients[best].Ring)
		// Lost contact never takes the vote from the half that already has it. If the two rules
		// agree, lost contact is the better explanation.
		switch {
		case len(lost) < len(bestLost) && !bestKeepsVote:
			return true, ruleContact, explainLostContact(bestLost)
		case len(lost) > len(bestLost) && !keepsVote:
			return false, ruleContact, explainLostContact(lost)
		case keepsVote || bestKeepsVote:
			return keepsVote, "vote.keep-active", fmt.Sprintf(
				"%s is tied with the other half of the cluster. The vote stays with the half that already has it "+
					"(node IDs: %s)",
				part, formatNodeIDs(b.Selected),
			)
		}
	}
	// This algorithm picks the tie breaker from the configured nodes, whereas lms picks it from the
	// connected nodes.
	preferred := b.TieBreaker.preferredNode(client.ConfigNodes)
	ok := slices.Contains(client.Members, preferred)
	return ok, "vote.tie-breaker", fmt.Sprintf("%s is tied with the other half of the cluster. "+
		"The half that contains the tie breaker node %d wins",
		part, preferred)
}

// formatNodeIDs formats node IDs as corosync-qnetd-tool does.
func formatNodeIDs(ids []uint32) string {
	if len(ids) == 0 {
		return "(none)"
	}
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ", ")
}
