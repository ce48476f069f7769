package vote

import "slices"

// decideLMS implements the last man standing algorithm. It gives the vote (an ACK) to the partition
// that chooseWinningRing selects, and a NACK to the other partitions.
//
// Unlike upstream corosync-qnetd, it uses the newest values of every client, honors a tie breaker
// that names a node, and also runs after a disconnect.
func (b *Ballot) decideLMS(result *Result) {
	if b.waitForMissingMembership(result) {
		return
	}
	winner, partitionCount := b.chooseWinningRing(result)
	result.Stable = true
	for i := range b.Clients {
		client := &b.Clients[i]
		switch {
		case b.hasRingConflict(i, client.Ring):
			result.Stable = false
			result.Votes[i] = WaitForReply
			result.addStep("vote.stable", false,
				"the corosync membership is still changing. Node %d and another node in its partition report "+
					"different ring IDs", client.ID)
			// This algorithm identifies a partition by its ring, whereas ffsplit uses node lists.
			// No minimum size applies, because one node and the quorum device form a quorum.
		case partitionCount > 0 && client.Ring == winner:
			result.Votes[i] = ACK
			// A node that boots alone must not take the vote from a node that runs the services.
			// The NACK is transient so that the node stays a newcomer. Otherwise its next message
			// could win the tie.
		case partitionCount > 1 && b.isNewcomer(i, client.Ring):
			result.Votes[i], result.Transient[i] = NACK, true
			result.addStep("vote.newcomer", false,
				"node %d gets no vote, because it has just joined and another partition already "+
					"has the vote", client.ID)
		case partitionCount > 0:
			result.Votes[i] = NACK
		}
	}
	b.selectACKedNodes(result)
}

// waitForMissingMembership makes all clients wait and returns true if a client has not reported its
// membership yet. The wait is short, because a client reports right after it connects.
func (b *Ballot) waitForMissingMembership(r *Result) bool {
	i := slices.IndexFunc(b.Clients, func(c Client) bool { return len(c.Members) == 0 })
	if i < 0 {
		return false
	}
	for j := range r.Votes {
		r.Votes[j] = WaitForReply
	}
	r.addStep("vote.stable", false, "node %d has not reported its membership yet", b.Clients[i].ID)
	return true
}

// selectACKedNodes sets r.Selected to the clients with an ACK and the members that they see.
func (b *Ballot) selectACKedNodes(r *Result) {
	for i := range b.Clients {
		if r.Votes[i] == ACK {
			r.Selected = append(append(r.Selected, b.Clients[i].ID), b.Clients[i].Members...)
		}
	}
	r.Selected = sortedUnique(r.Selected)
	if len(r.Selected) == 0 {
		r.Selected = nil
		r.addStep("vote.selected", false, "no partition is eligible for the vote now")
		return
	}
	r.addStep("vote.selected", true, "the partition with node IDs %s wins the vote", formatNodeIDs(r.Selected))
}

// hasRingConflict reports whether client i, which is in ring, shares a membership with a client in
// another ring. That means that the membership is still changing. It is enough that one of the two
// lists the other, because one node always notices a split first.
func (b *Ballot) hasRingConflict(i int, ring Ring) bool {
	for j := range b.Clients {
		c, other := &b.Clients[i], &b.Clients[j]
		if i == j || other.Ring == ring {
			continue
		}
		if slices.Contains(c.Members, other.ID) || slices.Contains(other.Members, c.ID) {
			return true
		}
	}
	return false
}

// isNewcomer reports whether client i, which is in ring, has had neither an ACK nor a lasting NACK,
// while a client in another ring has an ACK.
func (b *Ballot) isNewcomer(i int, ring Ring) bool {
	if b.Clients[i].LastVote != None {
		return false
	}
	for j := range b.Clients {
		if i != j && b.Clients[j].Ring != ring && b.Clients[j].LastVote == ACK {
			return true
		}
	}
	return false
}

// partition summarizes the connected clients in one ring (corosync membership).
type partition struct {
	ring             Ring
	connected, score int // score is the sum of the clients' heuristics scores.
}

// groupByRing returns one partition for each ring that the clients report.
func (b *Ballot) groupByRing() []partition {
	var parts []partition
	for i := range b.Clients {
		c := &b.Clients[i]
		// Corosync has not formed a ring on this node yet.
		if c.Ring.Seq == 0 {
			continue
		}
		k := slices.IndexFunc(parts, func(p partition) bool { return p.ring == c.Ring })
		if k < 0 {
			k = len(parts)
			parts = append(parts, partition{ring: c.Ring})
		}
		parts[k].connected++
		parts[k].score += c.Heuristics.score()
	}
	return parts
}

