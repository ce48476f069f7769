//go:build integration

package drain

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/recovery"
)

// The ports of the host app.
const (
	slowPort, quickPort, agentPort, namePort = 5001, 5002, 5003, 5004 // HAProxy, by how it follows
	poolPort                                 = 6432
)

// The backend slow checks once an hour: it follows by our orders, or not at all.
const haproxyFile = `
global
  stats socket ipv4@APP:9999 level admin
  stats socket ipv4@APP:9998 level user
  max-spread-checks 10ms
defaults
  mode tcp
  timeout connect 10s
  timeout client 1h
  timeout server 1h
  timeout check 20s
resolvers witnesses
  nameserver w WITNESS:53
listen slow
  bind :5001
  option httpchk GET /primary
  server one DB1:5432 check port 8008 inter 1h
  server two DB2:5432 check port 8008 inter 1h
listen quick
  bind :5002
  option httpchk GET /primary
  default-server check port 8008 inter 1s fall 2 rise 1
  server one DB1:5432
  server two DB2:5432
listen agent
  bind :5003
  default-server on-marked-down shutdown-sessions agent-check agent-inter 1s agent-addr 127.0.0.1 agent-port 7480
  server pg1 DB1:5432 disabled agent-send "demo primary pg1\n"
  server pg2 DB2:5432 disabled agent-send "demo primary pg2\n"
listen name
  bind :5004
  server s primary.demo.db.test:5432 resolvers witnesses init-addr none
listen blind
  bind :5005
  server one DB1:5432
listen once
  bind :5006
  server s primary.demo.db.test:5432 init-addr DB1
listen unreachable
  bind :5008
  option httpchk GET /primary
  server one DB1:5432 check port 8008
  server two DB2:5432 check port 8009
listen pooled
  bind :5009
  option httpchk GET /primary
  server one DB1:6432 check port 8008
  server two DB2:6432 check port 8008
listen port
  bind :5007
  server one DB1:5432 check
  server two DB2:5432 check backup
`

const pgbouncerFile = `
[databases]
named = host=primary.demo.db.test dbname=postgres
behind = host=127.0.0.1 port=5001 dbname=postgres
fixed = host=DB1 dbname=postgres
list = host=DB1,DB2 dbname=postgres
session = host=127.0.0.1 port=5001 dbname=postgres pool_mode=session
full = host=127.0.0.1 port=5001 dbname=postgres pool_mode=session max_db_connections=1
[pgbouncer]
listen_addr = APP
unix_socket_dir =
auth_file = DIR/users
stats_users = viewer
`

type rig struct {
	*patroni.Witnesses
	cluster *patroni.Cluster
	app     *lab.Host
	bmcs    map[string]*lab.BMC
	dir     string
}

func newRig(t *testing.T) *rig {
	l := lab.Open(t)
	r := &rig{Witnesses: patroni.NewWitnesses(t, l, nil), app: l.AddHost(t, "app", 70), dir: l.DataDir()}
	r.cluster = patroni.NewCluster(t, l, r.Client, patroni.Settings{Endpoints: r.Addrs(lab.EtcdPort), Size: 2})
	r.bmcs = map[string]*lab.BMC{}
	for i, m := range r.cluster.Members {
		r.bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	r.ApplyConfig(t, r.cluster, r.bmcs, patroni.Policy{FastFailover: "off"})
	r.cluster.Bootstrap(t)
	r.cluster.Exec(t, "CREATE TABLE t (n serial)")

	r.app.Boot(t, "mount --bind "+r.file(t, "resolv.conf", "nameserver WITNESS\n")+" /etc/resolv.conf")
	r.file(t, "users", `"postgres" "hush"`+"\n"+`"quorate" "hush"`+"\n"+`"viewer" "hush"`+"\n")
	r.app.MustStart(t, lab.Command{Argv: []string{lab.Build(t, "cmd/witness-agent"), "agent-check", "--witness", r.URLs()}})
	r.app.MustStart(t, lab.Command{Argv: []string{"haproxy", "-db", "-f", r.file(t, "haproxy.cfg", haproxyFile)}})
	r.app.MustStart(t, lab.Command{User: "postgres", Argv: []string{"pgbouncer", r.file(t, "pgbouncer.ini", pgbouncerFile+lab.DocCodeBlock(t, "guides/connection-draining.md", "### 1. Prepare PgBouncer", "ini"))}})
	r.followed(t, r.cluster.Members[0], slowPort, quickPort, agentPort, namePort)
	return r
}

// file writes a configuration file, with the addresses of the hosts filled in, and returns its path.
func (r *rig) file(t *testing.T, name, text string) string {
	values := strings.NewReplacer("APP", r.app.IP(), "WITNESS", r.Nodes[0].Host.IP(),
		"DB1", r.cluster.IPs()[0], "DB2", r.cluster.IPs()[1], "DIR", r.dir)
	path := lab.WriteFile(t, r.dir, name, values.Replace(text))
	r.app.Run(t, "chmod", "a+r", path)
	return path
}

func (r *rig) at(port int) string { return fmt.Sprint(r.app.IP(), ":", port) }

func (r *rig) connect(ctx context.Context, port int, database string) (*pgx.Conn, error) {
	return r.connectTo(ctx, r.at(port), database)
}

func (r *rig) connectTo(ctx context.Context, address, database string) (*pgx.Conn, error) {
	config, err := pgx.ParseConfig("postgres://postgres:hush@" + address + "/" + database + "?sslmode=disable&default_query_exec_mode=simple_protocol")
	if err != nil {
		return nil, err
	}
	config.DialFunc = func(ctx context.Context, _, address string) (net.Conn, error) { return r.Client.DialTCP(ctx, address) }
	return pgx.ConnectConfig(ctx, config)
}

const insert = "INSERT INTO t DEFAULT VALUES RETURNING host(inet_server_addr())"

// writes returns an error unless a new client writes to a member.
func (r *rig) writes(ctx context.Context, port int, database string, m *patroni.Member) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	conn, err := r.connect(ctx, port, database)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	var where string
	err = conn.QueryRow(ctx, insert).Scan(&where)
	return errors.Join(err, lab.ErrorUnless(where == m.Host.IP(), where))
}

