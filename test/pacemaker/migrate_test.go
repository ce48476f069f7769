//go:build integration

package pacemaker

import (
	"fmt"
	"testing"
	"time"
)

// TestAddAndRemoveQuorumDevice follows docs/guides/pacemaker.md. It adds the quorum device to a
// running two-node cluster and removes it again. The cluster must never lose its quorum.
func TestAddAndRemoveQuorumDevice(t *testing.T) {
	t.Parallel()
	c, w := startWithWitnesses(t, clusterOptions{
		Settings:  Settings{Nodes: 2, QdeviceTimeout: shortQdeviceTimeout},
		skipStart: true,
	})
	withQdevice := c.Settings
	withoutQdevice := withQdevice
	withoutQdevice.QdeviceAddresses = nil
	c.writeCorosyncConf(t, withoutQdevice)
	for _, n := range c.Nodes {
		n.StartCorosync(t)
	}
	c.waitVotes(t, 2, 2, "")
	since := time.Now()

	c.writeCorosyncConf(t, withQdevice)
	c.Nodes[0].runShell(t, "corosync-cfgtool -R")
	for _, n := range c.Nodes {
		n.StartQdevice(t)
	}
	c.waitVotes(t, 3, 3, "A,V,NMW")
	w.Ctl(t, "qnetd", "status", "--verbose")

	for _, n := range c.Nodes {
		n.qdevice.Kill()
	}
	c.writeCorosyncConf(t, withoutQdevice)
	c.Nodes[0].runShell(t, "corosync-cfgtool -R")
	c.waitVotes(t, 2, 2, "")
	c.assertQuorumKept(t, since, c.Nodes...)
	c.assertNoSplitBrain(t)
}

// waitVotes waits until every node is quorate with the given expected and total votes. Unless
// qdeviceFlags is empty, each node must also show these quorum device flags.
func (c *Cluster) waitVotes(t *testing.T, expected, total int, qdeviceFlags string) {
	t.Helper()
	c.waitAll(t, fmt.Sprintf("%d of %d votes", total, expected), func(q QuorumStatus) bool {
		votesMatch := q.ExpectedVotes == expected && q.TotalVotes == total
		flagsMatch := qdeviceFlags == "" || q.QdeviceFlags == qdeviceFlags
		return q.Quorate && votesMatch && flagsMatch
	})
}
