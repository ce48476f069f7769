//go:build integration

package postgresdriver

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/postgres"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// server is one PostgreSQL.
type server struct {
	*lab.Host
	t    *testing.T
	name string
	dir  string
}

// sh runs a script in its folder.
func (s *server) sh(script string) string {
	s.t.Helper()
	return strings.TrimSpace(must.Get(s.try(s.t.Context(), script, ""))(s.t))
}

func (s *server) try(ctx context.Context, script, stdin string) (string, error) {
	env := []string{"PATH=" + lab.PostgresBinDir(s.t) + ":/usr/bin:/bin", "PGDATA=" + s.dir + "/data", "PGHOST=" + s.dir, "PGTZ=UTC"}
	return s.Exec(ctx, lab.Command{User: "postgres", Dir: s.dir, Env: env, Stdin: stdin, Argv: []string{"/bin/bash", "-ec", script}})
}

const psql = "psql -qAt -v ON_ERROR_STOP=1"

func (s *server) sql(text string) string {
	s.t.Helper()
	return strings.TrimSpace(must.Get(s.try(s.t.Context(), psql, text))(s.t))
}

// until waits for a condition in SQL.
func (s *server) until(condition string) {
	s.t.Helper()
	lab.WaitText(s.t, lab.DefaultTimeout, func(ctx context.Context) (string, error) { return s.try(ctx, psql, "SELECT 'is ' || ("+condition+")") }, "is true")
}

// set changes a setting, and waits until a new session has it.
func (s *server) set(name, value string) {
	s.t.Helper()
	s.sql(fmt.Sprintf("ALTER SYSTEM SET %s = '%s'; SELECT pg_reload_conf()", name, value))
	s.until(fmt.Sprintf("current_setting('%s') = '%s'", name, value))
}

func (s *server) start() {
	s.t.Helper()
	s.sh("rm -f data/postmaster.pid .s.*; pg_ctl -w -t 120 -l log -o \"-k $PGHOST\" start")
}

// follow starts it as a standby of another.
func (s *server) follow(primary *server) {
	s.t.Helper()
	s.sh(fmt.Sprintf(`touch data/standby.signal; echo "primary_conninfo = 'host=%s dbname=postgres application_name=%s'" >data/postgresql.auto.conf`, primary.IP(), s.name))
	s.start()
}

// group is servers of which the first is primary, and one witness with the driver.
type group struct {
	*memlog.Node
	t       *testing.T
	lab     *lab.Lab
	client  *lab.Host
	servers []*server
	driver  *postgres.Driver
	state   atomic.Pointer[witness.State] // of the log, with the execution
	run     recovery.Execution
}

func (g *group) State() *witness.State { return g.state.Load() }

func newGroup(t *testing.T, size int, settings map[string]string) *group {
	t.Parallel()
	g := &group{Node: memlog.New(), t: t, lab: lab.Open(t)}
	g.client = g.lab.AddHost(t, "w1", 11)
	cfg := witness.Config{Clusters: []cluster.ClusterSpec{{Name: "demo", Kind: patroni.Name, Fencing: cluster.FencingNone}}}
	for i := range size {
		name := fmt.Sprint("pg", i+1)
		s := &server{g.lab.AddHost(t, name, 21+i), t, name, filepath.Join(g.lab.DataDir(), name)}
		s.Run(t, "install", "-d", "-o", "postgres", s.dir)
		if g.servers = append(g.servers, s); i > 0 {
			s.sh("pg_basebackup -N -c fast -D data -h " + g.servers[0].dir)
			s.follow(g.servers[0])
		} else {
			s.sh(`initdb -N --locale C -E UTF8 -A trust
				printf '%s\n' "listen_addresses = '*'" 'fsync = off' 'shared_buffers = 4MB' 'wal_level = logical' 'wal_keep_size = 128MB' 'hot_standby_feedback = on' \
					'wal_retrieve_retry_interval = 200ms' 'dynamic_shared_memory_type = mmap' 'wal_log_hints = on' >>data/postgresql.conf
				printf '%s\n' 'host all quorate all scram-sha-256' 'host all,replication postgres all trust' >>data/pg_hba.conf`)
			s.start()
			s.sql(lab.ReadExample(t, "measuring/postgres.sql") +
				"CREATE TABLE orders AS SELECT n, now() AS at FROM generate_series(1, 100) n; GRANT SELECT ON orders TO quorate_reader")
		}
		cfg.Hosts = append(cfg.Hosts, host.Host{Name: name, Addresses: []string{s.IP()}})
		cfg.Clusters[0].Members = append(cfg.Clusters[0].Members, cluster.MemberSpec{Name: name, Host: name})
	}
	g.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel}, witness.Configure{Config: cfg}, cluster.LeaseGrant{ID: 1, TTL: 3600}, memlog.CreateTxn("/service/demo/leader", "pg1", 1))
	g.run = recovery.Execution{ID: 1, State: recovery.Running, Targets: []recovery.ClusterTarget{{Cluster: "demo", From: "pg1", Epoch: 1}}}
	g.publish()
	g.driver = must.Get(g.driverWith(settings))(t)
	must.Run(t, func(ctx context.Context) error { g.driver.Run(ctx); return nil })
	lab.WaitFor(t, lab.DefaultTimeout, "all standbys in step", func() bool {
		all := g.driver.StandbyLags()
		for _, s := range all {
			if !s.Measured || s.IneligibleReason != "" {
				return false
			}
		}
		return len(all) == size-1
	})
	g.servers[0].until("SELECT max(n) > 5 FROM quorate.marker")
	return g
}

