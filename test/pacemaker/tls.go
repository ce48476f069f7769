package pacemaker

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/qnetdca"
)

// NewCA creates an external CA for the quorum device. It also returns the configuration line with
// which a witness uses the certificates of that CA.
func NewCA(t testing.TB) (ca *qnetdca.CA, config string) {
	t.Helper()
	dir := t.TempDir()
	return qnetdca.New(t, dir), fmt.Sprintf(
		`qnetd: {listen: "$IP:5403", tls: required, cert: %[1]s/%[2]s, key: %[1]s/%[3]s, client_ca: %[1]s/%[4]s}`,
		dir, qnetdca.ServerCertFile, qnetdca.ServerKeyFile, qnetdca.CertFile,
	)
}

// InstallCerts installs the CA certificate and a shared client certificate on all nodes. It uses
// Debian's corosync-qdevice-net-certutil for every step except the signing, which ca does.
func (c *Cluster) InstallCerts(t testing.TB, ca *qnetdca.CA) {
	t.Helper()
	const tool = "corosync-qdevice-net-certutil"
	const shared = "qdevice/net/nssdb/qdevice-net-node.p12"
	for _, n := range c.Nodes {
		n.runShell(t, fmt.Sprintf(
			"cd /etc/corosync && cp %s/%s qnetd-cacert.crt && %s -i -c /etc/corosync/qnetd-cacert.crt",
			ca.Dir, qnetdca.CertFile, tool,
		))
	}
	first := c.Nodes[0]
	first.runShell(t, tool+" -r -n "+clusterName)
	etc := filepath.Join(first.dir, "etc-corosync")
	request := must.Get(pki.ParseCSR(must.ReadFile(t, filepath.Join(etc, "qdevice/net/nssdb/qdevice-net-node.crq"))))(t)
	must.WriteFile(t, filepath.Join(etc, "cluster.crt"), ca.Sign(t, clusterName, request.PublicKey))
	first.runShell(t, tool+" -M -c /etc/corosync/cluster.crt")
	for _, n := range c.Nodes[1:] {
		n.runShell(t, fmt.Sprintf("cp %s/etc-corosync/%s /etc/corosync/%[2]s && %s -m -c /etc/corosync/%[2]s",
			first.dir, shared, tool))
	}
}
