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

// side is the nodes with the given numbers, 1 for the first.
func (c *Cluster) side(ids ...int) []*Node {
	return lab.Map(ids, func(id int) *Node { return c.Nodes[id-1] })
}

// States that cases wait for.
func quorate(s QuorumSpan) bool   { return s.Quorate }
func inquorate(s QuorumSpan) bool { return !s.Quorate }
func alone(s QuorumSpan) bool     { return s.Quorate && len(s.Members) == 1 }

// waitSeen waits until a node is seen in a state after the given moment, and
// returns how long after it that was.
func (n *Node) waitSeen(t *testing.T, what string, since time.Time, want func(QuorumSpan) bool) time.Duration {
	t.Helper()
	return lab.WaitValue(t, bound, n.Name+" "+what, func(context.Context) (time.Duration, error) {
		at := n.FirstSeen(t, since, want)
		return at.Sub(since), lab.ErrorUnless(!at.IsZero(), n.last(t))
	})
}

// last is the state in which a node was last seen; it ends at the zero time if it never was.
func (n *Node) last(t *testing.T) QuorumSpan {
	seen := append([]QuorumSpan{{}}, n.Spans(t)...)
	return seen[len(seen)-1]
}

// split is how a cut of the ring ended.
type split struct {
	winners, losers []*Node
	won, lost       time.Duration // until the last node of either side knew
}

// String is for the log of a test.
func (s split) String() string {
	return fmt.Sprintf("%s won after %s, the others lost after %s", names(s.winners), ms(s.won), ms(s.lost))
}

func names(nodes []*Node) string {
	return strings.Join(lab.Map(nodes, func(n *Node) string { return n.Name }), ",")
}

// waitSplit waits until, since the given moment, every node of one of the sides
// is quorate in a membership of just this side, and no other node is. The vote may
// go to any of the sides: when the witnesses change their leader at that moment,
// it goes to the side that is there first.
func (c *Cluster) waitSplit(t *testing.T, since time.Time, sides ...[]*Node) split {
	t.Helper()
	return lab.WaitValue(t, bound, "one side to win", func(context.Context) (split, error) {
		last := lab.Map(c.Nodes, func(n *Node) QuorumSpan { return n.last(t) })
		// all says whether all of the nodes are in a state now, and when the last of them came to it.
		all := func(nodes []*Node, want func(QuorumSpan) bool) (took time.Duration, are bool) {
			for _, n := range nodes {
				if s := last[n.ID-1]; !want(s) || !s.To.After(since) {
					return 0, false
				}
				took = max(took, n.FirstSeen(t, since, want).Sub(since))
			}
			return took, true
		}
		for _, side := range sides {
			won, wins := all(side, func(s QuorumSpan) bool { return s.Quorate && len(s.Members) == len(side) })
			if lost, loses := all(c.Others(side...), inquorate); wins && loses {
				return split{side, c.Others(side...), won, lost}, nil
			}
		}
		return split{}, fmt.Errorf("last seen: %+v", last)
	})
}

// cutRing parts the two nodes of a cluster, and waits until one of them has won.
func (c *Cluster) cutRing(t *testing.T) (cut time.Time, winner, loser *Node) {
	t.Helper()
	cut = c.Partition(t, c.Nodes[0])
	s := c.waitSplit(t, cut, c.side(1), c.side(2))
	t.Logf("ring cut: %s", s)
	return cut, s.winners[0], s.losers[0]
}

// worst returns the longest overlap of two quorate sides that had both settled,
// and the longest with one that had not yet noticed.
func (c *Cluster) worst(t *testing.T) (settled, unnoticed time.Duration) {
	t.Helper()
	for _, o := range c.Overlaps(t) {
		if o.Disjoint {
			settled = max(settled, o.Duration())
		} else {
			unnoticed = max(unnoticed, o.Duration())
		}
	}
	return settled, unnoticed
}

// ms is a time for people.
func ms(d time.Duration) string { return d.Round(10 * time.Millisecond).String() }
