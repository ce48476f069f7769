//go:build integration

package drain

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/haproxy"
	"github.com/quorate/quorate/witness/recovery/pgbouncer"
)

// These are additional ports. The poolers on the members use poolPort.
const (
	sharedPort = 6433 // Three PgBouncer processes on the host app share this port.
	lookupPort = 6434 // This PgBouncer looks up its admin user with auth_query.
	masterPort = 9990 // This is the master CLI of a second HAProxy.
	memberPort = 5010 // The second HAProxy forwards this port to the members' poolers.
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

// startPooler starts a PgBouncer with the settings of docs/guides/connection-draining.md. It
// returns the directory of its Unix socket.
func (r *testEnv) startPooler(t *testing.T, h *lab.Host, name string, port int, databases, more string) string {
	dir := r.dir + "/" + name
	h.Run(t, "install", "-d", "-o", "postgres", dir)
	settings := fmt.Sprintf("listen_addr = %s\nlisten_port = %d\nunix_socket_dir = %s\nauth_file = DIR/users\n",
		h.IP(), port, dir)
	text := "[databases]\n" + databases + "\n[pgbouncer]\n" + settings +
		lab.DocCodeBlock(t, "guides/connection-draining.md", "### 1. Prepare PgBouncer", "ini") + more
	h.MustStart(t, lab.Command{
		Name: name,
		User: "postgres",
		Argv: []string{"pgbouncer", r.writeConfigFile(t, name+".ini", text)},
	})
	lab.WaitValue(t, lab.DefaultTimeout, name, func(ctx context.Context) (string, error) {
		return h.Exec(ctx, lab.Command{Argv: []string{"test", "-S", fmt.Sprint(dir, "/.s.PGSQL.", port)}})
	})
	return dir
}

// TestProxyLayouts performs one switchover with several arrangements of HAProxy and PgBouncer in
// front of the cluster at the same time.
func TestProxyLayouts(t *testing.T) {
	r := newTestEnv(t)
	first, second := r.cluster.Members[0], r.cluster.Members[1]
	r.cluster.Exec(t, "CREATE ROLE quorate LOGIN PASSWORD 'hush'")
	r.checkSlowLogins(t, first)
	r.checkParallelProbes(t, first)
	balancer := r.openHAProxy(t, 9999, "slow, name")
	for i := range 3 {
		r.startPooler(t, r.app, fmt.Sprint("shared", i), sharedPort, behindHAProxy, "so_reuseport = 1\n")
	}
	shared := r.openPgBouncer(t, "shop", "address="+r.appAddress(sharedPort))
	session := r.openPgBouncer(t, "session", "drain_timeout=1h")
	poolers := []recovery.Driver{shared, session}
	if !strings.Contains(r.app.Run(t, "pgbouncer", "--version"), "PgBouncer 1.1") { // auth_dbname requires 1.20.
		r.writeConfigFile(t, "lookup-users", `"postgres" "hush"`+"\n")
		r.startPooler(t, r.app, "lookup", lookupPort, behindHAProxy,
			"auth_file = DIR/lookup-users\nauth_user = postgres\nauth_dbname = shop\n")
		poolers = append(poolers, r.openPgBouncer(t, "shop", "address="+r.appAddress(lookupPort)))
	}

	var addresses []string
	for _, m := range r.cluster.Members {
		r.startPooler(t, m.Host, m.Name+"-pooler", poolPort, "* = host="+m.Host.IP(), "")
		addresses = append(addresses, fmt.Sprint(m.Host.IP(), ":", poolPort))
	}
	local := r.openPgBouncer(t, "postgres", "address="+strings.Join(addresses, ","))
	r.app.MustStart(t, lab.Command{Name: "haproxy-master", Argv: []string{
		"haproxy",
		"-W",
		"-db",
		"-S",
		r.appAddress(masterPort),
		"-f",
		r.writeConfigFile(t, "members.cfg", memberHAProxyFile),
	}})
	reloaded := r.openHAProxy(t, masterPort, "members")
	r.waitForHAProxyRoute(t, first, memberPort)

	openIdleSession := func(port int, database string) func() error {
		conn := must.Get(r.connectToApp(t.Context(), port, database))(t)
		t.Cleanup(func() { _ = conn.Close(context.Background()) })
		must.Get(conn.Exec(t.Context(), insertSQL))(t)
		return func() error { return conn.PgConn().CheckConn() } //nolint:staticcheck // A ping would be queued.
	}
	openIdleSession(poolPort, "session")
	checkOldWorkerSession := openIdleSession(memberPort, "postgres")
	_, _ = r.runHAProxyCommand(t.Context(), masterPort, "reload") // The reload may end the connection.
	lab.WaitText(t, lab.DefaultTimeout,
		func(ctx context.Context) (string, error) { return r.runHAProxyCommand(ctx, masterPort, "show proc") },
		"old workers")
	direct := must.Get(r.connectTo(t.Context(), addresses[0], "postgres"))(t)
	defer direct.Close(t.Context())

	input := r.stepInput(actionCheck, first)
	expectStep(t, shared, input, true, "(3 processes)")
	expectStep(t, session, input, true, "1 client in session pooling mode will have to reconnect")
	expectStep(t, local, input, true, "2 clients will have to reconnect")
	expectStep(t, reloaded, input, true, "is ready to redirect clients")

	stop := r.startClientsAt(t, sharedPort, strings.Fields(strings.Repeat("shop ", 12))...)
	for _, d := range poolers {
		expectStep(t, d, r.stepInput(actionBegin, first), true, "has paused its clients")
	}
	expectStep(t, local, r.stepInput(actionBegin, first), true, "does not need to be paused")
	expectStep(t, balancer, r.stepInput(actionBegin, first), true, "no new sessions")
	r.switchOver(t, second)

	after := r.stepInput(actionEnd, second)
	after.PreviousPrimary = first.Name
	expectStep(t, balancer, after, true, "sends clients to pg2")
	expectStep(t, reloaded, after, true, "sends clients to pg2")
	if checkOldWorkerSession() == nil {
		t.Error("the worker from before the reload still has a session on the former primary")
	}
	expectStep(t, local, after, true, "disconnected the clients of the former primary")
	if _, err := direct.Exec(t.Context(), "SELECT 1"); err == nil {
		t.Error("a client is still connected to the former primary's pooler")
	}
	for _, d := range poolers {
		expectStep(t, d, after, true, "sends clients to pg2")
	}
	stop(second) // Every client gets through, so no process is left paused.
	must.NoError(t, r.checkWriteReaches(t.Context(), memberPort, "postgres", second))
	must.NoError(t, r.checkWriteReaches(t.Context(), poolPort, "session", second))
	must.NoError(t, lab.CheckContains(r.runPgBouncerCommand(t, "SHOW CONFIG"), "key|server_login_retry\nvalue|15\n"))
}

// runHAProxyCommand sends a command to HAProxy's runtime API, independently of the driver, and
// returns the response.
func (r *testEnv) runHAProxyCommand(ctx context.Context, port int, command string) (string, error) {
	conn, err := r.Client.DialTCP(ctx, r.appAddress(port))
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

// dialerReplacingCommand returns a dial function whose connections replace a command with a
// harmless one that has no effect. The server then responds as it does to a command that has
// succeeded.
func (r *testEnv) dialerReplacingCommand(
	command, harmless string,
) func(context.Context, string, string) (net.Conn, error) {
	replacement := fmt.Appendf(nil, "%-*s", len(command), harmless)
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := r.Client.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return replacingConn{conn, []byte(command), replacement}, nil
	}
}

// replacingConn replaces every occurrence of old in the data that is written to it.
type replacingConn struct {
	net.Conn
	old, replacement []byte
}

func (c replacingConn) Write(p []byte) (int, error) {
	return c.Conn.Write(bytes.ReplaceAll(p, c.old, c.replacement))
}

// checkIgnoredCommandsFail makes each endpoint claim success for a command that it has not
// executed, and checks that the driver's step fails.
func (r *testEnv) checkIgnoredCommandsFail(t *testing.T, primary, replica *patroni.Member) {
	pooler := func(command string) recovery.Driver {
		settings := map[string]string{
			"address":       r.appAddress(poolPort),
			"password":      "hush",
			"database":      "behind",
			"drain_timeout": "100ms",
		}
		return must.Get(pgbouncer.Open(r.dialerReplacingCommand(command, "SHOW VERSION"), settings))(t)
	}
	balancer := func(command string) recovery.Driver {
		settings := map[string]string{"address": r.appAddress(9999), "backend": "slow"}
		return must.Get(haproxy.Open(r.dialerReplacingCommand(command, "clear counters"), settings))(t)
	}
	shortStep := func(action string, member *patroni.Member) recovery.StepInput {
		input := r.stepInput(action, member)
		input.Remaining = lab.DefaultTimeout / 30
		return input
	}
	// The driver waits 3 s for the pause, which would leave a short step no margin on a busy machine.
	pauseStep := shortStep(actionBegin, primary)
	pauseStep.Remaining *= 3
	expectStep(t, pooler(`PAUSE "behind"`), pauseStep, false, "are not listed as paused")
	expectStep(t, r.openPgBouncer(t, "behind"), r.stepInput(actionBegin, primary), true, "has paused its clients")
	expectStep(t, pooler(`RESUME "behind"`), shortStep(actionEnd, primary), false, "still paused")
	expectStep(t, r.openPgBouncer(t, "behind"), r.stepInput(actionEnd, nil), true, "has resumed its clients")

	// The pooler is open, but the load balancer behind it leads to another member.
	r.cluster.Exec(t, "CREATE ROLE quorate LOGIN PASSWORD 'hush'")
	expectStep(t, r.openPgBouncer(t, "behind"), shortStep(actionEnd, replica), false,
		"a test connection to database behind reached "+primary.Name)

	expectStep(t, r.openPgBouncer(t, "nothing"), r.stepInput(actionBegin, primary), false, "no database nothing")
	expectStep(t, r.openPgBouncer(t, "nothing"), r.stepInput(actionEnd, primary), false, "no database nothing")

	expectStep(t, r.openHAProxy(t, 9999, "unreachable"), shortStep(actionEnd, replica), false,
		"health check cannot connect")
	expectStep(t, balancer("set server slow/one state drain"), shortStep(actionBegin, primary), false,
		"still receives new sessions")
	expectStep(t, r.openHAProxy(t, 9999, "slow"), r.stepInput(actionBegin, primary), true, "no new sessions")
	expectStep(t, balancer("set server slow/one state ready"), shortStep(actionEnd, primary), false, "still draining")
	expectStep(t, r.openHAProxy(t, 9999, "slow"), r.stepInput(actionEnd, primary), true, "sends clients to")
}

// checkSlowLogins checks a pooler that handles one login at a time, and needs 300 ms for each. A
// PgBouncer process on a busy host does that, because it verifies passwords in its only thread.
func (r *testEnv) checkSlowLogins(t *testing.T, primary *patroni.Member) {
	var thread sync.Mutex
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		thread.Lock()
		defer thread.Unlock()
		time.Sleep(300 * time.Millisecond)
		return r.Client.DialContext(ctx, network, address)
	}
	settings := map[string]string{"address": r.appAddress(poolPort), "password": "hush", "database": "behind"}
	driver := must.Get(pgbouncer.Open(dial, settings))(t)
	expectStep(t, driver, r.stepInput(actionCheck, primary), true, "is ready to pause clients")
}

