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

// rounds is how often a case that can vary is repeated: a handful in CI, more in
// make soak.
func rounds(t *testing.T, few int) int {
	t.Helper()
	text := os.Getenv("QUORATE_ROUNDS")
	if text == "" {
		return few
	}
	n := must.Get(strconv.Atoi(text))(t)
	return n
}

// moments are the phases of a vote at which the leader can die, by what can be
// seen of them from outside.
var moments = []struct {
	name string
	seen func(t *testing.T, n *Node, since time.Time) bool // at one of the nodes
}{
	{"before anybody has noticed", func(*testing.T, *Node, time.Time) bool { return true }},
	{"memberships are told", func(t *testing.T, n *Node, _ time.Time) bool {
		return strings.Contains(lab.ReadFile(t, n.logs, corosyncLog), "A new membership")
	}},
	{"a side was told NACK", func(t *testing.T, n *Node, since time.Time) bool { return !n.FirstSeen(t, since, inquorate).IsZero() }},
	{"a side was told ACK", func(t *testing.T, n *Node, since time.Time) bool { return !n.FirstSeen(t, since, alone).IsZero() }},
}

const corosyncLog = "corosync/corosync.log"

// TestLeaderDiesDuringRingCut kills the witnesses' leader at every phase of a
// vote: one side wins, and never two. It runs alone: here votes are cast while the ring breaks, and corosync counts such a
// vote until the NACK is repeated, which takes as long as the machine is slow (docs/dev/testing.md).
func TestLeaderDiesDuringRingCut(t *testing.T) {
	c, w := device(t, variant{Settings: Settings{Nodes: 2, QdeviceTimeout: short}})
	seed := uint64(time.Now().UnixNano())
	random := rand.New(rand.NewPCG(seed, 0))
	n := rounds(t, len(moments))
	for i := range n {
		leader := w.WaitLeader(t)
		name := "at a random moment"
		var delay time.Duration
		if n > len(moments) {
			delay = time.Duration(random.Int64N(int64(3500 * time.Millisecond)))
		}
		for _, n := range c.Nodes {
			lab.WriteFile(t, n.logs, corosyncLog, "")
		}
		cut := c.Partition(t, c.Nodes[0])
		if delay > 0 {
			time.Sleep(delay)
		} else {
			m := moments[i%len(moments)]
			name = m.name
			lab.WaitFor(t, bound, m.name, func() bool { return m.seen(t, c.Nodes[0], cut) || m.seen(t, c.Nodes[1], cut) })
		}
		after := time.Since(cut)
		leader.Kill()
		s := c.waitSplit(t, cut, c.side(1), c.side(2))
		t.Logf("%s killed %s, %s after the cut (seed %d): %s", leader.Name, name, ms(after), seed, s)
		w.Start(t, leader)
		c.Heal(t)
		c.neverTwoSides(t)
		if t.Failed() {
			t.FailNow()
		}
	}
}

// neverInquorate fails the test if a node was seen without quorum since then.
func (c *Cluster) neverInquorate(t *testing.T, since time.Time, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		if lost := n.TimeWithoutQuorum(t, since); lost > 0 {
			t.Errorf("%s was without quorum for %s", n.Name, ms(lost))
		}
	}
}

// TestWitnessesIsolatedInTurn: whichever witness is cut off, the cluster keeps
// its quorum, and the one that is cut off keeps no session.
func TestWitnessesIsolatedInTurn(t *testing.T) {
	t.Parallel()
	c, w := device(t, variant{Settings: Settings{Nodes: 2, QdeviceTimeout: short}})
	hold := 6 * time.Second
	if os.Getenv("QUORATE_ROUNDS") != "" {
		hold = time.Minute
	}
	since := time.Now()
	for _, x := range w.Nodes {
		c.lab.Isolate(t, x.Host)
		cut := time.Now()
		// Asked from its own host, an error is a refusal: there is nobody else to time out on.
		lab.WaitFor(t, bound, x.Name+" to refuse connections", func() bool { return x.Host.CheckReachable(t.Context(), x.Addr(lab.QnetdPort)) != nil })
		if out := x.Host.Run(t, "ss", "-Htn", "state", "established", "sport = :5403"); strings.TrimSpace(out) != "" {
			t.Errorf("%s, cut off, still holds sessions: %q", x.Name, out)
		}
		t.Logf("%s refused connections %s after it was cut off", x.Name, ms(time.Since(cut)))
		time.Sleep(time.Until(cut.Add(hold)))
		c.lab.Heal(t, x.Host)
		c.WaitHealthy(t)
		w.WaitLeader(t)
	}
	c.neverInquorate(t, since, c.Nodes...)
	c.neverTwoSides(t)
}

