//go:build integration

package pacemaker

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// watched is how long a vote that may never come is waited for.
const watched = 30 * time.Second

// TestBenchSplits measures what a cluster of two sees of a split, over one stock
// corosync-qnetd and over three witnesses, in turn on one machine, with corosync's
// default times. Figures are recorded, outcomes asserted elsewhere; -1 is "not while it was watched".
func TestBenchSplits(t *testing.T) {
	ours, peer := map[string][]float64{}, map[string][]float64{}
	for i := range lab.BenchRuns(t) {
		for _, algorithm := range []string{ffsplit, lms} {
			for side, figures := range map[string]map[string][]float64{"stock": peer, "witnesses": ours} {
				t.Run(fmt.Sprintf("%s-%s-%d", algorithm, side, i), func(t *testing.T) {
					for name, seconds := range measureSplits(t, algorithm, side == "stock") {
						figures[algorithm+"-"+name] = append(figures[algorithm+"-"+name], seconds)
					}
				})
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(ours)) {
		lab.MedianResult("pacemaker-"+name, "s", "two nodes, token 1000, quorum.device.timeout 10000", ours[name], peer[name]).Publish(t)
	}
}

// measureSplits cuts the ring; then the winner loses its device, just after it
// answered a heartbeat; heals; and then isolates the preferred node at once.
func measureSplits(t *testing.T, algorithm string, peer bool) map[string]float64 {
	var c *Cluster
	var devices []*lab.Host
	if peer {
		var q *lab.Host
		c, q = stock(t, Settings{Nodes: 2, Algorithm: algorithm})
		devices = []*lab.Host{q}
	} else {
		var w *lab.WitnessCluster
		policy := ""
		if algorithm == lms {
			policy = "  wait_for_all: \"no\""
		}
		c, w = device(t, variant{Settings: Settings{Nodes: 2, Algorithm: algorithm}, policy: policy})
		devices = w.Hosts()
	}
	out := map[string]float64{}
	cut := c.Partition(t, c.Nodes[0])
	s := c.waitSplit(t, cut, c.side(1), c.side(2))
	out["ring-cut"] = s.won.Seconds()
	winner, loser := s.winners[0], s.losers[0]

	winner.WaitEcho(t)
	cut = time.Now()
	c.lab.Partition(t, []*lab.Host{winner.Host}, devices)
	out["winner-lost-device"] = c.within(t, loser, cut)
	out["winner-lost-device-overlap"] = c.settled(t, cut)

	c.Heal(t)
	first := c.Nodes[0]
	first.WaitEcho(t)
	cut = time.Now()
	c.lab.Isolate(t, first.Host)
	out["isolated"] = c.within(t, c.Nodes[1], cut)
	out["isolated-overlap"] = c.settled(t, cut)
	return out
}

// within returns after how many seconds a node was quorate alone, -1 if it was
// not while it was watched. It watches on until the other side has given up.
func (c *Cluster) within(t *testing.T, n *Node, since time.Time) float64 {
	t.Helper()
	won := -1.0
	for time.Since(since) < watched {
		if at := n.FirstSeen(t, since, alone); !at.IsZero() {
			won = at.Sub(since).Seconds()
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	for _, other := range c.Others(n) {
		other.waitSeen(t, "to lose", since, inquorate)
	}
	return won
}

// settled returns for how many seconds two sides were quorate after the given
// moment, a side that had not noticed included.
func (c *Cluster) settled(t *testing.T, since time.Time) float64 {
	t.Helper()
	longest := time.Duration(0)
	for _, o := range c.Overlaps(t) {
		if o.From.After(since) {
			longest = max(longest, o.Duration())
		}
	}
	return longest.Seconds()
}
