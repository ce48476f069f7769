//go:build integration

package qdevice

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness/cluster/corosync/authority"
)

const bound = time.Minute

// stock starts Debian's corosync-qnetd on loopback: without TLS, or with the certificates of the folder ca in a folder.
func stock(t *testing.T, dir string) (address string, server *lab.Process) {
	t.Helper()
	security := "req"
	if dir == "" {
		dir, security = t.TempDir(), "off"
	} else {
		run(t, fmt.Sprintf(`cd %s && mkdir nssdb && echo -n >pw && cp pw nssdb/pwdfile.txt
certutil -N -d nssdb -f pw
certutil -A -d nssdb -f pw -t CT,c,c -n "QNet CA" -i ca/ca.crt
openssl pkcs12 -export -passout pass: -name "QNetd Cert" -in ca/server.crt -inkey ca/server.key -out server.p12
pk12util -d nssdb -k pw -W "" -i server.p12`, dir))
	}
	here, port := lab.Local(t), strconv.Itoa(ports.Port(t))
	server = here.Spawn(t, lab.Command{Argv: []string{
		"corosync-qnetd", "-4", "-f", "-l", "127.0.0.1", "-p", port, "-s", security,
		"-S", fmt.Sprintf("lock_file=%[1]s/pid,local_socket_file=%[1]s/sock,nss_db_dir=%[1]s/nssdb", dir),
	}})
	here.WaitPort(t, bound, "127.0.0.1:"+port)
	return "127.0.0.1:" + port, server
}

// split runs a two-node cluster against a server: both see each other, then
// not, and the side with the lowest node gets the vote.
func split(t *testing.T, address string, config *tls.Config) {
	t.Helper()
	nodes := []*Device{New("labcluster", 1, []uint32{1, 2}, address), New("labcluster", 2, []uint32{1, 2}, address)}
	nodes[0].TLS, nodes[1].TLS = config, config
	running(t, nodes...)
	lab.WaitFor(t, bound, "both nodes have the vote", casting(nodes, wire.ACK, wire.ACK))
	nodes[1].Member(wire.RingID{NodeID: 2, Seq: 13}, 2)
	nodes[0].Member(wire.RingID{NodeID: 1, Seq: 13}, 1)
	lab.WaitFor(t, bound, "node 1 alone has the vote", casting(nodes, wire.ACK, wire.NACK))
	nodes[0].Heuristics(wire.HeuristicsFail)
	nodes[1].Heuristics(wire.HeuristicsPass)
	lab.WaitFor(t, bound, "the vote follows the heuristics", casting(nodes, wire.NACK, wire.ACK))
}

// TestStockPlain shows that the devices of this package are taken for real ones
// by the real server.
func TestStockPlain(t *testing.T) {
	address, _ := stock(t, "")
	split(t, address, nil)
}

// TestStockTLS shows that NSS accepts our certificates, the server's and a
// cluster's, and that our client accepts NSS.
func TestStockTLS(t *testing.T) {
	dir := t.TempDir()
	config := identity(t, newAuthority(t, dir), dir, "labcluster")
	address, _ := stock(t, dir)
	split(t, address, config)

	// Another cluster's certificate is no good for this one.
	ctx, cancel := context.WithTimeout(context.Background(), bound)
	defer cancel()
	d := New("othercluster", 1, []uint32{1, 2}, address)
	d.TLS = config
	if _, err := d.once(ctx, 1); err == nil || d.Sessions() != 0 {
		t.Errorf("with the certificate of another cluster: %v, %d sessions", err, d.Sessions())
	}
}

