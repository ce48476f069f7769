//go:build integration

package drain

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/haproxy"
	"github.com/quorate/quorate/witness/recovery/pgbouncer"
)

// These are the actions of a plan step. A check step has no action.
const (
	actionCheck = ""
	actionBegin = recovery.DrainBegin
	actionEnd   = recovery.DrainEnd
)

var isFullRun = lab.IsFullRun()

// openHAProxy returns an HAProxy driver for the given backends, which uses the runtime API at the
// given port.
func (r *testEnv) openHAProxy(t *testing.T, port int, backend string) recovery.Driver {
	return must.Get(haproxy.Open(r.Client.DialContext, map[string]string{
		"address": r.appAddress(port),
		"backend": backend,
	}))(t)
}

// openPgBouncer returns a PgBouncer driver for the given databases. Each element of more is an
// additional setting in the form KEY=VALUE.
func (r *testEnv) openPgBouncer(t *testing.T, database string, more ...string) recovery.Driver {
	settings := map[string]string{"address": r.appAddress(poolPort), "password": "hush", "database": database}
	for _, setting := range more {
		key, value, _ := strings.Cut(setting, "=")
		settings[key] = value
	}
	return must.Get(pgbouncer.Open(r.Client.DialContext, settings))(t)
}

// switchOver requests a plain switchover through the API, which drains nothing, and waits until the
// target is the primary.
func (r *testEnv) switchOver(t *testing.T, to *patroni.Member) {
	t.Helper()
	r.WaitView(t, "full protection", isProtected)
	lab.Wait(t, lab.DefaultTimeout, "a switchover to "+to.Name, func(ctx context.Context) error {
		status, text, err := r.Client.APIClient(lab.DefaultTimeout, nil).Call(ctx, "POST",
			r.Nodes[0].URL()+"/v1/clusters/demo/switchover",
			`{"to":"`+to.Name+`","by":"alice","reason":"test","wait":"60s"}`, nil)
		if err != nil {
			return err
		}
		return lab.ErrorUnless(status/100 == 2, text)
	})
	// Patroni 4 can return 200 for /primary while PostgreSQL is still in recovery. The role in the
	// response changes only after the promotion.
	lab.Wait(t, lab.DefaultTimeout, "writes on "+to.Name, func(ctx context.Context) error {
		status, text, _ := r.cluster.Get(ctx, to, "/primary", nil)
		hasPrimaryRole := strings.Contains(text, `"role": "primary"`) || strings.Contains(text, `"role": "master"`)
		return lab.ErrorUnless(status == 200 && hasPrimaryRole, text)
	})
}