// followed waits until some ports of HAProxy lead to a member, and to no other.
func (r *rig) followed(t *testing.T, m *patroni.Member, ports ...int) {
	t.Helper()
	for _, port := range ports {
		lab.Wait(t, lab.DefaultTimeout, fmt.Sprint(m.Name, " behind port ", port), func(ctx context.Context) error {
			return errors.Join(r.writes(ctx, port, "postgres", m), r.writes(ctx, port, "postgres", m))
		})
	}
}

// clients write through PgBouncer, each over one connection, and fail the test at their first error. stop returns when each has written
// to a member.
func (r *rig) clients(t *testing.T, databases ...string) (stop func(last *patroni.Member)) {
	return r.clientsAt(t, poolPort, databases...)
}

func (r *rig) clientsAt(t *testing.T, port int, databases ...string) (stop func(last *patroni.Member)) {
	var group sync.WaitGroup
	var until atomic.Pointer[patroni.Member]
	ctx, cancel := context.WithTimeout(t.Context(), 2*lab.DefaultTimeout)
	t.Cleanup(func() { cancel(); group.Wait() })
	for _, database := range databases {
		conn := must.Get(r.connect(ctx, port, database))(t)
		group.Go(func() {
			defer conn.Close(ctx)
			var longest time.Duration
			for n, where := 0, ""; ; n++ {
				began := time.Now()
				if err := conn.QueryRow(ctx, insert).Scan(&where); err != nil {
					t.Errorf("a client of %s: %v", database, err)
					return
				}
				longest = max(longest, time.Since(began))
				if last := until.Load(); last != nil && last.Host.IP() == where {
					t.Logf("a client of %s: %d writes, the longest in %.2f s", database, n+1, longest.Seconds())
					return
				}
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	return func(last *patroni.Member) { until.Store(last); group.Wait() }
}

// work is a check (no action) or a drain; holder may be nil.
func (r *rig) work(action string, holder *patroni.Member) recovery.StepInput {
	w := recovery.StepInput{Mode: recovery.ModePlanned, Remaining: time.Minute, Step: recovery.StepSpec{Kind: recovery.StepDrain, Action: action}}
	w.IsPatroni = true
	for _, m := range r.cluster.Members {
		place := recovery.MemberLocation{Member: m.Name, Address: m.Host.IP(), Port: 5432}
		if w.Members = append(w.Members, place); m == holder {
			w.Primary = place
		} else if action == "" {
			w.Step.Kind, w.Target = recovery.StepCheck, place
		}
	}
	return w
}

// do wants an outcome that is good or not, and says something.
func do(t *testing.T, d recovery.Driver, w recovery.StepInput, ok bool, says string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), w.Remaining)
	defer cancel()
	got := d.RunStep(ctx, w)
	t.Log(got.Text)
	if got.OK != ok || !strings.Contains(got.Text, says) || strings.Contains(got.Text, "hush") {
		t.Fatalf("%s %s: %+v, want %v and %q", w.Step.Kind, w.Step.Action, got, ok, says)
	}
}
