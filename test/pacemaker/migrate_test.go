//go:build integration

package pacemaker

import (
	"fmt"
	"testing"
	"time"
)

// TestThereAndBack is docs/guides/pacemaker.md: a working two-node cluster gets the
// quorum device while it runs, and loses it again, without losing quorum.
func TestThereAndBack(t *testing.T) {
	t.Parallel()
	c, w := device(t, variant{Settings: Settings{Nodes: 2, QdeviceTimeout: short}, idle: true})
	with := c.Settings
	without := with
	without.QdeviceAddresses = nil
	c.write(t, without)
	for _, n := range c.Nodes {
		n.StartCorosync(t)
	}
	c.waitVotes(t, 2, 2, "")
	since := time.Now()

	c.write(t, with)
	c.Nodes[0].run(t, "corosync-cfgtool -R")
	for _, n := range c.Nodes {
		n.StartQdevice(t)
	}
	c.waitVotes(t, 3, 3, "A,V,NMW")
	w.Ctl(t, "qnetd", "status", "--verbose")

	for _, n := range c.Nodes {
		n.qdevice.Kill()
	}
	c.write(t, without)
	c.Nodes[0].run(t, "corosync-cfgtool -R")
	c.waitVotes(t, 2, 2, "")
	c.neverInquorate(t, since, c.Nodes...)
	c.neverTwoSides(t)
}

// waitVotes waits until every node counts so many votes; device is its flags.
func (c *Cluster) waitVotes(t *testing.T, expected, total int, device string) {
	t.Helper()
	c.waitAll(t, fmt.Sprintf("%d of %d votes", total, expected), func(q QuorumStatus) bool {
		return q.Quorate && q.ExpectedVotes == expected && q.TotalVotes == total && (device == "" || q.QdeviceFlags == device)
	})
}
