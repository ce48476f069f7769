//go:build integration

package postgresdriver

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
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

// server is one PostgreSQL server on its own host.
type server struct {
	*lab.Host
	t    *testing.T
	name string
	dir  string
}

// runScript runs a shell script in the server's directory and returns its trimmed output. An error
// ends the test.
func (s *server) runScript(script string) string {
	s.t.Helper()
	return strings.TrimSpace(must.Get(s.tryScript(s.t.Context(), script, ""))(s.t))
}

// tryScript runs a shell script as the user postgres, with the environment variables that point the
// PostgreSQL tools to this server.
func (s *server) tryScript(ctx context.Context, script, stdin string) (string, error) {
	env := []string{
		"PATH=" + lab.PostgresBinDir(s.t) + ":/usr/bin:/bin",
		"PGDATA=" + s.dir + "/data",
		"PGHOST=" + s.dir,
		"PGTZ=UTC",
	}
	return s.Exec(ctx, lab.Command{
		User:  "postgres",
		Dir:   s.dir,
		Env:   env,
		Stdin: stdin,
		Argv:  []string{"/bin/bash", "-ec", script},
	})
}

const psqlCommand = "psql -qAt -v ON_ERROR_STOP=1"

func (s *server) runSQL(text string) string {
	s.t.Helper()
	return strings.TrimSpace(must.Get(s.tryScript(s.t.Context(), psqlCommand, text))(s.t))
}

// waitUntilTrue waits until an SQL expression is true.
func (s *server) waitUntilTrue(condition string) {
	s.t.Helper()
	lab.WaitText(s.t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		return s.tryScript(ctx, psqlCommand, "SELECT 'is ' || ("+condition+")")
	}, "is true")
}

// setParameter changes a server setting, and waits until a new session sees the new value.
func (s *server) setParameter(name, value string) {
	s.t.Helper()
	s.runSQL(fmt.Sprintf("ALTER SYSTEM SET %s = '%s'; SELECT pg_reload_conf()", name, value))
	s.waitUntilTrue(fmt.Sprintf("current_setting('%s') = '%s'", name, value))
}

// start starts PostgreSQL, after removing the PID file and the socket that a killed server leaves
// behind.
func (s *server) start() {
	s.t.Helper()
	s.runScript("rm -f data/postmaster.pid .s.*; pg_ctl -w -t 120 -l log -o \"-k $PGHOST\" start")
}

// startAsStandbyOf starts the server as a streaming standby of primary.
func (s *server) startAsStandbyOf(primary *server) {
	s.t.Helper()
	s.runScript(fmt.Sprintf(`touch data/standby.signal; echo "primary_conninfo = 'host=%s dbname=postgres `+
		`application_name=%s'" >data/postgresql.auto.conf`, primary.IP(), s.name))
	s.start()
}

// group is a set of PostgreSQL servers, of which the first starts as the primary, and one in-memory
// witness that runs the driver under test.
type group struct {
	*memlog.Node
	t       *testing.T
	lab     *lab.Lab
	client  *lab.Host
	servers []*server
	driver  *postgres.Driver
	// dial is used by the drivers that openDriver returns.
	dial func(ctx context.Context, network, address string) (net.Conn, error)
	// stopDriver ends the test writes.
	stopDriver func()
	// state is what the driver sees: the state of the Raft log, with the execution added.
	state     atomic.Pointer[witness.State]
	execution recovery.Execution
}

// State returns the state that publishState stored last. It hides the method of the embedded Node,
// so that the driver also sees the execution.
func (g *group) State() *witness.State { return g.state.Load() }

// newGroup marks the test as parallel, starts size servers, and runs the driver with the given
// settings. It returns when every standby is eligible for promotion and the driver's synthetic
// client is writing.
func newGroup(t *testing.T, size int, settings map[string]string) *group {
	t.Parallel()
	g := &group{Node: memlog.New(), t: t, lab: lab.Open(t)}
	g.client = g.lab.AddHost(t, "w1", 11)
	g.dial = g.client.DialContext
	cfg := witness.Config{
		Clusters: []cluster.ClusterSpec{{Name: "demo", Kind: patroni.Name, Fencing: cluster.FencingNone}},
	}
	for i := range size {
		name := fmt.Sprint("pg", i+1)
		s := &server{g.lab.AddHost(t, name, 21+i), t, name, filepath.Join(g.lab.DataDir(), name)}
		s.Run(t, "install", "-d", "-o", "postgres", s.dir)
		g.servers = append(g.servers, s)
		if i > 0 {
			s.runScript("pg_basebackup -N -c fast -D data -h " + g.servers[0].dir)
			s.startAsStandbyOf(g.servers[0])
		} else {
			s.runScript(`initdb -N --locale C -E UTF8 -A trust
				printf '%s\n' "listen_addresses = '*'" 'fsync = off' 'shared_buffers = 4MB' 'wal_level = logical' 'wal_keep_size = 128MB' 'hot_standby_feedback = on' \
					'wal_retrieve_retry_interval = 200ms' 'dynamic_shared_memory_type = mmap' 'wal_log_hints = on' >>data/postgresql.conf
				printf '%s\n' 'host all quorate all scram-sha-256' 'host all,replication postgres all trust' >>data/pg_hba.conf`)
			s.start()
			s.runSQL(lab.ReadExample(t, "measuring/postgres.sql") +
				"CREATE TABLE orders AS SELECT n, now() AS at FROM generate_series(1, " +
				"100) n; GRANT SELECT ON orders TO quorate_reader")
		}
		cfg.Hosts = append(cfg.Hosts, host.Host{Name: name, Addresses: []string{s.IP()}})
		cfg.Clusters[0].Members = append(cfg.Clusters[0].Members, cluster.MemberSpec{Name: name, Host: name})
	}
	g.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel}, witness.Configure{Config: cfg},
		cluster.LeaseGrant{ID: 1, TTL: 3600}, memlog.CreateTxn("/service/demo/leader", "pg1", 1))
	g.execution = recovery.Execution{
		ID:      1,
		State:   recovery.Running,
		Targets: []recovery.ClusterTarget{{Cluster: "demo", From: "pg1", Epoch: 1}},
	}
	g.publishState()
	g.driver = must.Get(g.openDriver(settings))(t)
	g.stopDriver = must.Run(t, func(ctx context.Context) error { g.driver.Run(ctx); return nil })
	lab.WaitFor(t, lab.DefaultTimeout, "all standbys in step", func() bool {
		all := g.driver.StandbyLags()
		for _, s := range all {
			if !s.Measured || s.IneligibleReason != "" {
				return false
			}
		}
		return len(all) == size-1
	})
	g.servers[0].waitUntilTrue("SELECT max(n) > 5 FROM quorate.marker")
	return g
}

