//go:build integration

package pacemaker

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// startWithStockQnetd starts a cluster whose quorum device is one stock corosync-qnetd, and waits
// until it has all votes. It also returns the host of corosync-qnetd.
func startWithStockQnetd(t *testing.T, s Settings) (*Cluster, *lab.Host) {
	t.Helper()
	l := lab.Open(t)
	q := StartQnetd(t, l)
	s.QdeviceAddresses = []string{q.IP()}
	c := NewCluster(t, l, s)
	c.Start(t, c.Nodes...)
	return c, q
}

// TestStockQnetd validates the test environment with the known behavior of stock software. One side
// wins when the network between the nodes is cut. When the winner then loses its quorum device,
// both sides are quorate for a while. If the environment could not detect this split-brain, the
// other tests would prove nothing.
func TestStockQnetd(t *testing.T) {
	c, qnetd := startWithStockQnetd(t, Settings{Nodes: 2, QdeviceTimeout: shortQdeviceTimeout})
	_, winner, loser := c.cutRing(t)
	disjoint, unnoticed := c.longestOverlaps(t)
	if disjoint > 0 {
		t.Errorf("two quorate sides for %s", formatDuration(disjoint))
	}
	t.Logf("the winner was quorate for %s before the loser noticed that it had lost", formatDuration(unnoticed))

	winner.WaitEcho(t)
	cut := time.Now()
	c.lab.Cut(t, winner.Host, qnetd)
	second := c.waitSplit(t, cut, []*Node{loser})
	disjoint, _ = c.longestOverlaps(t)
	if disjoint == 0 {
		t.Error("two quorate sides, which stock software has here, were not seen")
	}
	t.Logf("the winner lost the device: %s, two quorate sides for %s", second, formatDuration(disjoint))

	c.Heal(t)
}
