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

// every is the time between two writes of a client.
const every = 40 * time.Millisecond

var (
	full  = lab.IsFullRun()
	sites = []string{"site1", "site2", "site3"}
)

// manifest is lines of its lists.
type manifest struct{ hosts, devices, clusters string }

func (m *manifest) host(h *lab.Host, site string, bmc *lab.BMC) {
	m.hosts += fmt.Sprintf("- {name: %s, site: %s, addresses: [%s], fence: [{level: 1, device: bmc-%[1]s}]}\n", h.Name(), site, h.IP())
	m.devices += bmc.DeviceYAML("bmc-"+h.Name()) + "\n"
}

func (m manifest) String() string {
	return "sites: [{name: site1}, {name: site2}, {name: site3}]\nhosts:\n" + m.hosts + "devices:\n" + m.devices + "clusters:\n" + m.clusters
}

// database is a Patroni cluster, and the port at which its clients reach it on the front host.
type database struct {
	*patroni.Cluster
	name, port string
}

// rig is two sites with all that runs there. anna asks, and bob approves.
type rig struct {
	*pair
	anna, bob *lab.WitnessCluster
	front     *lab.Host // PgBouncer, HAProxy and the webhook
	databases []database
	spare     *lab.BMC // of a member of billing that does not run
	switched  int      // its events so far

	mu     sync.Mutex
	called map[string]int // the webhook, by key
}

func newRig(t *testing.T) *rig {
	l := lab.Open(t)
	w := patroni.NewWitnesses(t, l, nil).WitnessCluster
	r := &rig{pair: newPair(t, w), anna: w, front: l.AddHost(t, "front", 60), called: map[string]int{}}
	m, spare := r.declared("shop"), l.AddHost(t, "spare", 29)
	r.spare = l.AddBMC(t, 9, spare)
	m.host(spare, sites[2], r.spare)
	for i, d := range []database{{name: "shop", port: "6432"}, {name: "billing", port: "5432"}} {
		d.Cluster = patroni.NewCluster(t, l, w.Client, patroni.Settings{Endpoints: w.Addrs(lab.EtcdPort), Scope: d.name, Size: 2, HostOffset: 2 + 2*i, LoopWait: 2})
		members := []string{"{name: pg9, host: spare}"}[:i]
		for j, member := range d.Members {
			m.host(member.Host, sites[j], l.AddBMC(t, 3+2*i+j, member.Host))
			members = append(members, fmt.Sprintf("{name: %s, host: %s}", member.Name, member.Host.Name()))
		}
		m.clusters += fmt.Sprintf("- {name: %s, kind: patroni, namespace: service, scope: %[1]s, zone: db.test, fencing: required, members: [%s]}\n", d.name, strings.Join(members, ", "))
		r.databases = append(r.databases, d)
	}
	w.Apply(t, fmt.Sprintf("%szones: [{name: db.test, ttl: 2, ns: [{name: ns1.db.test, address: %s}]}]\n", m, w.Nodes[0].Host.IP()))
	var all sync.WaitGroup
	for _, d := range r.databases {
		all.Go(func() {
			d.Bootstrap(t)
			d.Exec(t, lab.ReadExample(t, "measuring/postgres.sql"))
		})
	}
	func() { defer all.Wait(); r.start(t) }()
	if t.Failed() {
		t.FailNow()
	}
	r.startFront(t)
	r.switched = len(r.spare.Events())
	w.AddPrincipal(t, "anna", "admin")
	r.bob = w.AddPrincipal(t, "bob", "approver")
	token := w.AddPrincipal(t, "web", "cluster:"+web).Token
	r.agent(t, 0, token, "web")
	r.agent(t, 1, token, "web")
	w.Apply(t, strings.ReplaceAll(lab.ReadFile(t, "testdata/site.yaml"), "FRONT", r.front.IP()))
	return r
}

func (r *rig) startFront(t *testing.T) {
	dir, resolvers := r.dir+"/front", ""
	for _, h := range r.anna.Hosts() {
		resolvers += "nameserver " + h.IP() + "\n"
	}
	r.front.MustStart(t, lab.Command{User: "postgres", Argv: []string{"/usr/sbin/pgbouncer", lab.WriteFile(t, dir, "pgbouncer.ini", fmt.Sprintf(`[databases]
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
`, lab.WriteFile(t, dir, "users", `"postgres" ""`+"\n"+`"quorate" ""`+"\n"), lab.WriteFile(t, dir, "resolv.conf", resolvers)))}})
	servers := ""
	for _, m := range r.databases[1].Members {
		servers += fmt.Sprintf("  server %s %s:5432 check port 8008 inter 1s fall 2 rise 1 on-marked-down shutdown-sessions\n", m.Name, m.Host.IP())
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
		r.called[event.ID]++
		r.mu.Unlock()
		time.Sleep(100 * time.Millisecond) // so that a leader can die between the call and its answer
	})}
	listener := must.Get(r.front.Listen(t.Context(), r.front.IP()+":8000"))(t)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
}

// execution returns one as a quorum knows it, when it is as wanted.
func execution(t *testing.T, w *lab.WitnessCluster, id uint64, what string, want func(*api.Execution) bool) *api.Execution {
	t.Helper()
	return lab.WaitValue(t, 3*lab.DefaultTimeout, what, func(ctx context.Context) (*api.Execution, error) {
		e, err := look(ctx, w, id)
		if err != nil {
			return nil, err
		}
		return e, lab.ErrorUnless(want(e), e.State)
	})
}

func look(ctx context.Context, w *lab.WitnessCluster, id uint64) (*api.Execution, error) {
	var body struct{ Execution *api.Execution }
	err := w.Get(ctx, fmt.Sprintf("/v1/executions/%d?consistent=true", id), &body)
	return body.Execution, err
}

func ended(e *api.Execution) bool { return !e.IsOpen() }
