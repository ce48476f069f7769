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

// These are the ports of the host app. Each HAProxy port follows the primary in a different way.
const (
	slowPort  = 5001 // This backend checks Patroni once an hour.
	quickPort = 5002 // This backend checks Patroni every second.
	agentPort = 5003 // This backend uses the agent check of witness-agent.
	namePort  = 5004 // This backend resolves the primary's DNS name.
	poolPort  = 6432 // This is PgBouncer.
)

// haproxyFile is the configuration of HAProxy. The backend "slow" checks its servers once an hour,
// so it follows a new primary only through the driver's commands.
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

// testEnv is a two-member Patroni cluster with its witnesses, and a host named app that runs
// HAProxy and PgBouncer.
type testEnv struct {
	*patroni.Witnesses
	cluster *patroni.Cluster
	app     *lab.Host
	bmcs    map[string]*lab.BMC
	dir     string
}

func newTestEnv(t *testing.T) *testEnv {
	l := lab.Open(t)
	r := &testEnv{Witnesses: patroni.NewWitnesses(t, l, nil), app: l.AddHost(t, "app", 70), dir: l.DataDir()}
	r.cluster = patroni.NewCluster(t, l, r.Client, patroni.Settings{Endpoints: r.Addrs(lab.EtcdPort), Size: 2})
	r.bmcs = map[string]*lab.BMC{}
	for i, m := range r.cluster.Members {
		r.bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	r.ApplyConfig(t, r.cluster, r.bmcs, patroni.Policy{FastFailover: "off"})
	r.cluster.Bootstrap(t)
	r.cluster.Exec(t, "CREATE TABLE t (n serial)")

	r.app.Boot(t, "mount --bind "+r.writeConfigFile(t, "resolv.conf", "nameserver WITNESS\n")+" /etc/resolv.conf")
	r.writeConfigFile(t, "users", `"postgres" "hush"`+"\n"+`"quorate" "hush"`+"\n"+`"viewer" "hush"`+"\n")
	r.app.MustStart(t, lab.Command{
		Argv: []string{lab.Build(t, "cmd/witness-agent"), "agent-check", "--witness", r.URLs()},
	})
	r.app.MustStart(t, lab.Command{
		Argv: []string{"haproxy", "-db", "-f", r.writeConfigFile(t, "haproxy.cfg", haproxyFile)},
	})
	r.app.MustStart(t, lab.Command{
		User: "postgres",
		Argv: []string{
			"pgbouncer",
			r.writeConfigFile(t, "pgbouncer.ini",
				pgbouncerFile+lab.DocCodeBlock(t, "guides/connection-draining.md", "### 1. Prepare PgBouncer", "ini")),
		},
	})
	r.waitForHAProxyRoute(t, r.cluster.Members[0], slowPort, quickPort, agentPort, namePort)
	return r
}

// writeConfigFile writes a configuration file, with the addresses of the hosts filled in, and
// returns its path.
func (r *testEnv) writeConfigFile(t *testing.T, name, text string) string {
	values := strings.NewReplacer("APP", r.app.IP(), "WITNESS", r.Nodes[0].Host.IP(),
		"DB1", r.cluster.IPs()[0], "DB2", r.cluster.IPs()[1], "DIR", r.dir)
	path := lab.WriteFile(t, r.dir, name, values.Replace(text))
	r.app.Run(t, "chmod", "a+r", path)
	return path
}

func (r *testEnv) appAddress(port int) string { return fmt.Sprint(r.app.IP(), ":", port) }

func (r *testEnv) connectToApp(ctx context.Context, port int, database string) (*pgx.Conn, error) {
	return r.connectTo(ctx, r.appAddress(port), database)
}

func (r *testEnv) connectTo(ctx context.Context, address, database string) (*pgx.Conn, error) {
	config, err := pgx.ParseConfig("postgres://postgres:hush@" + address + "/" + database +
		"?sslmode=disable&default_query_exec_mode=simple_protocol")
	if err != nil {
		return nil, err
	}
	config.DialFunc = func(ctx context.Context, _, address string) (net.Conn, error) {
		return r.Client.DialTCP(ctx, address)
	}
	return pgx.ConnectConfig(ctx, config)
}

const insertSQL = "INSERT INTO t DEFAULT VALUES RETURNING host(inet_server_addr())"

// checkWriteReaches returns an error unless a write over a new connection to the port is executed
// by the member m.
func (r *testEnv) checkWriteReaches(ctx context.Context, port int, database string, m *patroni.Member) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	conn, err := r.connectToApp(ctx, port, database)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	var where string
	err = conn.QueryRow(ctx, insertSQL).Scan(&where)
	return errors.Join(err, lab.ErrorUnless(where == m.Host.IP(), where))
}

