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

// bound is for everything that must happen.
const bound = lab.DefaultTimeout

// Cluster is some hosts with corosync and corosync-qdevice.
type Cluster struct {
	Nodes    []*Node
	Settings Settings

	lab *lab.Lab
}

// Node is one of its hosts.
type Node struct {
	Name string
	ID   int
	Host *lab.Host
	BMC  *lab.BMC // may be nil
	Site string   // empty means site1

	dir     string // its /etc/corosync and state, kept through a power loss
	logs    string // its /var/log, which outlives the laboratory
	qdevice *lab.Process
	agents  string         // folder of fence agents laid over /usr/sbin, or ""
	probes  []*lab.Process // of its quorum, one for each start of corosync
}

// NewCluster makes the hosts n1, n2, … and boots them. Nothing is started yet.
func NewCluster(t testing.TB, l *lab.Lab, s Settings) *Cluster {
	t.Helper()
	s.Algorithm, s.TLS = cmp.Or(s.Algorithm, ffsplit), cmp.Or(s.TLS, "off")
	c := &Cluster{Settings: s, lab: l}
	for i := 1; i <= s.Nodes; i++ {
		name := fmt.Sprint("n", s.NodeOffset+i)
		c.Nodes = append(c.Nodes, &Node{
			Name: name, ID: i, Host: l.AddHost(t, name, 20+s.NodeOffset+i), agents: s.FenceAgentDir,
			dir: filepath.Join(l.DataDir(), name), logs: filepath.Join(l.LogDir(), name),
		})
	}
	c.write(t, s)
	for i, n := range c.Nodes {
		lab.WriteFile(t, n.dir, "hosts", c.hosts(i))
		n.Boot(t)
	}
	return c
}

// write replaces corosync.conf on every node.
func (c *Cluster) write(t testing.TB, s Settings) {
	for _, n := range c.Nodes {
		lab.WriteFile(t, n.dir, "etc-corosync/corosync.conf", s.corosync(c.Nodes))
	}
}

// hosts is /etc/hosts of a node. Every node begins with another address of the
// device, so that their connections end on different witnesses.
func (c *Cluster) hosts(node int) string {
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

// Boot switches the node's machine on: its own /run, /dev/shm, /etc/corosync and
// state, laid out as its Debian packages do. No daemon is started.
func (n *Node) Boot(t testing.TB) {
	t.Helper()
	agents := ""
	if n.agents != "" {
		agents = "mount -t overlay overlay -o lowerdir=" + n.agents + ":/usr/sbin /usr/sbin\n"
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
: >%[4]s`, n.dir, n.logs, agents, healthFile))
}

// StartCorosync starts corosync and the quorum probe, and waits until corosync
// answers.
func (n *Node) StartCorosync(t testing.TB) {
	t.Helper()
	n.Host.MustStart(t, lab.Command{Name: "corosync", Argv: []string{"corosync", "-f"}})
	n.probes = append(n.probes, n.Host.MustStart(t, lab.Command{
		Name: fmt.Sprint("quorum-", len(n.probes)+1),
		Argv: []string{"/usr/bin/python3", "-u", "-c", quorumProbe, fmt.Sprint(sampleEvery.Milliseconds())},
	}))
	lab.WaitValue(t, bound, "corosync of "+n.Name, n.Quorum)
}

// StartQdevice starts corosync-qdevice.
func (n *Node) StartQdevice(t testing.TB) {
	n.qdevice = n.Host.MustStart(t, lab.Command{Name: "qdevice", Argv: []string{"corosync-qdevice", "-f", "-d"}})
}

//go:embed quorumprobe.py
var quorumProbe string

// QuorumStatus is what corosync-quorumtool tells of a node.
type QuorumStatus struct {
	Quorate                 bool
	ExpectedVotes           int
	TotalVotes, NeededVotes int
	Members                 []int
	QdeviceFlags            string // A,V,NMW and its like, of the node itself
}

// Quorum asks a node how it is.
func (n *Node) Quorum(ctx context.Context) (QuorumStatus, error) {
	out, err := n.Host.TryRun(ctx, "corosync-quorumtool", "-s", "-i")
	if err != nil && !strings.Contains(out, "Quorate:") { // its exit code also says that the node is not quorate
		return QuorumStatus{}, err
	}
	return parseQuorum(out, n.ID)
}

// Start starts corosync, the quorum probe and corosync-qdevice on some nodes, and waits until the cluster is whole. Devices
// start when all nodes know each other: corosync 3.1.7 aborts at the device of a node of which it has not yet heard.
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

// WaitHealthy waits until all nodes are in one membership, with every vote.
func (c *Cluster) WaitHealthy(t testing.TB) {
	t.Helper()
	c.waitAll(t, "all votes", func(q QuorumStatus) bool {
		return q.Quorate && len(q.Members) == len(c.Nodes) && q.TotalVotes == q.ExpectedVotes && q.QdeviceFlags == "A,V,NMW"
	})
}

// waitAll waits until every node is as wanted.
func (c *Cluster) waitAll(t testing.TB, what string, want func(QuorumStatus) bool) {
	t.Helper()
	lab.Wait(t, bound, what, func(ctx context.Context) error {
		for _, n := range c.Nodes {
			if q, err := n.Quorum(ctx); err != nil || !want(q) {
				return errors.Join(fmt.Errorf("%s: %+v", n.Name, q), err)
			}
		}
		return nil
	})
}

// Partition splits the cluster's own network into two sides, and returns when it began; the quorum device stays in reach of all.
func (c *Cluster) Partition(t testing.TB, side ...*Node) time.Time {
	t.Helper()
	began, host := time.Now(), func(n *Node) *lab.Host { return n.Host }
	c.lab.Partition(t, lab.Map(side, host), lab.Map(c.Others(side...), host))
	return began
}

// Heal undoes every cut of every node, and waits until the cluster is whole.
func (c *Cluster) Heal(t testing.TB) {
	t.Helper()
	for _, n := range c.Nodes {
		c.lab.Heal(t, n.Host)
	}
	c.WaitHealthy(t)
}

// Others are the nodes that are not on this side.
func (c *Cluster) Others(side ...*Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return slices.Contains(side, n) })
}
