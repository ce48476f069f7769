//go:build integration

package qdevice

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness/agent/qdevice/client"
)

const waitTimeout = time.Minute

// startStockQnetd starts Debian's corosync-qnetd on the loopback interface. If dir is empty, the
// server runs without TLS. Otherwise it requires TLS, and uses the certificates in dir/ca.
func startStockQnetd(t *testing.T, dir string) (address string, server *lab.Process) {
	t.Helper()
	security := "req"
	if dir == "" {
		dir = t.TempDir()
		security = "off"
	} else {
		runScript(t, fmt.Sprintf(`cd %s && mkdir nssdb && echo -n >pw && cp pw nssdb/pwdfile.txt
certutil -N -d nssdb -f pw
certutil -A -d nssdb -f pw -t CT,c,c -n "QNet CA" -i ca/ca.crt
openssl pkcs12 -export -passout pass: -name "QNetd Cert" -in ca/server.crt -inkey ca/server.key -out server.p12
pk12util -d nssdb -k pw -W "" -i server.p12`, dir))
	}
	here, port := lab.LocalHost(t), strconv.Itoa(ports.Port(t))
	server = here.MustStart(t, lab.Command{Argv: []string{
		"corosync-qnetd", "-4", "-f", "-l", "127.0.0.1", "-p", port, "-s", security,
		"-S", fmt.Sprintf("lock_file=%[1]s/pid,local_socket_file=%[1]s/sock,nss_db_dir=%[1]s/nssdb", dir),
	}})
	here.WaitPort(t, waitTimeout, "127.0.0.1:"+port)
	return "127.0.0.1:" + port, server
}

// checkSplitDecision splits a two-node cluster that uses the given server. It checks that the side
// with the lowest node ID gets the vote, and that the vote then follows the heuristics.
func checkSplitDecision(t *testing.T, address string, config *tls.Config) {
	t.Helper()
	nodes := []*Device{New("labcluster", 1, []uint32{1, 2}, address), New("labcluster", 2, []uint32{1, 2}, address)}
	nodes[0].TLS, nodes[1].TLS = config, config
	startDevices(t, nodes...)
	lab.WaitFor(t, waitTimeout, "both nodes have the vote", votesAre(nodes, wire.ACK, wire.ACK))
	nodes[1].SetMembership(wire.RingID{NodeID: 2, Seq: 13}, 2)
	nodes[0].SetMembership(wire.RingID{NodeID: 1, Seq: 13}, 1)
	lab.WaitFor(t, waitTimeout, "node 1 alone has the vote", votesAre(nodes, wire.ACK, wire.NACK))
	nodes[0].SetHeuristics(wire.HeuristicsFail)
	nodes[1].SetHeuristics(wire.HeuristicsPass)
	lab.WaitFor(t, waitTimeout, "the vote follows the heuristics", votesAre(nodes, wire.NACK, wire.ACK))
}

// TestStockPlain checks that the real corosync-qnetd treats the devices of this package like real
// ones.
func TestStockPlain(t *testing.T) {
	address, _ := startStockQnetd(t, "")
	checkSplitDecision(t, address, nil)
}

// TestStockTLS checks that NSS, the TLS library of corosync-qnetd, accepts our server and cluster
// certificates, and that our client works with NSS.
func TestStockTLS(t *testing.T) {
	dir := t.TempDir()
	config := newClientTLSConfig(t, newCA(t, dir), dir, "labcluster")
	address, _ := startStockQnetd(t, dir)
	checkSplitDecision(t, address, config)

	// The server must reject the certificate of another cluster.
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	d := New("othercluster", 1, []uint32{1, 2}, address)
	d.TLS = config
	if _, err := d.runSession(ctx, 1); err == nil || d.SessionCount() != 0 {
		t.Errorf("with the certificate of another cluster: %v, %d sessions", err, d.SessionCount())
	}
}

// TestNodeTools creates certificates with the tools of corosync, and exports them with the commands
// in the guide. A proxy with the exported node certificate must get a TLS session with a witness
// that has the exported server certificate.
func TestNodeTools(t *testing.T) {
	exportCommands := func(heading string) string {
		return lab.DocCodeBlock(t, "guides/pacemaker.md", heading, "sh")
	}
	dir := t.TempDir()
	script := `mkdir -p etc/qnetd etc/qdevice/net
mount --bind etc /etc/corosync
corosync-qnetd-certutil -i
corosync-qdevice-net-certutil -i -c /etc/corosync/qnetd/nssdb/qnetd-cacert.crt
corosync-qdevice-net-certutil -r -n hacluster
corosync-qnetd-certutil -s -c /etc/corosync/qdevice/net/nssdb/qdevice-net-node.crq -n hacluster
corosync-qdevice-net-certutil -M -c /etc/corosync/qnetd/nssdb/cluster-hacluster.crt
` + exportCommands("## Keep the certificates of corosync-qnetd") + exportCommands("## Keep quorum when a witness fails")
	lab.WriteFile(t, dir, "export.sh", script)
	runScript(t, "cd "+dir+" && unshare -m --propagation private sh -e export.sh")

	in := func(name string) string { return filepath.Join(dir, name) }
	serverConfig := must.Get(pki.ServerConfigFromFiles(in("qnetd/server.crt"), in("qnetd/server.key")))(t)
	must.NoError(t, pki.RequireClientCerts(serverConfig, in("qnetd/ca.crt")))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must.ReadFile(t, in("ca.crt")))
	pair := must.Get(tls.LoadX509KeyPair(in("hacluster.crt"), in("hacluster.key")))(t)

	clientEnd, serverEnd := net.Pipe()
	defer serverEnd.Close()
	go func() {
		_, _ = io.Copy(io.Discard, tls.Client(clientEnd, client.TLSConfig(roots, pair, func(string) {})))
	}()
	must.NoError(t, serverEnd.SetDeadline(time.Now().Add(lab.DefaultTimeout)))
	server := tls.Server(serverEnd, serverConfig)
	must.NoError(t, server.Handshake())
	must.Equal(t, server.ConnectionState().PeerCertificates[0].Subject.CommonName, "hacluster")
}

func runScript(t *testing.T, script string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*waitTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "bash", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return string(out)
}
