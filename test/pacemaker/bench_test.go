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

// observationWindow is how long the benchmark waits for a vote that may never come.
const observationWindow = 30 * time.Second

// TestBenchSplits measures how a two-node cluster experiences network partitions, with corosync's
// default quorum device timeouts. It alternates between one stock corosync-qnetd and three
// witnesses on the same machine. It only records the times; other tests assert the outcomes. A time
// of -1 means that the event did not happen within observationWindow.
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
		lab.MedianResult("pacemaker-"+name, "s", "two nodes, token 1000, quorum.device.timeout 10000",
			ours[name], peer[name]).Publish(t)
	}
}

// measureSplits returns the times in seconds, by name, for three faults. First it cuts the network
// between the nodes. Then it cuts the winner off from the quorum device, just after a heartbeat was
// answered. Finally it heals the network, and cuts the node that wins ties off from everything at
// once.
func measureSplits(t *testing.T, algorithm string, useStockQnetd bool) map[string]float64 {
	var c *Cluster
	var devices []*lab.Host
	if useStockQnetd {
		var q *lab.Host
		c, q = startWithStockQnetd(t, Settings{Nodes: 2, Algorithm: algorithm})
		devices = []*lab.Host{q}
	} else {
		var w *lab.WitnessCluster
		policy := ""
		if algorithm == lms {
			policy = "  wait_for_all: \"no\""
		}
		c, w = startWithWitnesses(t, clusterOptions{Settings: Settings{Nodes: 2, Algorithm: algorithm}, policy: policy})
		devices = w.Hosts()
	}
	out := map[string]float64{}
	cut := c.Partition(t, c.Nodes[0])
	s := c.waitSplit(t, cut, c.nodesByID(1), c.nodesByID(2))
	out["ring-cut"] = s.won.Seconds()
	winner, loser := s.winners[0], s.losers[0]

	winner.WaitEcho(t)
	cut = time.Now()
	c.lab.Partition(t, []*lab.Host{winner.Host}, devices)
	out["winner-lost-device"] = c.measureWinSeconds(t, loser, cut)
	out["winner-lost-device-overlap"] = c.longestOverlapSeconds(t, cut)

	c.Heal(t)
	first := c.Nodes[0]
	first.WaitEcho(t)
	cut = time.Now()
	c.lab.Isolate(t, first.Host)
	out["isolated"] = c.measureWinSeconds(t, c.Nodes[1], cut)
	out["isolated-overlap"] = c.longestOverlapSeconds(t, cut)
	return out
}

// measureWinSeconds returns how many seconds after since the node became quorate alone, or -1 if
// that did not happen within observationWindow. Before it returns, it waits until the other nodes
// have lost their quorum.
func (c *Cluster) measureWinSeconds(t *testing.T, n *Node, since time.Time) float64 {
	t.Helper()
	won := -1.0
	for time.Since(since) < observationWindow {
		if at := n.FirstSeen(t, since, isQuorateAlone); !at.IsZero() {
			won = at.Sub(since).Seconds()
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	for _, other := range c.Others(n) {
		other.waitSeen(t, "to lose", since, isInquorate)
	}
	return won
}

// longestOverlapSeconds returns the longest period after since, in seconds, during which two sides
// were quorate. A side that had not yet noticed the partition counts too.
func (c *Cluster) longestOverlapSeconds(t *testing.T, since time.Time) float64 {
	t.Helper()
	longest := time.Duration(0)
	for _, o := range c.Overlaps(t) {
		if o.From.After(since) {
			longest = max(longest, o.Duration())
		}
	}
	return longest.Seconds()
}
