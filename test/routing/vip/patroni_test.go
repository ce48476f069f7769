//go:build integration

package vip

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/test/routing/routerlab"
)

const leaderKey = "/service/demo/leader"

// applyPatroniCluster configures the cluster demo with the members pg1 and pg2. It has no fencing,
// so a failover starts as soon as the lease expires.
func applyPatroniCluster(t *testing.T, w *lab.WitnessCluster, a, b *lab.Host) {
	w.Apply(t, fmt.Sprintf(`hosts: [{name: db1, addresses: [%s]}, {name: db2, addresses: [%s]}]
clusters: [{name: demo, kind: patroni, fencing: none, members: [{name: pg1, host: db1}, {name: pg2, host: db2}]}]
`, a.IP(), b.IP()))
}

// writeToPostgres returns a function that writes through the IPv4 address, and returns the server's
// host name.
func writeToPostgres(t *testing.T, from *lab.Host) routerlab.WriteFunc {
	config := must.Get(pgx.ParseConfig("host=" + ipv4 + " user=postgres sslmode=disable"))(t)
	config.DialFunc = from.DialContext
	return func(ctx context.Context) (host string, err error) {
		conn, err := pgx.ConnectConfig(ctx, config)
		if err != nil {
			return "", err
		}
		defer conn.Close(ctx)
		// Only a primary can assign a transaction ID.
		const query = `select substring(current_setting('data_directory') from '(db\d)/data$') where txid_current() > 0`
		err = conn.QueryRow(ctx, query).Scan(&host)
		return host, err
	}
}

func TestAddressesFollowPatroni(t *testing.T) {
	startLongTest(t)
	const ttl = 20 * time.Second
	l := lab.Open(t)
	w := patroni.NewWitnesses(t, l, nil).WitnessCluster
	cluster := patroni.NewCluster(t, l, w.Client, patroni.Settings{
		Endpoints: w.Addrs(lab.EtcdPort), Failsafe: true, Size: 2, LoopWait: 2, TTL: int(ttl.Seconds()), SmallWAL: true,
	})
	first, second := cluster.Members[0], cluster.Members[1]
	applyPatroniCluster(t, w, first.Host, second.Host)
	var agents []*agent
	for _, m := range cluster.Members {
		routerlab.Attach(t, m.Host)
		listenEverywhere := strings.NewReplacer("listen: "+m.Host.IP()+":5432", "listen: 0.0.0.0:5432")
		must.WriteFile(t, m.ConfigFile(), listenEverywhere.Replace(lab.ReadFile(t, m.ConfigFile())))
		section := readExampleSection(t, "agent-patroni.yaml", "demo", m.Name, m.Host)
		agents = append(agents, startAgent(t, w, m.Host, section))
	}
	m := startMonitor(t, first.Host, second.Host)
	cluster.Bootstrap(t)
	client := routerlab.StartClient(t, ipv4, 200*time.Millisecond, writeToPostgres(t, w.Client))
	client.WaitWrite(t, time.Now(), first.Host.Name())
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		_, text, err := cluster.Get(ctx, first, "/failsafe", nil)
		return text, err
	}, second.Name)

	m.expectToSurviveRestart(t, agents[0])
	m.expectToSurviveWitnessFaults(t, w, first.Host, ttl/2+2*time.Second)
	client.WaitWrite(t, time.Now(), first.Host.Name())

	// One witness is cut off during the switchover, and keeps naming the old primary.
	cluster.WaitHealthy(t)
	stale := w.Others(w.WaitLeader(t))[0]
	l.Partition(t, []*lab.Host{stale.Host}, lab.Map(w.Others(stale), func(n *lab.Node) *lab.Host { return n.Host }))
	lab.Sleep(t, 5*time.Second) // Patroni moves to another witness.
	cluster.Patronictl(t, "switchover", "--candidate", second.Name, "--force")
	client.WaitWrite(t, time.Now(), second.Host.Name())
	l.Heal(t, stale.Host)

	// The primary's host is cut off from everything, and the replica takes over when the lease
	// expires.
	cluster.WaitHealthy(t)
	l.Isolate(t, second.Host)
	waitAddresses(t, second.Host, false)
	gone := time.Now()
	waitAddresses(t, first.Host, true)
	t.Logf("the isolated primary gave up the addresses %s before its successor took them", time.Since(gone))
	client.WaitWrite(t, time.Now(), first.Host.Name())
}

