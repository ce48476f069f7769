//go:build integration

package pacemaker

import (
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// roundCount returns how often to repeat a randomized test. That is defaultCount, as in CI, unless
// QUORATE_ROUNDS is set, as by `make campaigns`.
func roundCount(t *testing.T, defaultCount int) int {
	t.Helper()
	text := os.Getenv("QUORATE_ROUNDS")
	if text == "" {
		return defaultCount
	}
	n := must.Get(strconv.Atoi(text))(t)
	return n
}

// votePhases are the phases of a vote during which a test kills the Raft leader. Each phase is
// recognized by its effect on the nodes.
var votePhases = []struct {
	name string
	// seen reports whether the phase is visible on node n.
	seen func(t *testing.T, n *Node, since time.Time) bool
}{
	{"before any node has noticed", func(*testing.T, *Node, time.Time) bool { return true }},
	{"memberships are reported", func(t *testing.T, n *Node, _ time.Time) bool {
		return strings.Contains(lab.ReadFile(t, n.logDir, corosyncLog), "A new membership")
	}},
	{
		"a side received NACK",
		func(t *testing.T, n *Node, since time.Time) bool { return !n.FirstSeen(t, since, isInquorate).IsZero() },
	},
	{"a side received ACK", func(t *testing.T, n *Node, since time.Time) bool {
		return !n.FirstSeen(t, since, isQuorateAlone).IsZero()
	}},
}

const corosyncLog = "corosync/corosync.log"

// TestLeaderDiesDuringRingCut cuts the network between two nodes, and kills the Raft leader of the
// witnesses in each phase of the vote. Exactly one side must win.
//
// The test does not run in parallel. Votes are cast here while the membership changes, and corosync
// counts such a vote until the NACK is repeated, which takes longer on a busy machine
// (docs/dev/testing.md).
func TestLeaderDiesDuringRingCut(t *testing.T) {
	c, w := startWithWitnesses(t, clusterOptions{Settings: Settings{Nodes: 2, QdeviceTimeout: shortQdeviceTimeout}})
	seed := uint64(time.Now().UnixNano())
	random := rand.New(rand.NewPCG(seed, 0))
	n := roundCount(t, len(votePhases))
	for i := range n {
		leader := w.WaitLeader(t)
		name := "at a random moment"
		var delay time.Duration
		if n > len(votePhases) {
			delay = time.Duration(random.Int64N(int64(3500 * time.Millisecond)))
		}
		for _, n := range c.Nodes {
			lab.WriteFile(t, n.logDir, corosyncLog, "")
		}
		cut := c.Partition(t, c.Nodes[0])
		if delay > 0 {
			time.Sleep(delay)
		} else {
			phase := votePhases[i%len(votePhases)]
			name = phase.name
			lab.WaitFor(t, waitTimeout, phase.name, func() bool {
				return phase.seen(t, c.Nodes[0], cut) || phase.seen(t, c.Nodes[1], cut)
			})
		}
		after := time.Since(cut)
		leader.Kill()
		s := c.waitSplit(t, cut, c.nodesByID(1), c.nodesByID(2))
		t.Logf("%s killed %s, %s after the cut (seed %d): %s", leader.Name, name, formatDuration(after), seed, s)
		w.Start(t, leader)
		c.Heal(t)
		c.assertNoSplitBrain(t)
		if t.Failed() {
			t.FailNow()
		}
	}
}

// assertQuorumKept fails the test if one of the nodes was seen without quorum after since.
func (c *Cluster) assertQuorumKept(t *testing.T, since time.Time, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		if lost := n.TimeWithoutQuorum(t, since); lost > 0 {
			t.Errorf("%s was without quorum for %s", n.Name, formatDuration(lost))
		}
	}
}

// TestWitnessesIsolatedInTurn cuts off each witness in turn. The cluster must keep its quorum, and
// the isolated witness must close all sessions.
func TestWitnessesIsolatedInTurn(t *testing.T) {
	t.Parallel()
	c, w := startWithWitnesses(t, clusterOptions{Settings: Settings{Nodes: 2, QdeviceTimeout: shortQdeviceTimeout}})
	isolationTime := 6 * time.Second
	if os.Getenv("QUORATE_ROUNDS") != "" {
		isolationTime = time.Minute
	}
	since := time.Now()
	for _, witness := range w.Nodes {
		c.lab.Isolate(t, witness.Host)
		cut := time.Now()
		// The connection comes from the witness's own host, so an error is a refusal and not a
		// network timeout.
		lab.WaitFor(t, waitTimeout, witness.Name+" to refuse connections", func() bool {
			return witness.Host.CheckReachable(t.Context(), witness.Addr(lab.QnetdPort)) != nil
		})
		if out := witness.Host.Run(t, "ss", "-Htn", "state", "established", "sport = :5403"); strings.TrimSpace(
			out,
		) != "" {
			t.Errorf("%s, cut off, still holds sessions: %q", witness.Name, out)
		}
		t.Logf("%s refused connections %s after it was cut off", witness.Name, formatDuration(time.Since(cut)))
		time.Sleep(time.Until(cut.Add(isolationTime)))
		c.lab.Heal(t, witness.Host)
		c.WaitHealthy(t)
		w.WaitLeader(t)
	}
	c.assertQuorumKept(t, since, c.Nodes...)
	c.assertNoSplitBrain(t)
}

