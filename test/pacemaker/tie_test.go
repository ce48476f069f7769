//go:build integration

package pacemaker

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// settleTime is how long a test waits until the connections of the nodes no longer count as new.
const settleTime = 12 * time.Second

// cutBriefly cuts the first node, which is the tie breaker, off from the other node and from the
// remote hosts. The local hosts are cut off together with it. After the given time, only the two
// nodes stay separated, so one of them must win the vote. It returns that node.
func (c *Cluster) cutBriefly(t *testing.T, length time.Duration, local, remote []*lab.Host) *Node {
	t.Helper()
	time.Sleep(settleTime)
	c.Nodes[0].WaitEcho(t)
	cut := time.Now()
	c.lab.Partition(t, append([]*lab.Host{c.Nodes[0].Host}, local...), append([]*lab.Host{c.Nodes[1].Host}, remote...))
	time.Sleep(length)
	for _, h := range slices.Concat(local, remote) {
		c.lab.Heal(t, h)
	}
	return c.waitSplit(t, cut, c.nodesByID(1), c.nodesByID(2)).winners[0]
}

// TestShortSiteCut cuts the tie breaker node off for a few seconds. The other node must win the
// vote, because the winner fences the loser.
func TestShortSiteCut(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		length time.Duration
		// localWitnesses is 1 if the node is cut off together with the witness that it uses.
		localWitnesses int
		algorithm      string
		withProxy      bool
	}{
		"node":                 {length: 5500 * time.Millisecond},
		"node-and-witness":     {length: 5500 * time.Millisecond, localWitnesses: 1},
		"node-that-reconnects": {length: 8 * time.Second, localWitnesses: 1},
		"lms":                  {length: 5500 * time.Millisecond, algorithm: lms},
		"proxy":                {length: 5500 * time.Millisecond, withProxy: true},
	} {
		t.Run(name, func(t *testing.T) {
			settings := Settings{Nodes: 2, Adopted: true, Algorithm: c.algorithm}
			if c.withProxy {
				settings.QdeviceAddresses = []string{"127.0.0.1"}
			}
			cluster, w := startWithWitnesses(t, clusterOptions{Settings: settings, withProxy: c.withProxy})
			local, remote := w.Hosts()[:c.localWitnesses], w.Hosts()[c.localWitnesses:]
			if winner := cluster.cutBriefly(t, c.length, local, remote); winner != cluster.Nodes[1] {
				t.Errorf("%s won the vote, although it was cut off from the witnesses", winner.Name)
			}
			cluster.Heal(t)
			cluster.assertNoSplitBrain(t)
		})
	}
}

// TestTieBreakerDecidesBetweenConnectedNodes cuts only the network between the nodes. A change of
// membership must not make a node look as if it had lost contact with the witnesses.
func TestTieBreakerDecidesBetweenConnectedNodes(t *testing.T) {
	t.Parallel()
	c, w := startWithWitnesses(t, clusterOptions{Settings: Settings{Nodes: 2, Adopted: true}})
	time.Sleep(settleTime)
	if _, winner, _ := c.cutRing(t); winner != c.Nodes[0] {
		t.Errorf("%s won the vote, want the tie breaker node", winner.Name)
	}
	if reasons := w.Ctl(t, "cluster", "explain", clusterName); strings.Contains(reasons, "lost contact") {
		t.Errorf("a node counts as having lost contact with the witnesses:\n%s", reasons)
	}
}

// TestStockQnetdAfterAShortCut checks the difference that docs/dev/corosync.md describes:
// corosync-qnetd 3.0.3 gives the vote to the tie breaker node even if that node was just cut off.
func TestStockQnetdAfterAShortCut(t *testing.T) {
	t.Parallel()
	c, qnetd := startWithStockQnetd(t, Settings{Nodes: 2, TokenTimeout: 3 * time.Second})
	if winner := c.cutBriefly(t, 8*time.Second, nil, []*lab.Host{qnetd}); winner != c.Nodes[0] {
		t.Errorf("%s won the vote, want the tie breaker node", winner.Name)
	}
}