// TestPatroniWithTLS runs a Patroni whose REST API requires a client certificate, and a password for
// changes. The addresses must survive a crash of Patroni, and a loss of the witnesses.
func TestPatroniWithTLS(t *testing.T) {
	startLongTest(t)
	l := lab.Open(t)
	w := patroni.NewWitnesses(t, l, nil).WitnessCluster
	cluster := patroni.NewCluster(t, l, w.Client, patroni.Settings{
		Endpoints: w.Addrs(lab.EtcdPort), Failsafe: true, Size: 2, LoopWait: 2, TTL: 20, SmallWAL: true,
	})
	primary, other := cluster.Members[0], cluster.Members[1].Host
	h := primary.Host
	applyPatroniCluster(t, w, h, other)
	routerlab.Attach(t, h)
	// One self-signed certificate serves as the CA, and identifies both the server and the client.
	cert, key := primary.Dir()+"/rest.pem", primary.Dir()+"/rest.key"
	h.Run(t, "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=patroni",
		"-addext", "subjectAltName=IP:"+h.IP(), "-out", cert, "-keyout", key)
	h.Run(t, "chown", "postgres", key)
	restAPI := fmt.Sprintf("restapi:\n  cafile: %s\n  certfile: %[1]s\n  keyfile: %s\n  verify_client: required\n"+
		"  authentication: {username: admin, password: secret}\n", cert, key)
	config := lab.ReadFile(t, primary.ConfigFile())
	must.WriteFile(t, primary.ConfigFile(), strings.Replace(config, "restapi:\n", restAPI, 1))
	section := strings.NewReplacer("http:", "https:", "}", fmt.Sprintf(", ca: %s, cert: %[1]s, key: %s}", cert, key)).
		Replace(readExampleSection(t, "agent-patroni.yaml", "demo", primary.Name, h))
	running := startAgent(t, w, h, section)
	cluster.Start(t, primary)
	m := startMonitor(t, h, other)
	m.expectToStay(t, h, "Patroni crashes", 8*time.Second, func() {
		lab.Sleep(t, 5*time.Second) // Patroni writes the list of members for failsafe mode.
		primary.Signal(syscall.SIGKILL)
		cluster.Start(t, primary)
		// Patroni cannot start without the witnesses, so it must be running before they are killed.
		renewals := primary.Renewals()
		lab.Wait(t, lab.DefaultTimeout, "the restarted Patroni", func(context.Context) error {
			return lab.ErrorUnless(primary.Renewals() > renewals, "it has not renewed the leader key")
		})
	})
	m.expectToStay(t, h, "all witnesses are down", 15*time.Second, w.Kill)
	must.Equal(t, strings.Contains(running.Output(), lostLogLine), false, running.Output())
	// The witnesses have no certificate for this API, and Patroni 3.0 logs a stack trace for each request.
	if rejected := primary.RejectedHandshakes(); rejected > 10 {
		t.Errorf("Patroni has rejected %d requests of the witnesses", rejected)
	}
}

// TestInterfaceChanges restarts an agent with another interface, and then takes that interface down
// and up.
func TestInterfaceChanges(t *testing.T) {
	startLongTest(t)
	l := lab.Open(t)
	w := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig})
	a, b := l.AddHost(t, "db1", 21), l.AddHost(t, "db2", 22)
	routerlab.Attach(t, a)
	applyPatroniCluster(t, w, a, b)
	etcd := etcdclient.New(t, a, w.Addrs(lab.EtcdPort)...)
	lease := must.Get(etcd.Grant(t.Context(), 600))(t)
	must.Get(etcd.Put(t.Context(), leaderKey, "pg1", clientv3.WithLease(lease.ID)))(t)
	a.Run(t, "ip", "link", "add", "name", "vip0", "up", "type", "veth", "peer", "name", "vip1")
	a.Run(t, "ip", "link", "set", "vip1", "up")
	waitAddressesOn := func(device string) {
		t.Helper()
		lab.WaitText(t, 20*time.Second, func(ctx context.Context) (string, error) {
			return a.TryRun(ctx, "ip", "address", "show", "dev", device)
		}, addresses...)
		waitAddresses(t, a, true)
	}
	section := readExampleSection(t, "agent-patroni.yaml", "demo", "pg1", a)
	first := startAgent(t, w, a, section)
	waitAddressesOn("eth0")
	first.Kill()
	startAgent(t, w, a, section+"    interface: vip0\n")
	waitAddressesOn("vip0")
	must.Equal(t, strings.Contains(a.Run(t, "ip", "address", "show", "dev", "eth0"), ipv4), false)

	a.Run(t, "ip", "link", "set", "vip0", "down")
	lab.Sleep(t, 3*time.Second)
	a.Run(t, "ip", "link", "set", "vip0", "up")
	waitAddressesOn("vip0")
}

// TestPatroniIsSilent runs an agent with a read-only credential on a primary whose Patroni is gone.
// The addresses must stay while the lease lasts, and no longer. The status must show each problem.
func TestPatroniIsSilent(t *testing.T) {
	startLongTest(t)
	const ttl = 20 * time.Second
	l := lab.Open(t)
	w := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig})
	a, b := l.AddHost(t, "db1", 21), l.AddHost(t, "db2", 22)
	routerlab.Attach(t, a)
	applyPatroniCluster(t, w, a, b)
	etcd := etcdclient.New(t, a, w.Addrs(lab.EtcdPort)...)
	expiry := time.Now().Add(ttl)
	lease := must.Get(etcd.Grant(t.Context(), int64(ttl.Seconds())))(t)
	must.Get(etcd.Put(t.Context(), leaderKey, "pg1", clientv3.WithLease(lease.ID)))(t)
	w.AddPrincipal(t, "anna", "admin")
	token := lab.WriteFile(t, l.DataDir(), "token", w.AddPrincipal(t, "vip", "viewer").Token)

	section := readExampleSection(t, "agent-patroni.yaml", "demo", "pg1", a)
	wrongEntry := "  - {cluster: demo, member: pg1, addresses: [10.77.0.21, 192.0.2.1, 10.77.0.101]}\n"
	running := startAgent(t, w, a, "token_file: "+token+"\n"+section+wrongEntry)
	waitAddresses(t, a, true)
	problems := []string{
		"role from Patroni's REST API", "connection refused", "another program has added it",
		"no interface is in the virtual IP's subnet", "Add a `patroni` section",
	}
	status := lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		text, err := a.TryRun(ctx, lab.Build(t, "cmd/witness-agent"), "status", "--config", running.config)
		return text, lab.ErrorUnless(lab.ExitCode(err) == 2, err)
	}, problems...)
	t.Log(status)
	must.Contain(t, running.Output(), problems...)

	waitAddresses(t, a, false)
	if margin := time.Until(expiry); margin <= 0 || margin > ttl/4 {
		t.Errorf("the addresses were gone %s before the lease expired", margin)
	}
	must.Equal(t, hasAddress(t.Context(), a, a.IP()), true, "the host's own address")
}
