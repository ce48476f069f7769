//go:build integration

package pacemaker

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// nodesByID returns the nodes with the given IDs, which start at 1.
func (c *Cluster) nodesByID(ids ...int) []*Node {
	return lab.Map(ids, func(id int) *Node { return c.Nodes[id-1] })
}

// isQuorate, isInquorate and isQuorateAlone are the states that tests wait for.
func isQuorate(s QuorumSpan) bool      { return s.Quorate }
func isInquorate(s QuorumSpan) bool    { return !s.Quorate }
func isQuorateAlone(s QuorumSpan) bool { return s.Quorate && len(s.Members) == 1 }

// waitSeen waits until the node is seen in a state that satisfies want, and returns how long after
// since that first happened.
func (n *Node) waitSeen(t *testing.T, what string, since time.Time, want func(QuorumSpan) bool) time.Duration {
	t.Helper()
	return lab.WaitValue(t, waitTimeout, n.Name+" "+what, func(context.Context) (time.Duration, error) {
		at := n.FirstSeen(t, since, want)
		return at.Sub(since), lab.ErrorUnless(!at.IsZero(), n.lastSpan(t))
	})
}

// lastSpan returns the state in which the node was last seen, or the zero span if there is no
// sample yet.
func (n *Node) lastSpan(t *testing.T) QuorumSpan {
	seen := append([]QuorumSpan{{}}, n.Spans(t)...)
	return seen[len(seen)-1]
}

// splitResult is the outcome of a network partition between the nodes.
type splitResult struct {
	winners, losers []*Node
	// These are the times until the last winner and the last loser reached their state.
	won, lost time.Duration
}

// String describes the result for the test log.
func (s splitResult) String() string {
	return fmt.Sprintf("%s won after %s, the others lost after %s",
		joinNames(s.winners), formatDuration(s.won), formatDuration(s.lost))
}

func joinNames(nodes []*Node) string {
	return strings.Join(lab.Map(nodes, func(n *Node) string { return n.Name }), ",")
}

// waitSplit waits until all nodes of one of the sides are quorate in a membership of just that
// side, and no other node is quorate. Only samples after since count. Any of the sides may win: if
// the witnesses elect a new Raft leader at that moment, the vote goes to the side that arrives
// first.
func (c *Cluster) waitSplit(t *testing.T, since time.Time, sides ...[]*Node) splitResult {
	t.Helper()
	return lab.WaitValue(t, waitTimeout, "one side to win", func(context.Context) (splitResult, error) {
		last := lab.Map(c.Nodes, func(n *Node) QuorumSpan { return n.lastSpan(t) })
		// allReached reports whether all the nodes are now in the wanted state, and how long after
		// since the last of them reached it.
		allReached := func(nodes []*Node, want func(QuorumSpan) bool) (took time.Duration, ok bool) {
			for _, n := range nodes {
				if s := last[n.ID-1]; !want(s) || !s.To.After(since) {
					return 0, false
				}
				took = max(took, n.FirstSeen(t, since, want).Sub(since))
			}
			return took, true
		}
		for _, side := range sides {
			won, wins := allReached(side, func(s QuorumSpan) bool { return s.Quorate && len(s.Members) == len(side) })
			lost, loses := allReached(c.Others(side...), isInquorate)
			if wins && loses {
				return splitResult{side, c.Others(side...), won, lost}, nil
			}
		}
		return splitResult{}, fmt.Errorf("last seen: %+v", last)
	})
}

// cutRing cuts the network between the nodes of a two-node cluster, and waits until one of them has
// won the vote. It returns the time of the cut and both nodes.
func (c *Cluster) cutRing(t *testing.T) (cut time.Time, winner, loser *Node) {
	t.Helper()
	cut = c.Partition(t, c.Nodes[0])
	s := c.waitSplit(t, cut, c.nodesByID(1), c.nodesByID(2))
	t.Logf("ring cut: %s", s)
	return cut, s.winners[0], s.losers[0]
}

// longestOverlaps returns the longest period with two quorate sides that had both noticed the
// partition, and the longest such period in which one side had not yet noticed it.
func (c *Cluster) longestOverlaps(t *testing.T) (disjoint, unnoticed time.Duration) {
	t.Helper()
	for _, o := range c.Overlaps(t) {
		if o.Disjoint {
			disjoint = max(disjoint, o.Duration())
		} else {
			unnoticed = max(unnoticed, o.Duration())
		}
	}
	return disjoint, unnoticed
}

// formatDuration rounds a duration to 10 ms for the test log.
func formatDuration(d time.Duration) string { return d.Round(10 * time.Millisecond).String() }