// TestRollingRestart: every witness is killed and started again, one after the
// other; the cluster keeps its quorum, in one piece and in a standing split.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	c, w := device(t, variant{Settings: Settings{Nodes: 2, QdeviceTimeout: short}})
	since := time.Now()
	for _, x := range w.Nodes {
		x.Kill()
		w.Start(t, x)
		x.Host.WaitPort(t, bound, x.Addr(lab.QnetdPort))
	}
	c.WaitHealthy(t)
	c.neverInquorate(t, since, c.Nodes...)
	c.neverTwoSides(t)
}

// TestWitnessOfALoneSurvivorDies: the other node has lost its power, and then the
// witness dies that the survivor is connected to. Its qdevice casts a NACK at
// once, so that the survivor is without quorum until it is connected again.
func TestWitnessOfALoneSurvivorDies(t *testing.T) {
	t.Parallel()
	c, w := device(t, variant{Settings: Settings{Nodes: 2, QdeviceTimeout: short}})
	n1, n2 := c.Nodes[0], c.Nodes[1]
	dead := time.Now()
	n1.Host.KillAll(t)
	t.Logf("power loss of %s: %s", n1.Name, c.waitSurvivor(t, dead, n2))
	x := n2.witness(t, w)
	must.NoError(t, lab.ErrorUnless(x != nil, "n2 is connected to no witness"))
	killed := time.Now()
	x.Kill()
	lost := n2.waitSeen(t, "to lose its vote", killed, inquorate)
	back := n2.waitSeen(t, "to be back", killed.Add(lost), quorate)
	t.Logf("%s, to which %s was connected, died: without quorum for %s", x.Name, n2.Name, ms(back))
}

// waitSurvivor waits until a node is quorate alone.
func (c *Cluster) waitSurvivor(t *testing.T, since time.Time, n *Node) string {
	t.Helper()
	return n.Name + " has quorum alone after " + ms(n.waitSeen(t, "to survive", since, alone))
}

// witness returns the one that a node's qdevice, or its proxy, is connected to, or nil.
func (n *Node) witness(t *testing.T, w *lab.WitnessCluster) *lab.Node {
	out := n.run(t, "ss -Htn state established 'dport = :5403' dst 10.77.0.0/24")
	for _, x := range w.Nodes {
		if strings.Contains(out, x.Addr(lab.QnetdPort)) {
			return x
		}
	}
	return nil
}

// TestProxyKeepsALoneSurvivor: with witness-agent qdevice-proxy on the node the
// survivor does not lose its quorum for an instant, whether its witness dies or
// falls silent.
func TestProxyKeepsALoneSurvivor(t *testing.T) {
	t.Parallel()
	c, w := device(t, variant{Settings: Settings{Nodes: 2, QdeviceTimeout: short, QdeviceAddresses: []string{"127.0.0.1"}}, proxy: true})
	n1, n2 := c.Nodes[0], c.Nodes[1]
	dead := time.Now()
	n1.Host.KillAll(t)
	t.Logf("power loss of %s: %s", n1.Name, c.waitSurvivor(t, dead, n2))
	alone := time.Now()
	for name, lose := range map[string]func(*lab.Node){
		"killed":      (*lab.Node).Kill,
		"black-holed": func(x *lab.Node) { c.lab.Isolate(t, x.Host) },
	} {
		x := n2.witness(t, w)
		must.NoError(t, lab.ErrorUnless(x != nil, "n2 is connected to no witness"))
		lost := time.Now()
		lose(x)
		lab.WaitFor(t, bound, n2.Name+" to be connected to another witness", func() bool { return slices.Contains(w.Others(x), n2.witness(t, w)) })
		t.Logf("%s was %s: another one after %s", x.Name, name, ms(time.Since(lost)))
		// Longer than the node's heartbeat: had it been forgotten, it would show.
		time.Sleep(time.Until(lost.Add(2 * short)))
		c.neverInquorate(t, alone, n2)
		c.lab.Heal(t, x.Host)
		if name != "black-holed" {
			w.Start(t, x)
		}
		x.Host.WaitPort(t, bound, x.Addr(lab.QnetdPort))
	}
	c.neverInquorate(t, alone, n2)
	c.neverTwoSides(t)
}
