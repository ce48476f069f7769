package pacemaker

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// waitTimeout limits the wait for anything that a test expects to happen.
const waitTimeout = lab.DefaultTimeout

// Cluster is a set of hosts that run corosync and corosync-qdevice.
type Cluster struct {
	Nodes    []*Node
	Settings Settings

	lab *lab.Lab
}

// Node is one host of a [Cluster].
type Node struct {
	Name string
	ID   int
	Host *lab.Host
	BMC  *lab.BMC // BMC is nil if the node has none.
	Site string   // Site is the node's site. Empty means site1.

	dir           string // dir holds the node's /etc/corosync and state, and survives a power loss.
	logDir        string // logDir is the node's /var/log, which is kept after the test.
	qdevice       *lab.Process
	fenceAgentDir string         // fenceAgentDir is a directory of fence agents that is overlaid on /usr/sbin, or "".
	probes        []*lab.Process // probes sample the node's quorum. There is one for each start of corosync.
}

// NewCluster creates the hosts n1, n2 and so on, and boots them. It starts no daemon.
func NewCluster(t testing.TB, l *lab.Lab, s Settings) *Cluster {
	t.Helper()
	s.Algorithm = cmp.Or(s.Algorithm, ffsplit)
	s.TLS = cmp.Or(s.TLS, "off")
	c := &Cluster{Settings: s, lab: l}
	for i := 1; i <= s.Nodes; i++ {
		name := fmt.Sprint("n", s.NodeOffset+i)
		c.Nodes = append(c.Nodes, &Node{
			Name: name, ID: i, Host: l.AddHost(t, name, 20+s.NodeOffset+i), fenceAgentDir: s.FenceAgentDir,
			dir: filepath.Join(l.DataDir(), name), logDir: filepath.Join(l.LogDir(), name),
		})
	}
	c.writeCorosyncConf(t, s)
	for i, n := range c.Nodes {
		lab.WriteFile(t, n.dir, "hosts", c.formatHostsFile(i))
		n.Boot(t)
	}
	return c
}

// writeCorosyncConf replaces corosync.conf on every node.
func (c *Cluster) writeCorosyncConf(t testing.TB, s Settings) {
	for _, n := range c.Nodes {
		lab.WriteFile(t, n.dir, "etc-corosync/corosync.conf", s.formatCorosyncConf(c.Nodes))
	}
}

// formatHostsFile returns /etc/hosts for the node with the given index. Each node lists a different
// address of the quorum device first, so that the nodes connect to different witnesses.
func (c *Cluster) formatHostsFile(node int) string {
	var b strings.Builder
	b.WriteString("127.0.0.1 localhost\n")
	for _, n := range c.Nodes {
		b.WriteString(n.Host.IP() + " " + n.Name + "\n")
	}
	for i := range c.Settings.QdeviceAddresses {
		b.WriteString(c.Settings.QdeviceAddresses[(node+i)%len(c.Settings.QdeviceAddresses)] + " " + deviceName + "\n")
	}
	return b.String()
}

// Boot powers on the node's machine. The node gets its own /run, /dev/shm, /etc/corosync and state
// directories, laid out as in the Debian packages. No daemon is started.
func (n *Node) Boot(t testing.TB) {
	t.Helper()
	agents := ""
	if n.fenceAgentDir != "" {
		agents = "mount -t overlay overlay -o lowerdir=" + n.fenceAgentDir + ":/usr/sbin /usr/sbin\n"
	}
	n.Host.Boot(t, fmt.Sprintf(`cd %s
mkdir -p etc-corosync/{qdevice/net,qnetd} var-lib-corosync var-lib-pacemaker/{cib,cores,pengine,blackbox} %[2]s/{corosync,pacemaker}
mount -t tmpfs -o mode=1777 tmpfs /dev/shm
chown -R hacluster:haclient var-lib-pacemaker %[2]s/pacemaker
chmod 750 var-lib-pacemaker
mkdir -p /var/lib/corosync # since 3.1.9 its unit makes it
mount --bind etc-corosync /etc/corosync
mount --bind var-lib-corosync /var/lib/corosync
mount --bind var-lib-pacemaker /var/lib/pacemaker
mount --bind %[2]s /var/log
mount --bind hosts /etc/hosts
%[3]scd /
mount -t tmpfs -o mode=755 tmpfs /run
mkdir -p /run/lock /run/corosync-qnetd /run/corosync-qdevice /run/crm /run/corosync
chown hacluster:haclient /run/crm
chmod 750 /run/crm
: >%[4]s`, n.dir, n.logDir, agents, healthFile))
}