// observedConn calls beforeWrite with the data of each write.
type observedConn struct {
	net.Conn
	beforeWrite func(data []byte)
}

func (c observedConn) Write(data []byte) (int, error) {
	c.beforeWrite(data)
	return c.Conn.Write(data)
}

// checkParallelProbes checks that the end of a drain tests the databases at the same time. Otherwise
// each further database would add the duration of its test to the reported RTO.
func (r *testEnv) checkParallelProbes(t *testing.T, primary *patroni.Member) {
	meeting := make(chan struct{})
	var overlapped atomic.Bool
	awaitOtherProbe := func(data []byte) {
		if overlapped.Load() || !bytes.Contains(data, []byte("pg_is_in_recovery")) {
			return
		}
		select {
		case meeting <- struct{}{}:
		case <-meeting:
			overlapped.Store(true)
		case <-time.After(10 * time.Second):
		}
	}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := r.Client.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return observedConn{conn, awaitOtherProbe}, nil
	}
	settings := map[string]string{"address": r.appAddress(poolPort), "password": "hush", "database": "behind, named"}
	driver := must.Get(pgbouncer.Open(dial, settings))(t)
	expectStep(t, driver, r.stepInput(recovery.DrainEnd, primary), true, "sends clients to")
	must.Equal(t, overlapped.Load(), true, "the test queries overlapped")
}
