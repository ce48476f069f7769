//go:build integration

package drain

import (
	"cmp"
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

const check, begin, end = "", recovery.DrainBegin, recovery.DrainEnd

var full = lab.IsFullRun()

func (r *rig) balancer(t *testing.T, port int, backend string) recovery.Driver {
	return must.Get(haproxy.Open(r.Client.DialContext, map[string]string{"address": r.at(port), "backend": backend}))(t)
}

// pooler has more settings as KEY=VALUE.
func (r *rig) pooler(t *testing.T, database string, more ...string) recovery.Driver {
	settings := map[string]string{"address": r.at(poolPort), "password": "hush", "database": database}
	for _, setting := range more {
		key, value, _ := strings.Cut(setting, "=")
		settings[key] = value
	}
	return must.Get(pgbouncer.Open(r.Client.DialContext, settings))(t)
}

// order is the bare switchover, which drains nothing.
func (r *rig) order(t *testing.T, to *patroni.Member) {
	t.Helper()
	r.WaitView(t, "full protection", protected)
	lab.Wait(t, lab.DefaultTimeout, "a switchover to "+to.Name, func(ctx context.Context) error {
		status, text, err := r.Client.APIClient(lab.DefaultTimeout, nil).Call(ctx, "POST", r.Nodes[0].URL()+"/v1/clusters/demo/switchover", `{"to":"`+to.Name+`","by":"alice","reason":"test","wait":"60s"}`, nil)
		return cmp.Or(err, lab.ErrorUnless(status/100 == 2, text))
	})
	lab.Wait(t, lab.DefaultTimeout, "writes on "+to.Name, func(ctx context.Context) error {
		status, text, _ := r.cluster.Get(ctx, to, "/primary", nil)
		return lab.ErrorUnless(status == 200, text)
	})
}

func TestDrains(t *testing.T) {
	r := newRig(t)
	first, second := r.cluster.Members[0], r.cluster.Members[1]
	balancer, pooler := r.balancer(t, 9999, "slow, quick, agent, name"), r.pooler(t, "named, behind", "drain_timeout=30s")

	t.Run("checks", func(t *testing.T) {
		w := r.work(check, first)
		must.NoError(t, r.writes(t.Context(), poolPort, "session", first))
		do(t, balancer, w, true, "is ready to redirect clients")
		do(t, pooler, w, true, "is ready to pause clients")
		do(t, r.balancer(t, 9998, "slow"), w, false, "level admin")
		do(t, r.balancer(t, 9999, "nothing"), w, false, "no servers were found in backend nothing")
		do(t, r.balancer(t, 9999, "blind"), w, false, "health check that passes only on the primary")
		do(t, r.pooler(t, "named", "user=viewer"), w, false, "admin_users")
		do(t, r.pooler(t, "named", "password=hush2"), w, false, "cannot log in")
		do(t, r.pooler(t, "nothing"), w, false, "no database nothing")
		do(t, r.pooler(t, "fixed"), w, false, "would not follow a switchover")
		do(t, r.pooler(t, "list"), w, false, "would send writes to a replica")
		do(t, r.balancer(t, 9999, "once"), w, false, "only at startup")
		do(t, r.balancer(t, 9999, "pooled"), w, false, "sessions from before an HAProxy reload")
		w.Poolers = []string{first.Host.IP() + ":6432"}
		do(t, r.balancer(t, 9999, "pooled"), w, true, "is ready to redirect clients")
		w.Remaining = lab.DefaultTimeout / 60 // This error is retried until the step's time is over.
		do(t, r.balancer(t, 9999, "port"), w, false, "must pass only on the primary")
		do(t, r.balancer(t, 9999, "unreachable"), w, false, "health check fails to connect")
	})

	t.Run("commands without effect", func(t *testing.T) { r.drainsWithoutEffect(t, first, second) })

	t.Run("a full session pool", func(t *testing.T) {
		conn := must.Get(r.connect(t.Context(), poolPort, "full"))(t)
		defer conn.Close(t.Context())
		must.Get(conn.Exec(t.Context(), insert))(t)
		do(t, r.pooler(t, "full"), r.work(end, first), true, "has reached max_db_connections")
	})

	t.Run("a long transaction", func(t *testing.T) {
		conn := must.Get(r.connect(t.Context(), poolPort, "behind"))(t)
		defer conn.Close(t.Context())
		must.Get(conn.Exec(t.Context(), "BEGIN; "+insert))(t)
		do(t, r.pooler(t, "behind", "drain_timeout=200ms"), r.work(begin, first), false, "1 transaction did not finish within 200ms")
		must.NoError(t, r.writes(t.Context(), poolPort, "behind", first))

		// A leader is deposed while its PAUSE waits.
		ctx, depose := context.WithCancel(t.Context())
		outcome := make(chan recovery.Outcome, 1)
		go func() { outcome <- pooler.RunStep(ctx, r.work(begin, first)) }()
		lab.WaitFor(t, lab.DefaultTimeout, "the pause", func() bool { return r.paused(t, "behind") })
		depose()
		if got := <-outcome; got.OK || r.paused(t, "behind") || r.paused(t, "named") {
			t.Fatalf("clients are held after %+v", got)
		}

		do(t, r.pooler(t, "behind", "drain_timeout=200ms", "on_drain_timeout=terminate"), r.work(begin, first), true, "will terminate 1 busy connection")
		if !r.paused(t, "behind") {
			t.Error("the pause has ended with the connection that asked for it")
		}
		do(t, pooler, r.work(end, nil), true, "has resumed its clients")
		must.Get(conn.Exec(t.Context(), "COMMIT"))(t)
	})

	t.Run("an end without a holder", func(t *testing.T) {
		do(t, balancer, r.work(begin, first), true, "no new sessions")
		if r.writes(t.Context(), slowPort, "postgres", first) == nil {
			t.Error("a drained server gets a client")
		}
		do(t, balancer, r.work(end, nil), true, "no longer draining any server")
		must.NoError(t, r.writes(t.Context(), slowPort, "postgres", first))
	})

	t.Run("a switchover", func(t *testing.T) {
		if full { // as shipped: the old address is still in its cache when the drain ends
			r.console(t, "SET dns_max_ttl = 15")
			defer r.console(t, "SET dns_max_ttl = 1")
		}
		stop := r.clients(t, "named", "named", "behind", "behind")
		for range 2 { // as a second leader would
			do(t, pooler, r.work(begin, first), true, "has paused its clients")
			do(t, balancer, r.work(begin, first), true, "no new sessions")
		}
		r.order(t, second)
		for range 2 {
			do(t, balancer, r.work(end, second), true, "sends clients to pg2")
			for _, port := range []int{slowPort, slowPort, quickPort, agentPort, namePort} {
				must.NoError(t, r.writes(t.Context(), port, "postgres", second))
			}
			do(t, pooler, r.work(end, second), true, "sends clients to pg2")
		}
		stop(second)
	})

	t.Run("the next move is followed without a drain", func(t *testing.T) {
		r.cluster.WaitHealthy(t)
		r.order(t, first)
		r.followed(t, first, quickPort, agentPort, namePort)
	})

	if full {
		do(t, balancer, r.work(end, first), true, "sends clients to pg1")
		t.Run("by plans", func(t *testing.T) { r.byPlans(t, first, second) })
	}
}

// byPlans leaves it all to the witnesses: moves there and back, and then a power loss.
func (r *rig) byPlans(t *testing.T, holder, other *patroni.Member) {
	declare := func(databases string) {
		r.ApplyConfig(t, r.cluster, r.bmcs, patroni.Policy{FastFailover: "off", ExtraYAML: fmt.Sprintf(`endpoints:
- {name: pool, driver: pgbouncer, cluster: demo, settings: {address: %q, password: hush, database: %q}}
- {name: proxy, driver: haproxy, cluster: demo, settings: {address: %q, backend: slow}}`, r.at(poolPort), databases, r.at(9999))})
	}
	whole := func() {
		r.cluster.WaitHealthy(t)
		r.WaitView(t, "full protection", protected)
	}
	for _, database := range []string{"behind", "named"} {
		declare(database)
		for range 4 {
			whole()
			r.followedThrough(t, database, holder)
			stop := r.clients(t, database, database)
			r.Ctl(t, "switchover", "demo", "--to", other.Name, "--by", "alice", "--reason", "test")
			must.NoError(t, r.writes(t.Context(), slowPort, "postgres", other))
			stop(other)
			holder, other = other, holder
		}
	}
	whole()
	holder.Host.KillAll(t)
	r.followed(t, other, slowPort)
}

// followedThrough waits until a database of PgBouncer that no drain has led does lead to a member.
func (r *rig) followedThrough(t *testing.T, database string, m *patroni.Member) {
	lab.Wait(t, lab.DefaultTimeout, database+" at "+m.Name, func(ctx context.Context) error { return r.writes(ctx, poolPort, database, m) })
}

func protected(v patroni.ClusterView) bool { return v.SurvivesHostFailure() }

// console speaks to PgBouncer by another client than the driver's.
func (r *rig) console(t *testing.T, order string) string {
	return r.Client.Run(t, lab.PostgresBinDir(t)+"/psql", "-Axc", order, "postgres://quorate:hush@"+r.at(poolPort)+"/pgbouncer")
}

func (r *rig) paused(t *testing.T, database string) bool {
	_, rest, _ := strings.Cut(r.console(t, "SHOW DATABASES"), "name|"+database+"\n")
	_, rest, _ = strings.Cut(rest, "paused|")
	return strings.HasPrefix(rest, "1")
}
