package vote

import (
	"fmt"
	"slices"
	"strings"
)

// ffsplit gives the vote to a majority, and of equal halves to the better one.
// Other than the stock server it scores with the newest heuristics of every
// client, and a client that has left counts no more.
func (b *Ballot) ffsplit(r *Result) {
	if why := b.unstable(); why != "" {
		for i := range r.Votes {
			r.Votes[i] = WaitForReply
		}
		r.step("vote.stable", false, "%s", why)
		return
	}
	r.Stable = true
	r.step("vote.stable", true, "all connected nodes agree on the configuration and on their membership")
	// In the order of connection, as the stock server walks them: better is no total
	// order.
	best := -1
	for i := range b.Clients {
		better, rule, why := b.better(i, best)
		// A partition is not compared with itself in the explanation.
		if best < 0 || !b.same(i, best) {
			r.step(rule, better, "%s", why)
		}
		if better {
			best = i
		}
	}
	if best < 0 {
		r.step("vote.selected", false, "no partition is eligible for the vote")
	} else {
		r.Selected = sorted(b.Clients[best].Members)
		r.step("vote.selected", true, "the partition of nodes %s is selected", list(r.Selected))
	}
	for i := range b.Clients {
		// These are wishes. The state machine holds the ACKs back until every NACK is
		// answered.
		r.Votes[i] = NACK
		if slices.Contains(r.Selected, b.Clients[i].ID) {
			r.Votes[i] = ACK
		}
	}
}

// unstable says why nothing can be decided yet, or "".
//
// The stock server asks this only once the client that spoke last has told its
// membership, and gives a NACK to others that have not. Here a connection alone
// leads to a vote; it must not cost a node the vote that it takes along.
func (b *Ballot) unstable() string {
	for i := range b.Clients {
		x := &b.Clients[i]
		if len(x.ConfigNodes) == 0 || len(x.Members) == 0 {
			return fmt.Sprintf("node %d has not reported its configuration and membership yet", x.ID)
		}
		for j := range b.Clients {
			y := &b.Clients[j]
			// Asked for both orders of each pair, so subset comes to equality.
			if i != j && !subset(x.ConfigNodes, y.ConfigNodes) {
				return fmt.Sprintf("the node lists in corosync.conf differ. Node %d has nodes %s, and node %d has nodes %s",
					x.ID, list(x.ConfigNodes), y.ID, list(y.ConfigNodes))
			}
			// Nodes report a new ring one after the other. Deciding between the reports
			// would set a partition against its own past.
			if i != j && slices.Contains(x.Members, y.ID) && (x.Ring != y.Ring || !subset(x.Members, y.Members)) {
				return fmt.Sprintf("the membership is still changing. Node %d sees node %d in ring %s (nodes %s), but that node reports ring %s (nodes %s)",
					x.ID, y.ID, x.Ring, list(x.Members), y.Ring, list(y.Members))
			}
		}
	}
	return ""
}

// same says whether two clients are in the same partition.
func (b *Ballot) same(i, j int) bool { return slices.Equal(b.Clients[i].Members, b.Clients[j].Members) }

// score counts the connected nodes of a client's partition and their heuristics.
//
// Members that are not connected add nothing: the device cannot tell whether they live.
func (b *Ballot) score(i int) (score, active int) {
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

// better says whether the partition of client i is to be preferred to that of
// the best client so far (-1 = none), by which rule and why.
func (b *Ballot) better(i, best int) (bool, string, string) {
	c := &b.Clients[i]
	n, half := len(c.Members), len(c.ConfigNodes)/2
	part := "the partition of nodes " + list(c.Members)
	// A minority gets nothing even if it is the only one connected: the majority may run
	// on without the device.
	if len(c.ConfigNodes)%2 == 1 || n != half {
		return n > half, "vote.majority", fmt.Sprintf("%s has %d of %d configured nodes", part, n, len(c.ConfigNodes))
	}
	score, active := b.score(i)
	// Against nobody these are zero, so a lone half wins, with failed heuristics and
	// without the tie breaker, too.
	bestScore, bestActive := b.score(best)
	switch {
	case score != bestScore:
		return score > bestScore, "vote.score", fmt.Sprintf("%s has half of the nodes and a score of %d, against %d for the other half. "+
			"The score counts connected nodes and their heuristics",
			part, score, bestScore)
	case active != bestActive:
		return active > bestActive, "vote.active", fmt.Sprintf("%s has half of the nodes. "+
			"It has %d connected to the quorum device, and the other half has %d",
			part, active, bestActive)
	}
	// keep_active_partition: services stay where they run, instead of following the tie
	// breaker when its node is back. It counts only if all nodes ask for it.
	if best >= 0 && !slices.ContainsFunc(b.Clients, func(c Client) bool { return !c.KeepActive }) {
		mine, other := slices.Contains(b.Selected, c.ID), slices.Contains(b.Selected, b.Clients[best].ID)
		if mine != other {
			return mine, "vote.keep-active", fmt.Sprintf("%s is tied with the other half, so the vote stays with nodes %s",
				part, list(b.Selected))
		}
	}
	// Of the configured nodes, where lms takes the connected ones.
	preferred := b.TieBreaker.among(c.ConfigNodes)
	ok := slices.Contains(c.Members, preferred)
	return ok, "vote.tie-breaker", fmt.Sprintf("%s is tied with the other half, and the tie breaker is node %d", part, preferred)
}

// list writes node ids as corosync-qnetd-tool does.
func list(ids []uint32) string {
	if len(ids) == 0 {
		return "(none)"
	}
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ", ")
}
