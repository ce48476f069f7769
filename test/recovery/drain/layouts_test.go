//go:build integration

package drain

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/haproxy"
	"github.com/quorate/quorate/witness/recovery/pgbouncer"
)

// More ports. The members' poolers use poolPort.
const (
	sharedPort = 6433 // Three PgBouncer processes on the host app.
	lookupPort = 6434 // A PgBouncer that looks its admin up with auth_query.
	masterPort = 9990 // The master CLI of a second HAProxy.
	memberPort = 5010 // That HAProxy, in front of the members' poolers.
)

const behindHAProxy = "shop = host=127.0.0.1 port=5001 dbname=postgres"

const memberHAProxyFile = `
defaults
  mode tcp
  timeout connect 10s
  timeout client 1h
  timeout server 1h
listen members
  bind :5010
  option httpchk GET /primary
  default-server check port 8008 inter 1s fall 2 rise 1
  server one DB1:6432
  server two DB2:6432
`

// startPooler starts a PgBouncer with the settings of docs/guides/connection-draining.md. It returns the directory of
// its Unix socket.
func (r *rig) startPooler(t *testing.T, h *lab.Host, name string, port int, databases, more string) string {
	dir := r.dir + "/" + name
	h.Run(t, "install", "-d", "-o", "postgres", dir)
	settings := fmt.Sprintf("listen_addr = %s\nlisten_port = %d\nunix_socket_dir = %s\nauth_file = DIR/users\n", h.IP(), port, dir)
	text := "[databases]\n" + databases + "\n[pgbouncer]\n" + settings + lab.DocCodeBlock(t, "guides/connection-draining.md", "### 1. Prepare PgBouncer", "ini") + more
	h.MustStart(t, lab.Command{Name: name, User: "postgres", Argv: []string{"pgbouncer", r.file(t, name+".ini", text)}})
	lab.WaitValue(t, lab.DefaultTimeout, name, func(ctx context.Context) (string, error) {
		return h.Exec(ctx, lab.Command{Argv: []string{"test", "-S", fmt.Sprint(dir, "/.s.PGSQL.", port)}})
	})
	return dir
}

// TestLayouts moves the primary once, behind all layouts at the same time.
func TestLayouts(t *testing.T) {
	r := newRig(t)
	first, second := r.cluster.Members[0], r.cluster.Members[1]
	r.cluster.Exec(t, "CREATE ROLE quorate LOGIN PASSWORD 'hush'")
	balancer := r.balancer(t, 9999, "slow, name")
	for i := range 3 {
		r.startPooler(t, r.app, fmt.Sprint("shared", i), sharedPort, behindHAProxy, "so_reuseport = 1\n")
	}
	shared := r.pooler(t, "shop", "address="+r.at(sharedPort))
	session := r.pooler(t, "session", "drain_timeout=1h")
	poolers := []recovery.Driver{shared, session}
	if !strings.Contains(r.app.Run(t, "pgbouncer", "--version"), "PgBouncer 1.1") { // auth_dbname requires 1.20.
		r.file(t, "lookup-users", `"postgres" "hush"`+"\n")
		r.startPooler(t, r.app, "lookup", lookupPort, behindHAProxy,
			"auth_file = DIR/lookup-users\nauth_user = postgres\nauth_dbname = shop\n")
		poolers = append(poolers, r.pooler(t, "shop", "address="+r.at(lookupPort)))
	}

	var addresses []string
	for _, m := range r.cluster.Members {
		r.startPooler(t, m.Host, m.Name+"-pooler", poolPort, "* = host="+m.Host.IP(), "")
		addresses = append(addresses, fmt.Sprint(m.Host.IP(), ":", poolPort))
	}
	local := r.pooler(t, "postgres", "address="+strings.Join(addresses, ","))
	r.app.MustStart(t, lab.Command{Name: "haproxy-master", Argv: []string{
		"haproxy", "-W", "-db", "-S", r.at(masterPort), "-f", r.file(t, "members.cfg", memberHAProxyFile),
	}})
	reloaded := r.balancer(t, masterPort, "members")
	r.followed(t, first, memberPort)

	idle := func(port int, database string) func() error {
		conn := must.Get(r.connect(t.Context(), port, database))(t)
		t.Cleanup(func() { _ = conn.Close(context.Background()) })
		must.Get(conn.Exec(t.Context(), insert))(t)
		return func() error { return conn.PgConn().CheckConn() } //nolint:staticcheck // A ping would be queued.
	}
	idle(poolPort, "session")
	ofOldWorker := idle(memberPort, "postgres")
	_, _ = r.runtime(t.Context(), masterPort, "reload") // The reload may end the connection.
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) { return r.runtime(ctx, masterPort, "show proc") }, "old workers")
	direct := must.Get(r.connectTo(t.Context(), addresses[0], "postgres"))(t)
	defer direct.Close(t.Context())

	w := r.work(check, first)
	do(t, shared, w, true, "(3 processes)")
	do(t, session, w, true, "1 client in session pooling mode will have to reconnect")
	do(t, local, w, true, "2 clients will have to reconnect")
	do(t, reloaded, w, true, "is ready to redirect clients")

	stop := r.clientsAt(t, sharedPort, strings.Fields(strings.Repeat("shop ", 12))...)
	for _, d := range poolers {
		do(t, d, r.work(begin, first), true, "has paused its clients")
	}
	do(t, local, r.work(begin, first), true, "is not paused")
	do(t, balancer, r.work(begin, first), true, "no new sessions")
	r.order(t, second)

	after := r.work(end, second)
	after.PreviousPrimary = first.Name
	do(t, balancer, after, true, "sends clients to pg2")
	do(t, reloaded, after, true, "sends clients to pg2")
	if ofOldWorker() == nil {
		t.Error("the worker from before the reload still has a session on the former primary")
	}
	do(t, local, after, true, "disconnected the clients of the former primary")
	if _, err := direct.Exec(t.Context(), "SELECT 1"); err == nil {
		t.Error("a client is still connected to the former primary's pooler")
	}
	for _, d := range poolers {
		do(t, d, after, true, "sends clients to pg2")
	}
	stop(second) // Every client gets through, so no process is left paused.
	must.NoError(t, r.writes(t.Context(), memberPort, "postgres", second))
	must.NoError(t, r.writes(t.Context(), poolPort, "session", second))
	must.NoError(t, lab.CheckContains(r.console(t, "SHOW CONFIG"), "key|server_login_retry\nvalue|15\n"))
}

