//go:build integration

package qdevice

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/qnetdca"
	"github.com/quorate/quorate/witness/agent/qdevice/client"
)

// trio is three witnessd processes on loopback, with clusters named c1, c2, …
// of two nodes each, and TLS with client certificates.
type trio struct {
	*lab.WitnessCluster
	t   *testing.T
	dir string
	ca  *qnetdca.CA
}

func newTrio(t *testing.T, clusters int) *trio {
	t.Helper()
	tr := &trio{t: t, dir: t.TempDir()}
	tr.ca = newAuthority(t, tr.dir)
	serve := fmt.Sprintf(`qnetd: {listen: "$IP:5403", cert: %[1]s/ca/server.crt, key: %[1]s/ca/server.key, client_ca: %[1]s/ca/ca.crt}`, tr.dir)
	tr.WitnessCluster = lab.OpenLoopback(t).StartWitnesses(t, lab.WitnessOptions{Config: serve})
	tr.declare(clusters)
	return tr
}

// newAuthority makes one in the folder ca, with a certificate for servers.
func newAuthority(t *testing.T, dir string) *qnetdca.CA {
	t.Helper()
	return qnetdca.New(t, filepath.Join(dir, "ca"))
}

func (tr *trio) declare(clusters int) {
	tr.t.Helper()
	var b strings.Builder
	b.WriteString("sites: [{name: s}]\nhosts:\n")
	for c := 1; c <= clusters; c++ {
		for n := 1; n <= 2; n++ {
			fmt.Fprintf(&b, "- {name: h%d-%d, site: s, addresses: [10.%d.%d.%d]}\n", c, n, 1+c>>8, c&255, n)
		}
	}
	b.WriteString("clusters:\n")
	for c := 1; c <= clusters; c++ {
		fmt.Fprintf(&b, "- {name: c%d, kind: corosync, members: [{name: n1, host: h%d-1, node_id: 1}, {name: n2, host: h%d-2, node_id: 2}]}\n", c, c, c)
	}
	tr.Apply(tr.t, b.String())
}

// identity makes the TLS of a cluster's nodes, and the files for it in a folder.
func identity(t *testing.T, ca *qnetdca.CA, dir, cluster string) *tls.Config {
	t.Helper()
	cert, key := ca.KeyPair(t, cluster)
	certFile, keyFile := filepath.Join(dir, cluster+".crt"), filepath.Join(dir, cluster+".key")
	must.NoError(t, os.WriteFile(certFile, cert, 0o600))
	must.NoError(t, os.WriteFile(keyFile, key, 0o600))
	pair := must.Get(tls.LoadX509KeyPair(certFile, keyFile))(t)
	pool := x509.NewCertPool()
	pool.AddCert(ca.Cert)
	return client.TLSConfig(pool, pair, func(s string) { t.Error(s) })
}

// holder is the witness that has the established connection from an address of
// the proxy, found by the connections of its process.
func (tr *trio) holder(proxy *lab.Process) *lab.Node {
	for _, n := range tr.Nodes {
		if strings.Contains(tr.Client.Run(tr.t, "ss", "-Htnp", "state", "established", "dst", n.Addr(lab.QnetdPort)), fmt.Sprintf("pid=%d,", proxy.PID)) {
			return n
		}
	}
	return nil
}

// running starts devices, and ends them with the test.
func running(t *testing.T, devices ...*Device) {
	for _, d := range devices {
		must.Run(t, d.Run)
	}
}

// casting is the condition that devices cast these votes.
func casting(devices []*Device, votes ...wire.Vote) func() bool {
	return func() bool {
		return slices.EqualFunc(devices, votes, func(d *Device, v wire.Vote) bool { return d.CurrentVote().Vote == v })
	}
}

// waitServing waits until every witness listens for devices, which each does only in contact with the leader.
func (tr *trio) waitServing() {
	tr.t.Helper()
	for _, n := range tr.Nodes {
		tr.Client.WaitPort(tr.t, bound, n.Addr(lab.QnetdPort))
	}
}
