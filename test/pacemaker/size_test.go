//go:build integration

package pacemaker

import (
	"testing"
	"time"
)

// TestFourNodes checks that one half wins an even partition, and that three nodes win against one.
func TestFourNodes(t *testing.T) {
	t.Parallel()
	c, _ := startWithWitnesses(t, clusterOptions{Settings: Settings{Nodes: 4, QdeviceTimeout: shortQdeviceTimeout}})
	for _, sides := range [][2][]*Node{
		{c.nodesByID(1, 2), c.nodesByID(3, 4)},
		{c.nodesByID(2, 3, 4), c.nodesByID(1)},
	} {
		cut := c.Partition(t, sides[0]...)
		s := c.waitSplit(t, cut, sides[0], sides[1])
		t.Logf("%s from %s: %s", joinNames(sides[0]), joinNames(sides[1]), s)
		if len(sides[0]) > len(sides[1]) && len(s.winners) != len(sides[0]) {
			t.Errorf("the minority %s won", joinNames(s.winners))
		}
		c.Heal(t)
	}
	c.assertNoSplitBrain(t)
}

// TestFiveNodes checks that the larger side wins with lms, and that a single node stays quorate
// when the witnesses see that all others are gone.
func TestFiveNodes(t *testing.T) {
	t.Parallel()
	c, _ := startWithWitnesses(t, clusterOptions{
		Settings: Settings{Nodes: 5, QdeviceTimeout: shortQdeviceTimeout, Algorithm: lms},
		policy:   "  wait_for_all: \"no\"",
	})
	cut := c.Partition(t, c.nodesByID(1, 2)...)
	s := c.waitSplit(t, cut, c.nodesByID(1, 2), c.nodesByID(3, 4, 5))
	t.Logf("two from three: %s", s)
	if len(s.winners) != 3 {
		t.Errorf("the minority %s won", joinNames(s.winners))
	}
	c.Heal(t)

	dead := time.Now()
	for _, n := range c.nodesByID(2, 3, 4, 5) {
		n.Host.KillAll(t)
	}
	t.Logf("four of five lose their power: %s", c.waitQuorateAlone(t, dead, c.Nodes[0]))
	c.assertNoSplitBrain(t)
}

// TestTwoNodeLMS checks that upstream's 2nodelms algorithm also picks one winner in a partition.
func TestTwoNodeLMS(t *testing.T) {
	t.Parallel()
	c, _ := startWithWitnesses(t, clusterOptions{
		Settings: Settings{Nodes: 2, QdeviceTimeout: shortQdeviceTimeout, Algorithm: twoNodeLMS},
	})
	c.cutRing(t)
	c.Heal(t)
	c.assertNoSplitBrain(t)
}
