//go:build integration

package siteswitchover

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/api"
)

// writeInterval is the time between two writes of a client.
const writeInterval = 40 * time.Millisecond

var (
	isFullRun = lab.IsFullRun()
	sites     = []string{"site1", "site2", "site3"}
)

// manifest collects the YAML lines of the lists in a configuration file.
type manifest struct{ hosts, devices, clusters string }

// addHost adds a host at a site, with bmc as its fence device.
func (m *manifest) addHost(h *lab.Host, site string, bmc *lab.BMC) {
	m.hosts += fmt.Sprintf("- {name: %s, site: %s, addresses: [%s], fence: [{level: 1, device: bmc-%[1]s}]}\n",
		h.Name(), site, h.IP())
	m.devices += bmc.DeviceYAML("bmc-"+h.Name()) + "\n"
}

func (m manifest) String() string {
	return "sites: [{name: site1}, {name: site2}, {name: site3}]\nhosts:\n" + m.hosts + "devices:\n" + m.devices +
		"clusters:\n" + m.clusters
}

// database is a Patroni cluster, and the port at which its clients reach it on the front host.
type database struct {
	*patroni.Cluster
	name, port string
}

// fixture is two sites with a Pacemaker pair and two Patroni clusters.
type fixture struct {
	*pacemakerPair
	// admin (anna) starts the plans, and approver (bob) approves them.
	admin, approver *lab.WitnessCluster
	front           *lab.Host // front runs PgBouncer, HAProxy and the webhook receiver.
	databases       []database
	spareBMC        *lab.BMC // spareBMC belongs to the host of a member of billing that never runs.
	// spareEventCount is the number of power events that spareBMC had before the current round.
	spareEventCount int

	mu           sync.Mutex
	webhookCalls map[string]int // webhookCalls counts the calls of the webhook by event ID.
}

// newFixture starts the witnesses, all clusters, the proxies and the agents, and applies the plan
// in testdata/site.yaml.
func newFixture(t *testing.T) *fixture {
	l := lab.Open(t)
	witnesses := patroni.NewWitnesses(t, l, nil).WitnessCluster
	r := &fixture{
		pacemakerPair: newPair(t, witnesses),
		admin:         witnesses,
		front:         l.AddHost(t, "front", 60),
		webhookCalls:  map[string]int{},
	}
	config := r.buildManifest("shop")
	spare := l.AddHost(t, "spare", 29)
	r.spareBMC = l.AddBMC(t, 9, spare)
	config.addHost(spare, sites[2], r.spareBMC)
	for i, db := range []database{{name: "shop", port: "6432"}, {name: "billing", port: "5432"}} {
		db.Cluster = patroni.NewCluster(t, l, witnesses.Client, patroni.Settings{
			Endpoints:  witnesses.Addrs(lab.EtcdPort),
			Scope:      db.name,
			Size:       2,
			HostOffset: 2 + 2*i,
			LoopWait:   2,
		})
		var members []string
		if db.name == "billing" {
			members = append(members, "{name: pg9, host: spare}")
		}
		for j, member := range db.Members {
			config.addHost(member.Host, sites[j], l.AddBMC(t, 3+2*i+j, member.Host))
			members = append(members, fmt.Sprintf("{name: %s, host: %s}", member.Name, member.Host.Name()))
		}
		config.clusters += fmt.Sprintf("- {name: %s, kind: patroni, namespace: service, scope: %[1]s, zone: db.test, "+
			"fencing: required, members: [%s]}\n", db.name, strings.Join(members, ", "))
		r.databases = append(r.databases, db)
	}
	witnesses.Apply(t, fmt.Sprintf("%szones: [{name: db.test, ttl: 2, ns: [{name: ns1.db.test, address: %s}]}]\n",
		config, witnesses.Nodes[0].Host.IP()))
	var bootstraps sync.WaitGroup
	for _, db := range r.databases {
		bootstraps.Go(func() {
			db.Bootstrap(t)
			db.Exec(t, lab.ReadExample(t, "measuring/postgres.sql"))
		})
	}
	func() {
		// The wait is deferred, so that it also happens if startService ends the test.
		defer bootstraps.Wait()
		r.startService(t)
	}()
	if t.Failed() {
		t.FailNow()
	}
	r.startFront(t)
	r.spareEventCount = len(r.spareBMC.Events())
	witnesses.AddPrincipal(t, "anna", "admin")
	r.approver = witnesses.AddPrincipal(t, "bob", "approver")
	token := witnesses.AddPrincipal(t, "web", "cluster:"+webCluster).Token
	r.startAgent(t, 0, token, "web")
	r.startAgent(t, 1, token, "web")
	witnesses.Apply(t, strings.ReplaceAll(lab.ReadFile(t, "testdata/site.yaml"), "FRONT", r.front.IP()))
	return r
}

