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

// short makes every time of the quorum device shorter than corosync's default
// of 10 s, for cases that wait for it; heartbeats come every 3.2 s then.
const short = 4 * time.Second

// variant is how a case's cluster and its declaration differ from the usual ones.
type variant struct {
	Settings
	policy string // more lines of the cluster's declaration
	fences bool   // every node has a BMC, and fence_witness
	idle   bool   // nothing is started on the nodes
	proxy  bool   // qdevice connects to a witness-agent on its node
}

// device is a cluster over three witnesses, all votes present.
func device(t *testing.T, v variant) (*Cluster, *lab.WitnessCluster) {
	t.Helper()
	l := lab.Open(t)
	var authority *qnetdca.CA
	serve := lab.QnetdConfig
	if v.TLS == "required" {
		authority, serve = NewCA(t)
	}
	w := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig + serve})
	if v.fences {
		v.FenceAgentDir = filepath.Join(l.DataDir(), "agents")
		w.Client.Run(t, "install", "-D", "-t", v.FenceAgentDir, lab.Build(t, "cmd/fence_witness"))
	}
	if !v.proxy {
		v.QdeviceAddresses = lab.Map(w.Hosts(), (*lab.Host).IP)
	}
	c := NewCluster(t, l, v.Settings)
	if authority != nil {
		c.InstallCerts(t, authority)
	}
	for _, n := range c.Nodes {
		if v.fences {
			n.BMC = l.AddBMC(t, n.ID, n.Host)
		}
		if v.proxy {
			n.Host.MustStart(t, lab.Command{Argv: []string{
				lab.Build(t, "cmd/witness-agent"), "qdevice-proxy", "--witness", strings.Join(w.Addrs(lab.QnetdPort), ","), "--plaintext", "--cluster", clusterName,
			}})
		}
	}
	c.ApplyConfig(t, w, v.policy)
	if !v.idle {
		c.Start(t, c.Nodes...)
	}
	return c, w
}

// neverTwoSides fails the test if two sides were ever quorate.
func (c *Cluster) neverTwoSides(t *testing.T) {
	t.Helper()
	for _, o := range c.Overlaps(t) {
		if o.Disjoint {
			t.Errorf("two quorate sides: %s", o)
		}
	}
}

// neverBesideTheLost is stricter, for a node that was out of reach of all others
// and of the witnesses since then: only time takes its vote away, and it counts as
// a side of its own even while it still sees the old membership.
func (c *Cluster) neverBesideTheLost(t *testing.T, since time.Time) {
	t.Helper()
	for _, o := range c.Overlaps(t) {
		if o.From.After(since) {
			t.Errorf("two quorate sides: %s", o)
		}
	}
}

// TestRingCut: one side wins; when it then loses the witnesses, the vote moves,
// and at no instant are there two quorate sides.
func TestRingCut(t *testing.T) {
	t.Parallel()
	for name, v := range map[string]variant{
		"ffsplit":     {Settings: Settings{Nodes: 2, QdeviceTimeout: short}},
		"ffsplit-tls": {Settings: Settings{Nodes: 2, QdeviceTimeout: short, TLS: "required"}},
		"lms":         {Settings: Settings{Nodes: 2, QdeviceTimeout: short, Algorithm: lms}, policy: "  wait_for_all: \"no\""},
	} {
		t.Run(name, func(t *testing.T) { ringCut(t, v) })
	}
}

func ringCut(t *testing.T, v variant) {
	t.Parallel()
	c, w := device(t, v)
	n1 := c.Nodes[0]
	if v.TLS == "required" {
		if s, err := n1.deviceStatus(t.Context()); err != nil || !strings.HasPrefix(s["TLS active"], "Yes") {
			t.Errorf("TLS is not in use: %v, %v", s, err)
		}
	}
	_, winner, loser := c.cutRing(t)
	winner.WaitEcho(t)
	cut := time.Now()
	c.lab.Partition(t, []*lab.Host{winner.Host}, w.Hosts())
	t.Logf("the winner lost the witnesses: %s", c.waitSplit(t, cut, []*Node{loser}))
	c.Heal(t)
	c.neverTwoSides(t)
}

// TestWinnerIsIsolatedAtOnce: the node that would win loses the others and the
// witnesses at one moment. Stock software has two quorate sides here, too.
func TestWinnerIsIsolatedAtOnce(t *testing.T) {
	t.Parallel()
	c, _ := device(t, variant{Settings: Settings{Nodes: 2, QdeviceTimeout: short}})
	n1, n2 := c.Nodes[0], c.Nodes[1]
	n1.WaitEcho(t)
	cut := time.Now()
	c.lab.Isolate(t, n1.Host)
	t.Logf("isolated: %s", c.waitSplit(t, cut, []*Node{n2}))
	c.neverBesideTheLost(t, cut)
	c.Heal(t)
	c.neverTwoSides(t)
}

// proveDevices powers every node off and on once, as an operator does in a quiet hour: nobody is taken for off who may still
// count the vote, on the word of a device that was never seen to follow its host.
func (c *Cluster) proveDevices(t *testing.T, w *lab.WitnessCluster) {
	t.Helper()
	for _, n := range c.Nodes {
		// In the place of pcsd: a witness has to hear the host, which then falls silent.
		n.Host.MustStart(t, lab.Command{Name: "pcsd", Argv: []string{"/usr/bin/python3", "-m", "http.server", "2224"}})
		w.Nodes[0].Host.WaitPort(t, bound, n.Host.IP()+":2224")
		w.Ctl(t, "fence", "off", n.Name, "--yes", "--override", "fence.primary", "--by", "alice", "--reason", "prove its BMC")
		w.Ctl(t, "fence", "on", n.Name, "--by", "alice", "--reason", "prove its BMC")
		n.Boot(t)
		c.Start(t, n)
	}
}

// TestStickyVote: with lms and wait_for_all a node keeps its vote when it loses
// the witnesses, and nobody can see wait_for_all from outside. Unless the cluster
// is declared free of it the vote is handed over only when that node is proven off.
func TestStickyVote(t *testing.T) {
	t.Parallel()
	c, w := device(t, variant{
		Settings: Settings{Nodes: 2, QdeviceTimeout: short, Algorithm: lms},
		policy:   "  fencing: on-request", fences: true,
	})
	c.proveDevices(t, w)
	_, n1, n2 := c.cutRing(t)
	c.lab.Partition(t, []*lab.Host{n1.Host}, w.Hosts())
	w.WaitCtlOutput(t, bound, "so it must be confirmed off first", "cluster", "explain", clusterName)
	if q, err := n2.Quorum(t.Context()); err != nil || q.Quorate {
		t.Errorf("%s was given the vote that %s may still count: %+v, %v", n2.Name, n1.Name, q, err)
	}
	fence := time.Now()
	w.Ctl(t, "fence", "off", n1.Name, "--by", "alice", "--reason", "it keeps the vote", "--yes")
	won := n2.waitSeen(t, "to win", fence, alone)
	off := must.Get(n1.BMC.OffSince(fence))(t)
	if fence.Add(won).Before(off.At) {
		t.Errorf("%s was quorate at %s, before %s was off at %s", n2.Name, fence.Add(won), n1.Name, off.At)
	}
	t.Logf("off after %s, the vote moved after %s", ms(off.At.Sub(fence)), ms(won))
	c.neverBesideTheLost(t, fence)
}