// TestDrains runs the check and drain steps of the HAProxy and PgBouncer drivers directly. A full
// run also lets the witnesses execute them as part of recovery plans.
func TestDrains(t *testing.T) {
	r := newTestEnv(t)
	first, second := r.cluster.Members[0], r.cluster.Members[1]
	balancer, pooler := r.openHAProxy(t, 9999, "slow, quick, agent, name"), r.openPgBouncer(t, "named, behind",
		"drain_timeout=30s")

	t.Run("checks", func(t *testing.T) {
		input := r.stepInput(actionCheck, first)
		must.NoError(t, r.checkWriteReaches(t.Context(), poolPort, "session", first))
		expectStep(t, balancer, input, true, "is ready to redirect clients")
		expectStep(t, pooler, input, true, "is ready to pause clients")
		expectStep(t, r.openHAProxy(t, 9998, "slow"), input, false, "level admin")
		expectStep(t, r.openHAProxy(t, 9999, "nothing"), input, false, "no servers were found in backend nothing")
		expectStep(t, r.openHAProxy(t, 9999, "blind"), input, false, "health check that passes only on the primary")
		expectStep(t, r.openPgBouncer(t, "named", "user=viewer"), input, false, "admin_users")
		expectStep(t, r.openPgBouncer(t, "named", "password=hush2"), input, false, "cannot log in")
		expectStep(t, r.openPgBouncer(t, "nothing"), input, false, "no database nothing")
		expectStep(t, r.openPgBouncer(t, "fixed"), input, false, "would not follow a switchover")
		expectStep(t, r.openPgBouncer(t, "list"), input, false, "would receive writes even as a replica")
		expectStep(t, r.openHAProxy(t, 9999, "once"), input, false, "only at startup")
		expectStep(t, r.openHAProxy(t, 9999, "pooled"), input, false, "from before an HAProxy reload")
		input.Poolers = []string{first.Host.IP() + ":6432"}
		expectStep(t, r.openHAProxy(t, 9999, "pooled"), input, true, "is ready to redirect clients")
		input.Remaining = lab.DefaultTimeout / 60 // This error is retried until the step's time is over.
		expectStep(t, r.openHAProxy(t, 9999, "port"), input, false, "passes only on the primary, for example")
		expectStep(t, r.openHAProxy(t, 9999, "unreachable"), input, false, "health check cannot connect")
	})

	t.Run("commands without effect", func(t *testing.T) { r.checkIgnoredCommandsFail(t, first, second) })

	t.Run("a full session pool", func(t *testing.T) {
		conn := must.Get(r.connectToApp(t.Context(), poolPort, "full"))(t)
		defer conn.Close(t.Context())
		must.Get(conn.Exec(t.Context(), insertSQL))(t)
		expectStep(t, r.openPgBouncer(t, "full"), r.stepInput(actionEnd, first), true, "has reached max_db_connections")
	})

	t.Run("a long transaction", func(t *testing.T) {
		conn := must.Get(r.connectToApp(t.Context(), poolPort, "behind"))(t)
		defer conn.Close(t.Context())
		must.Get(conn.Exec(t.Context(), "BEGIN; "+insertSQL))(t)
		expectStep(t, r.openPgBouncer(t, "behind", "drain_timeout=200ms"), r.stepInput(actionBegin, first), false,
			"1 transaction did not finish within 200ms")
		must.NoError(t, r.checkWriteReaches(t.Context(), poolPort, "behind", first))

		// The Raft leader loses its leadership while its PAUSE command is waiting.
		ctx, depose := context.WithCancel(t.Context())
		outcome := make(chan recovery.Outcome, 1)
		go func() { outcome <- pooler.RunStep(ctx, r.stepInput(actionBegin, first)) }()
		lab.WaitFor(t, lab.DefaultTimeout, "the pause", func() bool { return r.isPaused(t, "behind") })
		depose()
		if got := <-outcome; got.OK || r.isPaused(t, "behind") || r.isPaused(t, "named") {
			t.Fatalf("the drain succeeded or clients are still paused after %+v", got)
		}

		expectStep(t, r.openPgBouncer(t, "behind", "drain_timeout=200ms", "on_drain_timeout=terminate"),
			r.stepInput(actionBegin, first), true, "will terminate 1 busy connection")
		if !r.isPaused(t, "behind") {
			t.Error("the pause has ended with the connection that asked for it")
		}
		expectStep(t, pooler, r.stepInput(actionEnd, nil), true, "has resumed its clients")
		must.Get(conn.Exec(t.Context(), "COMMIT"))(t)
	})

	t.Run("ending a drain without a primary", func(t *testing.T) {
		expectStep(t, balancer, r.stepInput(actionBegin, first), true, "no new sessions")
		if r.checkWriteReaches(t.Context(), slowPort, "postgres", first) == nil {
			t.Error("a drained server gets a client")
		}
		expectStep(t, balancer, r.stepInput(actionEnd, nil), true, "no longer draining any server")
		must.NoError(t, r.checkWriteReaches(t.Context(), slowPort, "postgres", first))
	})

	t.Run("a switchover", func(t *testing.T) {
		// With PgBouncer's default, the old address is still in its DNS cache when the drain ends.
		if isFullRun {
			r.runPgBouncerCommand(t, "SET dns_max_ttl = 15")
			defer r.runPgBouncerCommand(t, "SET dns_max_ttl = 1")
		}
		stop := r.startClients(t, "named", "named", "behind", "behind")
		for range 2 { // A new Raft leader would repeat the steps.
			expectStep(t, pooler, r.stepInput(actionBegin, first), true, "has paused its clients")
			expectStep(t, balancer, r.stepInput(actionBegin, first), true, "no new sessions")
		}
		r.switchOver(t, second)
		for range 2 {
			expectStep(t, balancer, r.stepInput(actionEnd, second), true, "sends clients to pg2")
			for _, port := range []int{slowPort, slowPort, quickPort, agentPort, namePort} {
				must.NoError(t, r.checkWriteReaches(t.Context(), port, "postgres", second))
			}
			expectStep(t, pooler, r.stepInput(actionEnd, second), true, "sends clients to pg2")
		}
		stop(second)
	})

	t.Run("the next move is followed without a drain", func(t *testing.T) {
		r.cluster.WaitHealthy(t)
		r.switchOver(t, first)
		r.waitForHAProxyRoute(t, first, quickPort, agentPort, namePort)
	})

	if isFullRun {
		expectStep(t, balancer, r.stepInput(actionEnd, first), true, "sends clients to pg1")
		t.Run("by plans", func(t *testing.T) { r.switchOverWithPlans(t, first, second) })
	}
}