// runtime sends a command to HAProxy without the driver.
func (r *rig) runtime(ctx context.Context, port int, command string) (string, error) {
	conn, err := r.Client.DialTCP(ctx, r.at(port))
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, command+"; quit\n"); err != nil {
		return "", err
	}
	response, err := io.ReadAll(conn)
	return string(response), err
}

// ignoring returns a dial function whose connections replace a command with one that has no effect.
// The server then responds as it does to a command that has succeeded.
func (r *rig) ignoring(command, harmless string) func(context.Context, string, string) (net.Conn, error) {
	replacement := fmt.Appendf(nil, "%-*s", len(command), harmless)
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := r.Client.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return replacingConn{conn, []byte(command), replacement}, nil
	}
}

type replacingConn struct {
	net.Conn
	old, replacement []byte
}

func (c replacingConn) Write(p []byte) (int, error) {
	return c.Conn.Write(bytes.ReplaceAll(p, c.old, c.replacement))
}

// drainsWithoutEffect lets each endpoint claim success for a command that it has not executed.
func (r *rig) drainsWithoutEffect(t *testing.T, primary, replica *patroni.Member) {
	pooler := func(command string) recovery.Driver {
		settings := map[string]string{"address": r.at(poolPort), "password": "hush", "database": "behind", "drain_timeout": "100ms"}
		return must.Get(pgbouncer.Open(r.ignoring(command, "SHOW VERSION"), settings))(t)
	}
	balancer := func(command string) recovery.Driver {
		settings := map[string]string{"address": r.at(9999), "backend": "slow"}
		return must.Get(haproxy.Open(r.ignoring(command, "clear counters"), settings))(t)
	}
	brief := func(action string, holder *patroni.Member) recovery.StepInput {
		w := r.work(action, holder)
		w.Remaining = lab.DefaultTimeout / 30
		return w
	}
	do(t, pooler(`PAUSE "behind"`), brief(begin, primary), false, "are not listed as paused")
	do(t, r.pooler(t, "behind"), r.work(begin, primary), true, "has paused its clients")
	do(t, pooler(`RESUME "behind"`), brief(end, primary), false, "still paused")
	do(t, r.pooler(t, "behind"), r.work(end, nil), true, "has resumed its clients")

	// The pooler is open, but the load balancer behind it leads to another member.
	r.cluster.Exec(t, "CREATE ROLE quorate LOGIN PASSWORD 'hush'")
	do(t, r.pooler(t, "behind"), brief(end, replica), false, "a test connection to database behind reached "+primary.Name)

	do(t, r.pooler(t, "nothing"), r.work(begin, primary), false, "no database nothing")
	do(t, r.pooler(t, "nothing"), r.work(end, primary), false, "no database nothing")

	do(t, r.balancer(t, 9999, "unreachable"), brief(end, replica), false, "health check fails to connect")
	do(t, balancer("set server slow/one state drain"), brief(begin, primary), false, "still receives new sessions")
	do(t, r.balancer(t, 9999, "slow"), r.work(begin, primary), true, "no new sessions")
	do(t, balancer("set server slow/one state ready"), brief(end, primary), false, "still draining")
	do(t, r.balancer(t, 9999, "slow"), r.work(end, primary), true, "sends clients to")
}