// StartCorosync starts corosync and the probe that samples its quorum, and waits until corosync
// responds.
func (n *Node) StartCorosync(t testing.TB) {
	t.Helper()
	n.Host.MustStart(t, lab.Command{Name: "corosync", Argv: []string{"corosync", "-f"}})
	n.probes = append(n.probes, n.Host.MustStart(t, lab.Command{
		Name: fmt.Sprint("quorum-", len(n.probes)+1),
		Argv: []string{"/usr/bin/python3", "-u", "-c", quorumProbe, fmt.Sprint(sampleInterval.Milliseconds())},
	}))
	lab.WaitValue(t, waitTimeout, "corosync of "+n.Name, n.Quorum)
}

// StartQdevice starts corosync-qdevice.
func (n *Node) StartQdevice(t testing.TB) {
	n.qdevice = n.Host.MustStart(t, lab.Command{Name: "qdevice", Argv: []string{"corosync-qdevice", "-f", "-d"}})
}

//go:embed quorumprobe.py
var quorumProbe string

// QuorumStatus is the state of a node as corosync-quorumtool reports it.
type QuorumStatus struct {
	Quorate                 bool
	ExpectedVotes           int
	TotalVotes, NeededVotes int
	Members                 []int
	// QdeviceFlags are the node's own quorum device flags. "A,V,NMW" means alive, voting, and not
	// master-wins.
	QdeviceFlags string
}

// Quorum runs corosync-quorumtool on the node and returns the parsed result.
func (n *Node) Quorum(ctx context.Context) (QuorumStatus, error) {
	out, err := n.Host.TryRun(ctx, "corosync-quorumtool", "-s", "-i")
	// The tool also exits with an error if the node is merely not quorate.
	if err != nil && !strings.Contains(out, "Quorate:") {
		return QuorumStatus{}, err
	}
	return parseQuorum(out, n.ID)
}

// Start starts corosync, the quorum probe and corosync-qdevice on the given nodes, and waits until
// the cluster is healthy. corosync-qdevice starts only after all nodes know each other, because
// corosync 3.1.7 aborts when it sees the quorum device of a node that it does not know yet.
func (c *Cluster) Start(t testing.TB, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		n.StartCorosync(t)
	}
	c.waitAll(t, "one membership", func(q QuorumStatus) bool { return len(q.Members) == len(c.Nodes) })
	for _, n := range nodes {
		n.StartQdevice(t)
	}
	c.WaitHealthy(t)
}

// WaitHealthy waits until all nodes are in one membership and have all votes, including that of the
// quorum device.
func (c *Cluster) WaitHealthy(t testing.TB) {
	t.Helper()
	c.waitAll(t, "all votes", func(q QuorumStatus) bool {
		hasAllMembers := len(q.Members) == len(c.Nodes)
		hasAllVotes := q.TotalVotes == q.ExpectedVotes && q.QdeviceFlags == "A,V,NMW"
		return q.Quorate && hasAllMembers && hasAllVotes
	})
}

// waitAll waits until the quorum status of every node satisfies want. what describes the condition
// in the failure message.
func (c *Cluster) waitAll(t testing.TB, what string, want func(QuorumStatus) bool) {
	t.Helper()
	lab.Wait(t, waitTimeout, what, func(ctx context.Context) error {
		for _, n := range c.Nodes {
			if q, err := n.Quorum(ctx); err != nil || !want(q) {
				return errors.Join(fmt.Errorf("%s: %+v", n.Name, q), err)
			}
		}
		return nil
	})
}

// Partition cuts the network between the given nodes and the other nodes, and returns the time at
// which the cut began. All nodes can still reach the quorum device.
func (c *Cluster) Partition(t testing.TB, side ...*Node) time.Time {
	t.Helper()
	began := time.Now()
	host := func(n *Node) *lab.Host { return n.Host }
	c.lab.Partition(t, lab.Map(side, host), lab.Map(c.Others(side...), host))
	return began
}

// Heal restores the network of every node, and waits until the cluster is healthy.
func (c *Cluster) Heal(t testing.TB) {
	t.Helper()
	for _, n := range c.Nodes {
		c.lab.Heal(t, n.Host)
	}
	c.WaitHealthy(t)
}

// Others returns the nodes that are not in side.
func (c *Cluster) Others(side ...*Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return slices.Contains(side, n) })
}