func (g *group) driverWith(settings map[string]string) (*postgres.Driver, error) {
	all := map[string]string{"password": "change me", "database": "postgres", "interval": "200ms"}
	maps.Copy(all, settings)
	return postgres.Open(synthetic.Env{Node: g, Dial: g.client.DialContext}, &recovery.EndpointSpec{Cluster: "demo"}, all)
}

// publish shows the driver the log and the execution as they are now.
func (g *group) publish() {
	s, run := memlog.RoundTripState(g.t, g.Node.State()), g.run
	must.NoError(g.t, s.State.Load([]*recovery.Execution{&run}, nil))
	g.state.Store(s)
}

// step notes one that has ended now.
func (g *group) step(spec recovery.StepSpec, began entry.Time, epoch uint64, o recovery.Outcome) {
	spec.Cluster = "demo"
	g.run.Steps = append(g.run.Steps, &recovery.Step{StepSpec: spec, State: recovery.Done, Started: began, Ended: g.now(), Epoch: epoch, From: "pg1", Outcome: o})
	g.publish()
}

func (g *group) now() entry.Time { return g.ElapsedAt(time.Now()) }

// promote is a step of a kind that moves the cluster.
func (g *group) promote(kind string, s *server) {
	began, epoch := g.now(), g.DemoCluster().Epoch
	s.sh("pg_ctl -w -t 120 promote")
	g.ExpireLease(g.t, int64(epoch))
	g.Must(g.t, cluster.LeaseGrant{ID: int64(epoch + 1), TTL: 3600}, memlog.CreateTxn("/service/demo/leader", s.name, int64(epoch+1)))
	g.step(recovery.StepSpec{Kind: kind}, began, epoch, recovery.Outcome{})
}

// do does a step again until it is refused by a rule, or by none, and has some words: on a busy machine the first try may meet another.
// A verify of rejoin ends only at its time limit.
func (g *group) do(spec recovery.StepSpec, rule string, says ...string) recovery.Outcome {
	g.t.Helper()
	began, limit := g.now(), time.Second
	o := lab.WaitValue(g.t, lab.DefaultTimeout, "the outcome "+cmp.Or(rule, "ok"), func(ctx context.Context) (recovery.Outcome, error) {
		limit *= 2
		ctx, cancel := context.WithTimeout(ctx, map[bool]time.Duration{true: limit, false: time.Minute}[rule == "rejoin.verified"])
		defer cancel()
		o := g.driver.RunStep(ctx, recovery.StepInput{Execution: 1, Mode: cmp.Or(g.run.Mode, recovery.ModePlanned), Step: spec, Remaining: time.Minute, Target: recovery.MemberLocation{Member: spec.To}})
		return o, cmp.Or(lab.ErrorUnless(o.Rule == rule && o.OK == (rule == ""), o), lab.CheckContains(fmt.Sprint(o.Text, o.Findings), says...))
	})
	g.t.Logf("%s: %s", spec.Kind, o.Text)
	g.step(spec, began, 0, o)
	return o
}

func (g *group) check(to, rule string, says ...string) recovery.Outcome {
	g.t.Helper()
	return g.do(recovery.StepSpec{Kind: recovery.StepCheck, To: to}, rule, says...)
}

func (g *group) verify(checks, rule string, says ...string) recovery.Outcome {
	g.t.Helper()
	return g.do(recovery.StepSpec{Kind: recovery.StepVerify, Checks: strings.Fields(checks)}, rule, says...)
}

// writes waits until the synthetic client has had some more confirmed.
func (s *server) writes() {
	s.t.Helper()
	s.until("SELECT max(n) > 5 + " + s.sql("SELECT max(n) FROM quorate.marker") + " FROM quorate.marker")
}