// TestNodeTools takes a cluster's certificate through the tool that nodes have,
// as docs/pacemaker.md tells a user to: import our authority, make a request,
// sign it here, import it, carry it to another node.
func TestNodeTools(t *testing.T) {
	dir := t.TempDir()
	run(t, fmt.Sprintf("cd %s && ln -s %s . && mkdir -p {n1,n2}/qdevice/net", dir, lab.Build(t, "cmd/witnessctl")))
	on := func(node, script string) string {
		return run(t, fmt.Sprintf("cd %s && unshare -m --propagation private sh -ec 'mount --bind %s/%s /etc/corosync; %s'", dir, dir, node, script))
	}
	const tool, db = "corosync-qdevice-net-certutil", "/etc/corosync/qdevice/net/nssdb"
	run(t, fmt.Sprintf("cd %s && ./witnessctl qdevice ca > qnetd-cacert.crt", dir))
	on("n1", tool+" -i -c qnetd-cacert.crt; "+tool+" -r -n labcluster; cp "+db+"/qdevice-net-node.crq .")
	out := run(t, fmt.Sprintf("cd %s && ./witnessctl qdevice sign qdevice-net-node.crq --cluster labcluster", dir))
	if !strings.HasPrefix(out, "cluster-labcluster.crt: cluster labcluster, until ") {
		t.Errorf("sign prints %q", out)
	}
	on("n1", tool+" -M -c cluster-labcluster.crt; cp "+db+"/qdevice-net-node.p12 .")
	on("n2", tool+" -i -c qnetd-cacert.crt; "+tool+" -m -c qdevice-net-node.p12")
	for _, node := range []string{"n1", "n2"} {
		valid := on(node, `certutil -V -u C -n "Cluster Cert" -d `+db+" && certutil -K -f "+db+"/pwdfile.txt -d "+db)
		if !strings.Contains(valid, "certificate is valid") || !strings.Contains(valid, "Cluster Cert") {
			t.Errorf("%s: %s", node, valid)
		}
	}
	// The key that the nodes have is the one that a proxy would use.
	run(t, fmt.Sprintf("cd %s && openssl pkcs12 -in qdevice-net-node.p12 -passin pass: -clcerts -nodes -out both.pem", dir))
	if _, err := tls.LoadX509KeyPair(filepath.Join(dir, "both.pem"), filepath.Join(dir, "both.pem")); err != nil {
		t.Error(err)
	}
}

func run(t *testing.T, script string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*bound)
	defer cancel()
	out, err := exec.CommandContext(ctx, "bash", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return string(out)
}

// TestStockAuthority goes on with the authority of a corosync-qnetd, as
// docs/pacemaker.md tells a user to: its key and certificate as PEM.
func TestStockAuthority(t *testing.T) {
	dir := t.TempDir()
	must.NoError(t, os.MkdirAll(filepath.Join(dir, "etc/qnetd"), 0o755))
	run(t, fmt.Sprintf(`cd %s && mkdir quorate-ca && unshare -m --propagation private sh -ec 'mount --bind %s/etc /etc/corosync
corosync-qnetd-certutil -i
cd /etc/corosync/qnetd/nssdb
pk12util -o ca.p12 -d . -k pwdfile.txt -W "" -n "QNet CA"'
openssl pkcs12 -in etc/qnetd/nssdb/ca.p12 -passin pass: -nodes -nocerts -out quorate-ca/ca.key
openssl pkcs12 -in etc/qnetd/nssdb/ca.p12 -passin pass: -nokeys -out quorate-ca/ca.crt
chmod 600 quorate-ca/ca.key`, dir, dir))
	ca := must.Get(authority.Open(filepath.Join(dir, "quorate-ca")))(t)
	if _, err := ca.Server(time.Now()); err != nil {
		t.Fatal(err)
	}
	// The nodes have the stock authority in their databases: NSS must take what
	// it signs now for a server's.
	out := run(t, fmt.Sprintf(`cd %s/etc/qnetd/nssdb && certutil -A -d . -f pwdfile.txt -n ours -t ,, -i ../../../quorate-ca/server.crt
certutil -V -u V -n ours -d . -f pwdfile.txt`, dir))
	if !strings.Contains(out, "certificate is valid") {
		t.Error(out)
	}
}
