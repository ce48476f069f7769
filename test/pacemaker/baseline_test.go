//go:build integration

package pacemaker

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// stock is a cluster over one stock corosync-qnetd, all votes present.
func stock(t *testing.T, s Settings) (*Cluster, *lab.Host) {
	t.Helper()
	l := lab.Open(t)
	q := StartQnetd(t, l)
	s.QdeviceAddresses = []string{q.IP()}
	c := NewCluster(t, l, s)
	c.Start(t, c.Nodes...)
	return c, q
}

// TestStockQnetd proves the laboratory by what stock software does: one side
// wins a ring cut, and when the winner then loses its quorum device, both sides
// are quorate for a while. A laboratory that does not show that shows nothing.
func TestStockQnetd(t *testing.T) {
	c, q := stock(t, Settings{Nodes: 2, QdeviceTimeout: short})
	_, winner, loser := c.cutRing(t)
	settled, unnoticed := c.worst(t)
	if settled > 0 {
		t.Errorf("two quorate sides for %s", ms(settled))
	}
	t.Logf("quorate beside a loser that had not noticed for %s", ms(unnoticed))

	winner.WaitEcho(t)
	cut := time.Now()
	c.lab.Cut(t, winner.Host, q)
	second := c.waitSplit(t, cut, []*Node{loser})
	settled, _ = c.worst(t)
	if settled == 0 {
		t.Error("two quorate sides, which stock software has here, were not seen")
	}
	t.Logf("the winner lost the device: %s, two quorate sides for %s", second, ms(settled))

	c.Heal(t)
}
