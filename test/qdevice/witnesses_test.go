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

// witnessEnv is three witnessd processes on the loopback interface, whose qnetd port requires TLS
// with client certificates. They serve two-node corosync clusters named c1, c2 and so on.
type witnessEnv struct {
	*lab.WitnessCluster
	t   *testing.T
	dir string
	ca  *qnetdca.CA
}

func newWitnessEnv(t *testing.T, clusters int) *witnessEnv {
	t.Helper()
	env := &witnessEnv{t: t, dir: t.TempDir()}
	env.ca = newCA(t, env.dir)
	serve := fmt.Sprintf(
		`qnetd: {listen: "$IP:5403", cert: %[1]s/ca/server.crt, key: %[1]s/ca/server.key, client_ca: %[1]s/ca/ca.crt}`,
		env.dir,
	)
	env.WitnessCluster = lab.OpenLoopback(t).StartWitnesses(t, lab.WitnessOptions{Config: serve})
	env.configureClusters(clusters)
	return env
}

// newCA creates a certificate authority and a server certificate in dir/ca.
func newCA(t *testing.T, dir string) *qnetdca.CA {
	t.Helper()
	return qnetdca.New(t, filepath.Join(dir, "ca"))
}

// configureClusters configures the given number of two-node corosync clusters, and their hosts.
func (env *witnessEnv) configureClusters(clusters int) {
	env.t.Helper()
	var b strings.Builder
	b.WriteString("sites: [{name: s}]\nhosts:\n")
	for c := 1; c <= clusters; c++ {
		for n := 1; n <= 2; n++ {
			fmt.Fprintf(&b, "- {name: h%d-%d, site: s, addresses: [10.%d.%d.%d]}\n", c, n, 1+c>>8, c&255, n)
		}
	}
	b.WriteString("clusters:\n")
	for c := 1; c <= clusters; c++ {
		fmt.Fprintf(&b, "- {name: c%d, kind: corosync, members: [{name: n1, host: h%d-1, node_id: 1}, {name: n2, "+
			"host: h%d-2, node_id: 2}]}\n", c, c, c)
	}
	env.Apply(env.t, b.String())
}

// newClientTLSConfig issues a certificate for the nodes of a cluster, writes it and its key to dir,
// and returns a TLS configuration that uses them.
func newClientTLSConfig(t *testing.T, ca *qnetdca.CA, dir, cluster string) *tls.Config {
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

// witnessConnectedTo returns the witness to which the proxy process has an established qnetd
// connection, or nil if there is none.
func (env *witnessEnv) witnessConnectedTo(proxy *lab.Process) *lab.Node {
	for _, n := range env.Nodes {
		if strings.Contains(env.Client.Run(env.t, "ss", "-Htnp", "state", "established", "dst", n.Addr(lab.QnetdPort)),
			fmt.Sprintf("pid=%d,", proxy.PID)) {
			return n
		}
	}
	return nil
}

// startDevices runs the devices until the test ends.
func startDevices(t *testing.T, devices ...*Device) {
	for _, d := range devices {
		must.Run(t, d.Run)
	}
}

// votesAre returns a function that reports whether each device casts the vote at the same index.
func votesAre(devices []*Device, votes ...wire.Vote) func() bool {
	return func() bool {
		return slices.EqualFunc(devices, votes, func(d *Device, v wire.Vote) bool { return d.CurrentVote().Vote == v })
	}
}

// waitServing waits until every witness listens on its qnetd port. A witness listens only while it
// has contact with the Raft leader.
func (env *witnessEnv) waitServing() {
	env.t.Helper()
	for _, n := range env.Nodes {
		env.Client.WaitPort(env.t, waitTimeout, n.Addr(lab.QnetdPort))
	}
}