// highestBy returns all partitions that share the highest value.
func highestBy(parts []partition, value func(partition) int) []partition {
	var out []partition
	for _, p := range parts {
		if len(out) > 0 && value(p) > value(out[0]) {
			out = out[:0]
		}
		if len(out) == 0 || value(p) == value(out[0]) {
			out = append(out, p)
		}
	}
	return out
}

// chooseWinningRing returns the ring that gets the vote, and the total number of rings. The ring is
// zero if no partition is eligible. Partitions are compared by score, then by the number of
// connected nodes, by lost contact, and then by the tie breaker. The reasons are added to r.
func (b *Ballot) chooseWinningRing(result *Result) (Ring, int) {
	parts := b.groupByRing()
	switch len(parts) {
	case 0:
		result.addStep("vote.partitions", false, "no node has reported its membership yet")
		return Ring{}, 0
	case 1:
		result.addStep("vote.partitions", true, "all %d connected nodes are in the same partition (ring ID %s)",
			parts[0].connected, parts[0].ring)
		return parts[0].ring, 1
	}
	for _, p := range parts {
		result.addStep("vote.partitions", true,
			"the partition with ring ID %s has %d connected nodes and a score of %d (higher is better). "+
				"The score is based on the number of connected nodes and on the results of their qdevice heuristics",
			p.ring, p.connected, p.score)
	}
	count := len(parts)
	// A partition that consists only of newcomers cannot take the vote. Its nodes get a NACK, and
	// upstream also lets the nodes with the vote keep it until they send a message themselves.
	parts = slices.DeleteFunc(parts, func(p partition) bool {
		return !slices.ContainsFunc(b.Clients, func(c Client) bool {
			return c.Ring == p.ring && !b.isNewcomer(b.clientIndex(c.ID), c.Ring)
		})
	})
	if len(parts) == 0 { // All partitions are newcomers, and the client with the vote is in no valid ring.
		return Ring{}, count
	}
	best := highestBy(parts, func(p partition) int { return p.score })
	if len(best) == 1 {
		result.addStep("vote.score", true, "the partition with ring ID %s wins, because it has the best score. "+
			"The score is based on connected nodes and qdevice heuristics", best[0].ring)
		return best[0].ring, count
	}
	bestScored := best
	// As upstream does, this compares all partitions, and not only those with the best score.
	best = highestBy(parts, func(p partition) int { return p.connected })
	if len(best) == 1 {
		result.addStep("vote.active", true, "the partition with ring ID %s wins, because it has the most connected "+
			"nodes", best[0].ring)
		return best[0].ring, count
	}
	// Lost contact must not help a partition with a worse score.
	tied := slices.DeleteFunc(best, func(p partition) bool { return !slices.Contains(bestScored, p) })
	if inContact := b.withFewestLostContacts(tied, result); len(inContact) < len(tied) {
		parts = inContact
	}
	if len(parts) == 1 {
		return parts[0].ring, count
	}
	var ids []uint32
	for _, c := range b.Clients {
		if slices.ContainsFunc(parts, func(p partition) bool { return p.ring == c.Ring }) {
			ids = append(ids, c.ID)
		}
	}
	preferred := b.TieBreaker.preferredNode(ids)
	// The preferred node is disconnected or a newcomer, so the lowest ID replaces it.
	if !slices.Contains(ids, preferred) {
		preferred = slices.Min(ids)
	}
	ring := b.Clients[b.clientIndex(preferred)].Ring
	result.addStep("vote.tie-breaker", true, "the partitions are tied, so the partition with the tie breaker node %d "+
		"wins (ring ID %s)",
		preferred, ring)
	return ring, count
}

// withFewestLostContacts returns the partitions in which the fewest nodes lost contact with the
// quorum device. It adds a reason to result for each other partition.
func (b *Ballot) withFewestLostContacts(parts []partition, result *Result) []partition {
	fewest := highestBy(parts, func(p partition) int { return -len(b.lostContactIn(p.ring)) })
	for _, p := range parts {
		if !slices.Contains(fewest, p) {
			result.addStep(ruleContact, false, "%s", explainLostContact(b.lostContactIn(p.ring)))
		}
	}
	return fewest
}

