package pacemaker

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// ApplyConfig configures the cluster on the witnesses, together with the nodes' hosts and any BMCs.
// policy holds additional YAML lines for the cluster.
func (c *Cluster) ApplyConfig(t testing.TB, w *lab.WitnessCluster, policy string) {
	t.Helper()
	var hosts, devices, members string
	for _, n := range c.Nodes {
		fence := ""
		if n.BMC != nil {
			fence = fmt.Sprintf(", fence: [{level: 1, device: bmc-%s}]", n.Name)
			devices += n.BMC.DeviceYAML("bmc-"+n.Name) + "\n"
		}
		hosts += fmt.Sprintf("- {name: %s, site: %s, addresses: [%s]%s}\n",
			n.Name, cmp.Or(n.Site, "site1"), n.Host.IP(), fence)
		members += fmt.Sprintf("  - {name: %s, host: %[1]s, node_id: %d}\n", n.Name, n.ID)
	}
	if devices != "" {
		devices = "devices:\n" + devices
	}
	w.Apply(t, fmt.Sprintf("sites: [{name: site1}, {name: site2}, {name: site3}]\nhosts:\n%s%sclusters:\n- name: %s\n"+
		"  kind: corosync\n  members:\n%s%s\n",
		hosts, devices, clusterName, members, policy))
}

// StartQnetd creates the host q1, starts a stock corosync-qnetd without TLS on it, and returns the
// host.
func StartQnetd(t testing.TB, l *lab.Lab) *lab.Host {
	t.Helper()
	q := l.AddHost(t, "q1", 41)
	q.Boot(t, `mkdir -p q1/qnetd
mount --bind q1 /etc/corosync
mount -t tmpfs -o mode=755 tmpfs /run
mkdir -p /run/lock /run/corosync-qnetd`)
	q.MustStart(t, lab.Command{Name: "qnetd", Argv: []string{"corosync-qnetd", "-f", "-d", "-s", "off"}})
	q.WaitPort(t, waitTimeout, q.IP()+":5403")
	return q
}