// switchOverWithPlans lets the witnesses drain the endpoints automatically, during several
// switchovers in both directions and then after a power loss.
func (r *testEnv) switchOverWithPlans(t *testing.T, primary, other *patroni.Member) {
	configureEndpoints := func(databases string) {
		r.ApplyConfig(t, r.cluster, r.bmcs, patroni.Policy{FastFailover: "off", ExtraYAML: fmt.Sprintf(`endpoints:
- {name: pool, driver: pgbouncer, cluster: demo, settings: {address: %q, password: hush, database: %q}}
- {name: proxy, driver: haproxy, cluster: demo, settings: {address: %q, backend: slow}}`,
			r.appAddress(poolPort), databases, r.appAddress(9999))})
	}
	waitUntilHealthy := func() {
		r.cluster.WaitHealthy(t)
		r.WaitView(t, "full protection", isProtected)
	}
	for _, database := range []string{"behind", "named"} {
		configureEndpoints(database)
		for range 4 {
			waitUntilHealthy()
			r.waitForPoolerRoute(t, database, primary)
			stop := r.startClients(t, database, database)
			r.Ctl(t, "switchover", "demo", "--to", other.Name, "--by", "alice", "--reason", "test")
			must.NoError(t, r.checkWriteReaches(t.Context(), slowPort, "postgres", other))
			stop(other)
			primary, other = other, primary
		}
	}
	r.checkRestartsKeepManualPause(t, "named")
	waitUntilHealthy()
	primary.Host.KillAll(t)
	r.waitForHAProxyRoute(t, other, slowPort)
}

// checkRestartsKeepManualPause restarts each witness while an operator has paused the database. A
// witness replays its Raft log when it starts, and must not act on the earlier drains in that log.
func (r *testEnv) checkRestartsKeepManualPause(t *testing.T, database string) {
	r.runPgBouncerCommand(t, "PAUSE "+database)
	for _, n := range r.Nodes {
		n.Kill()
		r.Start(t, n)
		r.WaitUpToDate(t)
		if !r.isPaused(t, database) {
			t.Fatalf("the restart of %s has resumed the database %s", n.Name, database)
		}
	}
	r.runPgBouncerCommand(t, "RESUME "+database)
}

// waitForPoolerRoute waits until a PgBouncer database leads to the member, without the help of a
// drain step.
func (r *testEnv) waitForPoolerRoute(t *testing.T, database string, m *patroni.Member) {
	lab.Wait(t, lab.DefaultTimeout, database+" at "+m.Name, func(ctx context.Context) error {
		return r.checkWriteReaches(ctx, poolPort, database, m)
	})
}

func isProtected(v patroni.ClusterView) bool { return v.SurvivesHostFailure() }

// runPgBouncerCommand runs a command on PgBouncer's admin console with psql, independently of the
// driver, and returns its output.
func (r *testEnv) runPgBouncerCommand(t *testing.T, command string) string {
	return r.Client.Run(t, lab.PostgresBinDir(t)+"/psql", "-Axc", command,
		"postgres://quorate:hush@"+r.appAddress(poolPort)+"/pgbouncer")
}

// isPaused reports whether PgBouncer lists the database as paused.
func (r *testEnv) isPaused(t *testing.T, database string) bool {
	_, rest, _ := strings.Cut(r.runPgBouncerCommand(t, "SHOW DATABASES"), "name|"+database+"\n")
	_, rest, _ = strings.Cut(rest, "paused|")
	return strings.HasPrefix(rest, "1")
}
