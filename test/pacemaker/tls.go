package pacemaker

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/witness/cluster/corosync/authority"
)

// NewAuthority makes the authority of the quorum device, and certificates for the witnesses, with witnessctl. It returns
// their folder, and the line with which a witness serves the device by them.
func NewAuthority(t testing.TB) (dir, config string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "authority")
	lab.Local(t).Run(t, lab.Build(t, "cmd/witnessctl"), "qdevice", "ca", "--dir", dir)
	return dir, fmt.Sprintf(`qnetd: {listen: "$IP:5403", tls: required, cert: %[1]s/%[2]s, key: %[1]s/%[3]s, client_ca: %[1]s/%[4]s}`,
		dir, authority.ServerCertFile, authority.ServerKeyFile, authority.CertFile)
}

// Certify gives the nodes a certificate of the cluster by Debian's own tools;
// only the signature comes from us.
func (c *Cluster) Certify(t testing.TB, folder string) {
	t.Helper()
	const tool = "corosync-qdevice-net-certutil"
	const shared = "qdevice/net/nssdb/qdevice-net-node.p12"
	for _, n := range c.Nodes {
		n.run(t, fmt.Sprintf("cd /etc/corosync && cp %s/%s qnetd-cacert.crt && %s -i -c /etc/corosync/qnetd-cacert.crt", folder, authority.CertFile, tool))
	}
	first := c.Nodes[0]
	first.run(t, fmt.Sprintf(`set -e
cd /etc/corosync
%[1]s -r -n %[2]s
%[3]s qdevice sign qdevice/net/nssdb/qdevice-net-node.crq --dir %[4]s --cluster %[2]s --out cluster.crt
%[1]s -M -c cluster.crt`, tool, clusterName, lab.Build(t, "cmd/witnessctl"), folder))
	for _, n := range c.Nodes[1:] {
		n.run(t, fmt.Sprintf("cp %s/etc-corosync/%s /etc/corosync/%[2]s && %s -m -c /etc/corosync/%[2]s", first.dir, shared, tool))
	}
}
