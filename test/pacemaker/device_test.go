//go:build integration

package pacemaker

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/qnetdca"
)

// shortQdeviceTimeout replaces corosync's default of 10 s in tests that wait for the quorum device
// to time out. Heartbeats are then sent every 3.2 s.
const shortQdeviceTimeout = 4 * time.Second

// clusterOptions describes how a test's cluster and its configuration differ from the defaults.
type clusterOptions struct {
	Settings
	policy      string // policy holds additional YAML lines for the cluster's configuration on the witnesses.
	withFencing bool   // withFencing gives every node a BMC and fence_witness.
	skipStart   bool   // skipStart leaves corosync and corosync-qdevice stopped.
	// withProxy runs `witness-agent qdevice-proxy` on each node, for corosync-qdevice to connect
	// to.
	withProxy bool
}

// startWithWitnesses starts three witnesses and a cluster that uses them as its quorum device.
// Unless skipStart is set, it waits until the cluster has all votes.
func startWithWitnesses(t *testing.T, opts clusterOptions) (*Cluster, *lab.WitnessCluster) {
	t.Helper()
	l := lab.Open(t)
	var ca *qnetdca.CA
	qnetdConfig := lab.QnetdConfig
	if opts.TLS == "required" {
		ca, qnetdConfig = NewCA(t)
	}
	w := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig + qnetdConfig})
	if opts.withFencing {
		opts.FenceAgentDir = filepath.Join(l.DataDir(), "agents")
		w.Client.Run(t, "install", "-D", "-t", opts.FenceAgentDir, lab.Build(t, "cmd/fence_witness"))
	}
	if !opts.withProxy {
		opts.QdeviceAddresses = lab.Map(w.Hosts(), (*lab.Host).IP)
	}
	c := NewCluster(t, l, opts.Settings)
	if ca != nil {
		c.InstallCerts(t, ca)
	}
	for _, n := range c.Nodes {
		if opts.withFencing {
			n.BMC = l.AddBMC(t, n.ID, n.Host)
		}
		if opts.withProxy {
			n.Host.MustStart(t, lab.Command{Argv: []string{
				lab.Build(t, "cmd/witness-agent"),
				"qdevice-proxy",
				"--witness",
				strings.Join(w.Addrs(lab.QnetdPort), ","),
				"--plaintext",
				"--cluster",
				clusterName,
			}})
		}
	}
	c.ApplyConfig(t, w, opts.policy)
	if !opts.skipStart {
		c.Start(t, c.Nodes...)
	}
	return c, w
}

// assertNoSplitBrain fails the test if two nodes were ever quorate while neither had the other in
// its membership.
func (c *Cluster) assertNoSplitBrain(t *testing.T) {
	t.Helper()
	for _, o := range c.Overlaps(t) {
		if o.Disjoint {
			t.Errorf("two quorate sides: %s", o)
		}
	}
}

// assertNoOverlapSince is a stricter form of assertNoSplitBrain, for a node that has been cut off
// from all other nodes and from the witnesses since the given time. Such a node loses its vote only
// through a timeout, so it counts as a separate side even while it still sees the old membership.
func (c *Cluster) assertNoOverlapSince(t *testing.T, since time.Time) {
	t.Helper()
	for _, o := range c.Overlaps(t) {
		if o.From.After(since) {
			t.Errorf("two quorate sides: %s", o)
		}
	}
}

// TestRingCut cuts the network between two nodes (corosync's ring), and one side wins. When the
// winner then loses the witnesses, the vote must move to the other side, and both sides must never
// be quorate at once.
func TestRingCut(t *testing.T) {
	t.Parallel()
	for name, v := range map[string]clusterOptions{
		"ffsplit":     {Settings: Settings{Nodes: 2, QdeviceTimeout: shortQdeviceTimeout}},
		"ffsplit-tls": {Settings: Settings{Nodes: 2, QdeviceTimeout: shortQdeviceTimeout, TLS: "required"}},
		"lms": {
			Settings: Settings{Nodes: 2, QdeviceTimeout: shortQdeviceTimeout, Algorithm: lms},
			policy:   "  wait_for_all: \"no\"",
		},
	} {
		t.Run(name, func(t *testing.T) { runRingCut(t, v) })
	}
}