// TestRollingRestart kills and restarts the witnesses one after another. The cluster must keep its
// quorum.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	c, w := startWithWitnesses(t, clusterOptions{Settings: Settings{Nodes: 2, QdeviceTimeout: shortQdeviceTimeout}})
	since := time.Now()
	for _, witness := range w.Nodes {
		witness.Kill()
		w.Start(t, witness)
		witness.Host.WaitPort(t, waitTimeout, witness.Addr(lab.QnetdPort))
	}
	c.WaitHealthy(t)
	c.assertQuorumKept(t, since, c.Nodes...)
	c.assertNoSplitBrain(t)
}

// TestWitnessOfALoneSurvivorDies cuts the power of one node, and then kills the witness to which
// the surviving node is connected. The survivor's corosync-qdevice withdraws the vote (NACK)
// immediately, so the survivor has no quorum until it reconnects.
func TestWitnessOfALoneSurvivorDies(t *testing.T) {
	t.Parallel()
	c, w := startWithWitnesses(t, clusterOptions{Settings: Settings{Nodes: 2, QdeviceTimeout: shortQdeviceTimeout}})
	n1, n2 := c.Nodes[0], c.Nodes[1]
	dead := time.Now()
	n1.Host.KillAll(t)
	t.Logf("power loss of %s: %s", n1.Name, c.waitQuorateAlone(t, dead, n2))
	witness := n2.connectedWitness(t, w)
	must.NoError(t, lab.ErrorUnless(witness != nil, "n2 is connected to no witness"))
	killed := time.Now()
	witness.Kill()
	lost := n2.waitSeen(t, "to lose its vote", killed, isInquorate)
	back := n2.waitSeen(t, "to be back", killed.Add(lost), isQuorate)
	t.Logf("%s, to which %s was connected, died: without quorum for %s", witness.Name, n2.Name, formatDuration(back))
}

// waitQuorateAlone waits until the node is quorate as the only member, and returns a sentence for
// the test log that states how long that took.
func (c *Cluster) waitQuorateAlone(t *testing.T, since time.Time, n *Node) string {
	t.Helper()
	return n.Name + " has quorum alone after " + formatDuration(n.waitSeen(t, "to survive", since, isQuorateAlone))
}

// connectedWitness returns the witness to which the node's corosync-qdevice or its proxy is
// connected, or nil.
func (n *Node) connectedWitness(t *testing.T, w *lab.WitnessCluster) *lab.Node {
	out := n.runShell(t, "ss -Htn state established 'dport = :5403' dst 10.77.0.0/24")
	for _, witness := range w.Nodes {
		if strings.Contains(out, witness.Addr(lab.QnetdPort)) {
			return witness
		}
	}
	return nil
}

// TestProxyKeepsALoneSurvivor checks that, with `witness-agent qdevice-proxy`, the only surviving
// node never loses its quorum when its witness dies or becomes unreachable.
func TestProxyKeepsALoneSurvivor(t *testing.T) {
	t.Parallel()
	c, w := startWithWitnesses(t, clusterOptions{
		Settings:  Settings{Nodes: 2, QdeviceTimeout: shortQdeviceTimeout, QdeviceAddresses: []string{"127.0.0.1"}},
		withProxy: true,
	})
	n1, n2 := c.Nodes[0], c.Nodes[1]
	dead := time.Now()
	n1.Host.KillAll(t)
	t.Logf("power loss of %s: %s", n1.Name, c.waitQuorateAlone(t, dead, n2))
	aloneSince := time.Now()
	for name, lose := range map[string]func(*lab.Node){
		"killed":      (*lab.Node).Kill,
		"black-holed": func(witness *lab.Node) { c.lab.Isolate(t, witness.Host) },
	} {
		witness := n2.connectedWitness(t, w)
		must.NoError(t, lab.ErrorUnless(witness != nil, "n2 is connected to no witness"))
		lost := time.Now()
		lose(witness)
		lab.WaitFor(t, waitTimeout, n2.Name+" to be connected to another witness", func() bool {
			return slices.Contains(w.Others(witness), n2.connectedWitness(t, w))
		})
		t.Logf("%s was %s: another one after %s", witness.Name, name, formatDuration(time.Since(lost)))
		// Wait longer than the node's heartbeat interval, so that a lost session would become
		// visible.
		time.Sleep(time.Until(lost.Add(2 * shortQdeviceTimeout)))
		c.assertQuorumKept(t, aloneSince, n2)
		c.lab.Heal(t, witness.Host)
		if name != "black-holed" {
			w.Start(t, witness)
		}
		witness.Host.WaitPort(t, waitTimeout, witness.Addr(lab.QnetdPort))
	}
	c.assertQuorumKept(t, aloneSince, n2)
	c.assertNoSplitBrain(t)
}