// StrictLMS returns the vote that upstream corosync-qnetd gives to client i when it reports ring.
// The result transient marks a NACK that must not be stored as the client's last vote.
//
// The function reproduces the upstream bugs: all other values are those stored before the message,
// a tie breaker that names a node is compared only with the requesting client, and only that client
// gets a vote. It serves clusters with strict_lms, whose operators want exactly the upstream
// decisions.
func StrictLMS(ballot *Ballot, i int, ring Ring) (v Vote, transient bool) {
	if ballot.hasRingConflict(i, ring) {
		return WaitForReply, false
	}
	parts := ballot.groupByRing()
	switch {
	case len(parts) == 0:
		return WaitForReply, false
	case len(parts) == 1:
		return ACK, false
	case ballot.isNewcomer(i, ring):
		return NACK, true
	}
	best := highestBy(parts, func(p partition) int { return p.score })
	if len(best) > 1 {
		best = highestBy(parts, func(p partition) int { return p.connected })
	}
	if len(best) > 1 {
		// This reproduces an upstream bug: if the tie breaker names another node, the last client
		// wins.
		preferredIndex := len(ballot.Clients) - 1
		if ballot.TieBreaker.Mode != TieNode {
			var ids []uint32
			for j := range ballot.Clients {
				ids = append(ids, ballot.Clients[j].ID)
			}
			preferredIndex = ballot.clientIndex(ballot.TieBreaker.preferredNode(ids))
		} else if ballot.Clients[i].ID == ballot.TieBreaker.Node {
			return ACK, false
		}
		if preferredIndex == i {
			return ACK, false
		}
		best = []partition{{ring: ballot.Clients[preferredIndex].Ring}}
	}
	if best[0].ring == ring {
		return ACK, false
	}
	return NACK, false
}

// decideTwoNodeLMS implements the 2nodelms algorithm. It gives the vote to two nodes that see each
// other, or to the only connected node. After a split, breakTwoNodeSplit picks one node. Unlike
// upstream, it waits while only one of two connected nodes still sees the other.
func (b *Ballot) decideTwoNodeLMS(result *Result) {
	if b.waitForMissingMembership(result) {
		return
	}
	result.Stable = true
	for i := range b.Clients {
		client := &b.Clients[i]
		otherIndex := slices.IndexFunc(b.Clients, func(o Client) bool { return o.ID != client.ID })
		switch {
		case b.hasRingConflict(i, client.Ring):
			result.Stable = false
			result.Votes[i] = WaitForReply
			result.addStep("vote.stable", false, "node %d must wait for the vote until both nodes see the same "+
				"membership",
				client.ID)
		case otherIndex >= 0 && b.isNewcomer(i, client.Ring):
			result.Votes[i], result.Transient[i] = NACK, true
			result.addStep("vote.newcomer", false, "node %d gets no vote, because it has just joined and the other "+
				"node already has the vote",
				client.ID)
			// Heuristics only decide between two separated nodes. A pair or a lone node gets the
			// vote even if its heuristics fail.
		case len(client.Members) == 2:
			result.Votes[i] = ACK
			result.addStep("vote.majority", true, "node %d gets the vote, because both nodes are in one partition "+
				"and do not compete for it",
				client.ID)
		case otherIndex < 0:
			result.Votes[i] = ACK
			result.addStep("vote.active", true, "node %d is the only connected node", client.ID)
			// The other node is a newcomer, so it gets a NACK and cannot take the vote.
		case b.isNewcomer(otherIndex, b.Clients[otherIndex].Ring):
			result.Votes[i] = ACK
		default:
			result.Votes[i] = b.breakTwoNodeSplit(result, client, &b.Clients[otherIndex])
		}
	}
	b.selectACKedNodes(result)
}

// preferenceRank orders heuristics results from best to worst: pass (2), undefined (1), fail (0).
func (h Heuristics) preferenceRank() int { return [...]int{1, 2, 0}[min(h, 2)] }

// breakTwoNodeSplit returns the vote for c when c and other do not see each other. The better
// heuristics result wins. If the results are equal and only one node lost contact with the quorum
// device, that node loses. Otherwise the tie breaker decides.
func (b *Ballot) breakTwoNodeSplit(r *Result, c, other *Client) Vote {
	ok := c.Heuristics.preferenceRank() > other.Heuristics.preferenceRank()
	isTied := c.Heuristics.preferenceRank() == other.Heuristics.preferenceRank()
	switch {
	case isTied && c.LostContact != other.LostContact:
		ok = other.LostContact
		if c.LostContact {
			r.addStep(ruleContact, false, "%s", explainLostContact([]uint32{c.ID}))
		}
	case isTied:
		preferred := b.TieBreaker.preferredNode([]uint32{c.ID, other.ID})
		ok = preferred == c.ID
		r.addStep("vote.tie-breaker", ok, "the two nodes cannot reach each other, and their qdevice heuristics "+
			"favor neither. The tie breaker gives the vote to node %d",
			preferred)
	default:
		r.addStep("vote.score", ok,
			"the two nodes cannot reach each other, so the node with the better heuristics gets the vote. "+
				"The heuristics result is `%[2]s` on node %[1]d and `%[4]s` on node %[3]d", c.ID,
			c.Heuristics, other.ID, other.Heuristics)
	}
	if ok {
		return ACK
	}
	return NACK
}