// runRingCut runs [TestRingCut] for one configuration.
func runRingCut(t *testing.T, opts clusterOptions) {
	t.Parallel()
	c, w := startWithWitnesses(t, opts)
	n1 := c.Nodes[0]
	if opts.TLS == "required" {
		if s, err := n1.queryQdeviceStatus(t.Context()); err != nil || !strings.HasPrefix(s["TLS active"], "Yes") {
			t.Errorf("TLS is not in use: %v, %v", s, err)
		}
	}
	_, winner, loser := c.cutRing(t)
	winner.WaitEcho(t)
	cut := time.Now()
	c.lab.Partition(t, []*lab.Host{winner.Host}, w.Hosts())
	t.Logf("the winner lost the witnesses: %s", c.waitSplit(t, cut, []*Node{loser}))
	c.Heal(t)
	c.assertNoSplitBrain(t)
}

// TestWinnerIsIsolatedAtOnce cuts the node that would win a tie off from the other node and the
// witnesses at the same moment. The vote must move without a split-brain, which stock software does
// not achieve here.
func TestWinnerIsIsolatedAtOnce(t *testing.T) {
	t.Parallel()
	c, _ := startWithWitnesses(t, clusterOptions{Settings: Settings{Nodes: 2, QdeviceTimeout: shortQdeviceTimeout}})
	n1, n2 := c.Nodes[0], c.Nodes[1]
	n1.WaitEcho(t)
	cut := time.Now()
	c.lab.Isolate(t, n1.Host)
	t.Logf("isolated: %s", c.waitSplit(t, cut, []*Node{n2}))
	c.assertNoOverlapSince(t, cut)
	c.Heal(t)
	c.assertNoSplitBrain(t)
}

// powerCycleNodes tests each node's BMC by powering the node off and on, as an operator does in a
// maintenance window. If a node may still count the vote, the witnesses do not accept its power-off
// from a BMC that was never seen to control the host.
func (c *Cluster) powerCycleNodes(t *testing.T, w *lab.WitnessCluster) {
	t.Helper()
	for _, n := range c.Nodes {
		// This server stands in for pcsd. A witness must be able to reach the host first, to see it
		// become unreachable.
		n.Host.MustStart(t, lab.Command{Name: "pcsd", Argv: []string{"/usr/bin/python3", "-m", "http.server", "2224"}})
		w.Nodes[0].Host.WaitPort(t, waitTimeout, n.Host.IP()+":2224")
		w.Ctl(t, "fence", "off", n.Name, "--yes", "--override", "fence.primary", "--by", "alice", "--reason",
			"prove its BMC")
		w.Ctl(t, "fence", "on", n.Name, "--by", "alice", "--reason", "prove its BMC")
		n.Boot(t)
		c.Start(t, n)
	}
}

// TestStickyVote covers lms with wait_for_all, where a node keeps its vote when it loses the
// witnesses. The witnesses cannot see that setting. Unless their configuration rules it out, they
// must move the vote only after the node is confirmed off.
func TestStickyVote(t *testing.T) {
	t.Parallel()
	c, w := startWithWitnesses(t, clusterOptions{
		Settings: Settings{Nodes: 2, QdeviceTimeout: shortQdeviceTimeout, Algorithm: lms},
		policy:   "  fencing: on-request", withFencing: true,
	})
	c.powerCycleNodes(t, w)
	_, n1, n2 := c.cutRing(t)
	c.lab.Partition(t, []*lab.Host{n1.Host}, w.Hosts())
	w.WaitCtlOutput(t, waitTimeout, "vote until it is confirmed off", "cluster", "explain", clusterName)
	if q, err := n2.Quorum(t.Context()); err != nil || q.Quorate {
		t.Errorf("%s was given the vote that %s may still count: %+v, %v", n2.Name, n1.Name, q, err)
	}
	fence := time.Now()
	w.Ctl(t, "fence", "off", n1.Name, "--by", "alice", "--reason", "it keeps the vote", "--yes")
	won := n2.waitSeen(t, "to win", fence, isQuorateAlone)
	off := must.Get(n1.BMC.OffSince(fence))(t)
	if fence.Add(won).Before(off.At) {
		t.Errorf("%s was quorate at %s, before %s was off at %s", n2.Name, fence.Add(won), n1.Name, off.At)
	}
	t.Logf("off after %s, the vote moved after %s", formatDuration(off.At.Sub(fence)), formatDuration(won))
	c.assertNoOverlapSince(t, fence)
}