// openDriver opens a driver with the default settings of these tests, overridden by settings.
func (g *group) openDriver(settings map[string]string) (*postgres.Driver, error) {
	all := map[string]string{"password": "change me", "database": "postgres", "interval": "200ms"}
	maps.Copy(all, settings)
	return postgres.Open(synthetic.Env{Node: g, Dial: g.dial}, &recovery.EndpointSpec{Cluster: "demo"}, all)
}

// publishState makes the current Raft log state and the current execution visible to the driver.
func (g *group) publishState() {
	s := memlog.RoundTripState(g.t, g.Node.State())
	run := g.execution
	must.NoError(g.t, s.State.Load([]*recovery.Execution{&run}, nil))
	g.state.Store(s)
}

// recordStep adds a step that has just ended to the execution, and publishes the state.
func (g *group) recordStep(spec recovery.StepSpec, began entry.Time, epoch uint64, outcome recovery.Outcome) {
	spec.Cluster = "demo"
	g.execution.Steps = append(g.execution.Steps, &recovery.Step{
		StepSpec: spec,
		State:    recovery.Done,
		Started:  began,
		Ended:    g.now(),
		Epoch:    epoch,
		From:     "pg1",
		Outcome:  outcome,
	})
	g.publishState()
}

func (g *group) now() entry.Time { return g.ElapsedAt(time.Now()) }

// promoteServer promotes s, gives it the leader key in the next epoch, and records a step of the
// given kind, which is a switchover or a failover.
func (g *group) promoteServer(kind string, s *server) {
	began, epoch := g.now(), g.DemoCluster().Epoch
	s.runScript("pg_ctl -w -t 120 promote")
	g.ExpireLease(g.t, int64(epoch))
	g.Must(g.t, cluster.LeaseGrant{ID: int64(epoch + 1), TTL: 3600},
		memlog.CreateTxn("/service/demo/leader", s.name, int64(epoch+1)))
	g.recordStep(recovery.StepSpec{Kind: kind}, began, epoch, recovery.Outcome{})
}

// expectOutcome repeats a step until its outcome names wantRule and contains every string in
// wantText, and then records the step. An empty wantRule means that the step must succeed. The step
// is repeated because on a busy machine the first attempt may violate a different rule.
func (g *group) expectOutcome(spec recovery.StepSpec, wantRule string, wantText ...string) recovery.Outcome {
	g.t.Helper()
	began, limit := g.now(), time.Second
	outcome := lab.WaitValue(g.t, lab.DefaultTimeout, "the outcome "+cmp.Or(wantRule, "ok"),
		func(ctx context.Context) (recovery.Outcome, error) {
			limit *= 2
			timeout := time.Minute
			if wantRule == "rejoin.verified" {
				// A failing rejoin check ends only at its time limit, so the limit starts short.
				timeout = limit
			}
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			outcome := g.driver.RunStep(ctx, recovery.StepInput{
				Execution: 1,
				Mode:      cmp.Or(g.execution.Mode, recovery.ModePlanned),
				Step:      spec,
				Remaining: time.Minute,
				Target:    recovery.MemberLocation{Member: spec.To},
			})
			isExpected := outcome.Rule == wantRule && outcome.OK == (wantRule == "")
			if err := lab.ErrorUnless(isExpected, outcome); err != nil {
				return outcome, err
			}
			return outcome, lab.CheckContains(fmt.Sprint(outcome.Text, outcome.Findings), wantText...)
		})
	g.t.Logf("%s: %s", spec.Kind, outcome.Text)
	g.recordStep(spec, began, 0, outcome)
	return outcome
}

// expectCheck is expectOutcome for a step that checks whether the member named to can be promoted.
func (g *group) expectCheck(to, wantRule string, wantText ...string) recovery.Outcome {
	g.t.Helper()
	return g.expectOutcome(recovery.StepSpec{Kind: recovery.StepCheck, To: to}, wantRule, wantText...)
}

// expectVerify is expectOutcome for a verify step. The names in checks are separated by spaces.
func (g *group) expectVerify(checks, wantRule string, wantText ...string) recovery.Outcome {
	g.t.Helper()
	return g.expectOutcome(recovery.StepSpec{Kind: recovery.StepVerify, Checks: strings.Fields(checks)}, wantRule,
		wantText...)
}

// waitForWrites waits until the driver's synthetic client has committed more than five further
// writes on this server.
func (s *server) waitForWrites() {
	s.t.Helper()
	s.waitUntilTrue("SELECT max(n) > 5 + " + s.runSQL("SELECT max(n) FROM quorate.marker") + " FROM quorate.marker")
}