// waitForHAProxyRoute waits until each of the HAProxy ports leads to the member and to no other. It
// uses two connections, because HAProxy may alternate between the two servers.
func (r *testEnv) waitForHAProxyRoute(t *testing.T, m *patroni.Member, ports ...int) {
	t.Helper()
	for _, port := range ports {
		lab.Wait(t, lab.DefaultTimeout, fmt.Sprint(m.Name, " behind port ", port), func(ctx context.Context) error {
			return errors.Join(r.checkWriteReaches(ctx, port, "postgres", m),
				r.checkWriteReaches(ctx, port, "postgres", m))
		})
	}
}

// startClients starts one client for each database. The clients write through PgBouncer, each over
// one connection, and fail the test at their first error. stop returns when every client has
// written to the member last.
func (r *testEnv) startClients(t *testing.T, databases ...string) (stop func(last *patroni.Member)) {
	return r.startClientsAt(t, poolPort, databases...)
}

// startClientsAt is like startClients, for a PgBouncer at another port.
func (r *testEnv) startClientsAt(t *testing.T, port int, databases ...string) (stop func(last *patroni.Member)) {
	var group sync.WaitGroup
	var finalPrimary atomic.Pointer[patroni.Member]
	ctx, cancel := context.WithTimeout(t.Context(), 2*lab.DefaultTimeout)
	t.Cleanup(func() { cancel(); group.Wait() })
	for _, database := range databases {
		conn := must.Get(r.connectToApp(ctx, port, database))(t)
		group.Go(func() {
			defer conn.Close(ctx)
			var longest time.Duration
			for n, where := 0, ""; ; n++ {
				began := time.Now()
				if err := conn.QueryRow(ctx, insertSQL).Scan(&where); err != nil {
					t.Errorf("a client of %s: %v", database, err)
					return
				}
				longest = max(longest, time.Since(began))
				if last := finalPrimary.Load(); last != nil && last.Host.IP() == where {
					t.Logf("a client of %s: %d writes, the longest in %.2f s", database, n+1, longest.Seconds())
					return
				}
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	return func(last *patroni.Member) { finalPrimary.Store(last); group.Wait() }
}

// stepInput returns the input for a driver's step: a check step if action is empty, and a drain
// step otherwise. primary may be nil if the cluster has none.
func (r *testEnv) stepInput(action string, primary *patroni.Member) recovery.StepInput {
	input := recovery.StepInput{
		Mode:      recovery.ModePlanned,
		Remaining: time.Minute,
		Step:      recovery.StepSpec{Kind: recovery.StepDrain, Action: action},
	}
	input.IsPatroni = true
	for _, m := range r.cluster.Members {
		place := recovery.MemberLocation{Member: m.Name, Address: m.Host.IP(), Port: 5432}
		input.Members = append(input.Members, place)
		if m == primary {
			input.Primary = place
		} else if action == "" {
			input.Step.Kind = recovery.StepCheck
			input.Target = place
		}
	}
	return input
}

// expectStep runs one step on a driver. It fails the test unless the outcome matches wantOK, and
// its text contains wantText and does not reveal the password.
func expectStep(t *testing.T, driver recovery.Driver, input recovery.StepInput, wantOK bool, wantText string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), input.Remaining)
	defer cancel()
	got := driver.RunStep(ctx, input)
	t.Log(got.Text)
	if got.OK != wantOK || !strings.Contains(got.Text, wantText) || strings.Contains(got.Text, "hush") {
		t.Fatalf("%s %s: %+v, want %v and %q", input.Step.Kind, input.Step.Action, got, wantOK, wantText)
	}
}