// startFront starts PgBouncer for shop, HAProxy for billing, and a webhook receiver that counts its
// calls. PgBouncer finds the primary through the DNS servers of the witnesses.
func (r *fixture) startFront(t *testing.T) {
	dir, resolvers := r.dir+"/front", ""
	for _, h := range r.admin.Hosts() {
		resolvers += "nameserver " + h.IP() + "\n"
	}
	r.front.MustStart(t, lab.Command{
		User: "postgres",
		Argv: []string{"/usr/sbin/pgbouncer", lab.WriteFile(t, dir, "pgbouncer.ini", fmt.Sprintf(`[databases]
postgres = host=primary.shop.db.test
[pgbouncer]
listen_addr = *
unix_socket_dir =
auth_type = trust
auth_file = %s
admin_users = postgres
pool_mode = transaction
dns_max_ttl = 1
dns_nxdomain_ttl = 1
server_login_retry = 1
resolv_conf = %s
ignore_startup_parameters = statement_timeout
`, lab.WriteFile(t, dir, "users", `"postgres" ""`+"\n"+`"quorate" ""`+"\n"),
			lab.WriteFile(t, dir, "resolv.conf", resolvers)))},
	})
	servers := ""
	for _, m := range r.databases[1].Members {
		servers += fmt.Sprintf(
			"  server %s %s:5432 check port 8008 inter 1s fall 2 rise 1 on-marked-down shutdown-sessions\n",
			m.Name, m.Host.IP(),
		)
	}
	r.front.MustStart(t, lab.Command{Argv: []string{"haproxy", "-db", "-f", lab.WriteFile(t, dir, "haproxy.cfg", `global
  maxconn 100
  stats socket ipv4@*:9999 level admin
listen billing
  bind :5432
  timeout connect 1s
  timeout client 1h
  timeout server 1h
  timeout check 10s
  option httpchk GET /primary
`+servers)}})
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
		var event struct{ ID string }
		_ = json.NewDecoder(req.Body).Decode(&event)
		r.mu.Lock()
		r.webhookCalls[event.ID]++
		r.mu.Unlock()
		time.Sleep(100 * time.Millisecond) // The delay lets a leader die between the call and its response.
	})}
	listener := must.Get(r.front.Listen(t.Context(), r.front.IP()+":8000"))(t)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
}

// waitForExecution polls an execution until want returns true for it, and returns it. The argument
// what describes the condition in the failure message.
func waitForExecution(
	t *testing.T, w *lab.WitnessCluster, id uint64, what string, want func(*api.Execution) bool,
) *api.Execution {
	t.Helper()
	return lab.WaitValue(t, 3*lab.DefaultTimeout, what, func(ctx context.Context) (*api.Execution, error) {
		e, err := getExecution(ctx, w, id)
		if err != nil {
			return nil, err
		}
		return e, lab.ErrorUnless(want(e), e.State)
	})
}

// getExecution reads an execution with a consistent read, which a quorum of witnesses confirms.
func getExecution(ctx context.Context, w *lab.WitnessCluster, id uint64) (*api.Execution, error) {
	var body struct{ Execution *api.Execution }
	err := w.Get(ctx, fmt.Sprintf("/v1/executions/%d?consistent=true", id), &body)
	return body.Execution, err
}

func hasEnded(e *api.Execution) bool { return !e.IsOpen() }
