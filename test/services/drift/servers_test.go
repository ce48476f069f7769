//go:build integration

package drift

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/agent/task/memberconfig"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/memberdrift"
)

// pair is two hosts whose servers are read by the agent's code and compared by that of a witness,
// without the HTTP API in between. The first host has the primary.
type pair struct {
	hosts   [2]*lab.Host
	dirs    [2]string
	configs [2]memberconfig.Config
	node    *memlog.Node
}

func newPair(t *testing.T) *pair {
	l := lab.Open(t)
	p := &pair{node: memlog.New()}
	for i := range p.hosts {
		p.hosts[i] = l.AddHost(t, fmt.Sprint("h", i+1), 21+i)
		p.dirs[i] = filepath.Join(l.DataDir(), p.hosts[i].Name())
		p.hosts[i].Run(t, "install", "-d", "-o", "postgres", p.dirs[i])
		p.configs[i].KeyFile = writeKeyFile(t, p.dirs[i])
	}
	p.node.SetUpPatroni(t, cluster.FastFailoverOff)
	cfg := *p.node.State().Config
	spec := cfg.Clusters[0]
	spec.Members = spec.Members[:2]
	spec.Drift.Enabled = true
	cfg.Clusters = []cluster.ClusterSpec{spec}
	configure := witness.Configure{Config: cfg}
	for _, loss := range p.node.State().ConfigLosses(&cfg) {
		configure.ConfirmedLosses = append(configure.ConfirmedLosses, loss.Name)
	}
	p.node.Must(t, configure)
	return p
}

// collectReports returns a store with a new report from each host.
func (p *pair) collectReports(t *testing.T) *memberdrift.Store {
	store := memberdrift.NewStore()
	for i := range p.configs {
		must.Equal(t, len(p.configs[i].ValidationErrors()), 0)
		report := lab.WaitValue(t, lab.DefaultTimeout, "a report",
			func(ctx context.Context) (api.MemberConfigReport, error) {
				return p.configs[i].Collect(ctx, p.hosts[i].Name(), "demo")
			})
		must.Equal(t, strings.Contains(fmt.Sprint(report), secret), false, "the secret is in the report")
		must.Contain(t, fmt.Sprint(report.Sources), "version ")
		store.Record("demo", &report)
	}
	return store
}

// expectDifferences fails the test unless exactly the given items differ. It returns their values.
func (p *pair) expectDifferences(t *testing.T, want ...string) string {
	t.Helper()
	drift := p.collectReports(t).Drift(p.node.State(), p.node.DemoCluster().Spec)
	got := lab.Map(drift.Differences, func(d api.MemberDifference) string { return d.Item })
	must.Equal(t, fmt.Sprint(got, drift.Unknown), fmt.Sprint(want, []string{}), drift)
	return fmt.Sprint(drift.Differences)
}

// waitOutput repeats a command on a host until it succeeds and prints want.
func (p *pair) waitOutput(t *testing.T, i int, want string, argv ...string) {
	t.Helper()
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		return p.hosts[i].TryRun(ctx, argv...)
	}, want)
}

func TestRedis(t *testing.T) {
	p := newPair(t)
	for i, h := range p.hosts {
		socket := filepath.Join(p.dirs[i], "socket")
		h.MustStart(t, lab.Command{Argv: []string{
			"redis-server", "--dir", p.dirs[i], "--unixsocket", socket, "--bind", h.IP(), "--requirepass", secret,
			"--masterauth", secret, "--repl-diskless-sync-delay", "0",
		}})
		passwordFile := lab.WriteFile(t, p.dirs[i], "password", secret)
		p.configs[i].Redis = &memberconfig.Redis{Socket: socket, PasswordFile: passwordFile}
	}
	onReplica := func(want string, command ...string) {
		client := []string{"redis-cli", "-s", p.dirs[1] + "/socket", "-a", secret}
		p.waitOutput(t, 1, want, append(client, command...)...)
	}
	onReplica("OK", "replicaof", p.hosts[0].IP(), "6379")
	onReplica("master_link_status:up", "info", "replication")
	p.expectDifferences(t)
	onReplica("OK", "config", "set", "maxmemory-policy", "allkeys-lru", "masterauth", "12345678")
	values := p.expectDifferences(t, "redis:masterauth", "redis:maxmemory-policy")
	must.Contain(t, values, "allkeys-lru")
	must.Equal(t, strings.Contains(values, "12345678"), false, "a numeric password is in the report")
}

func TestMariaDB(t *testing.T) {
	p := newPair(t)
	for i, h := range p.hosts {
		options := []string{
			"--no-defaults", "--user=root", "--datadir=" + p.dirs[i] + "/data", "--tmpdir=" + p.dirs[i],
			"--innodb-log-file-size=4M",
		}
		h.Run(t, append([]string{"mariadb-install-db"}, append(options, "--skip-test-db")...)...)
		socket := filepath.Join(p.dirs[i], "socket")
		h.MustStart(t, lab.Command{Argv: append(append([]string{"mariadbd"}, options...), "--socket="+socket,
			"--bind-address="+h.IP(), fmt.Sprint("--server-id=", i+1), "--log-basename="+h.Name(), "--log-bin",
			"--log-slave-updates", "--skip-name-resolve", "--report-password="+secret)})
		p.configs[i].MariaDB = &memberconfig.MariaDB{Socket: socket}
	}
	run := func(i int, want, sql string) {
		p.waitOutput(t, i, want, "mariadb", "-S", p.dirs[i]+"/socket", "-e", sql)
	}
	run(0, "", "CREATE USER repl; GRANT REPLICATION SLAVE ON *.* TO repl; CREATE DATABASE shop;"+
		"SET GLOBAL event_scheduler = ON, GLOBAL rpl_semi_sync_master_enabled = ON")
	run(1, "", "SET GLOBAL read_only = ON, GLOBAL rpl_semi_sync_slave_enabled = ON; CHANGE MASTER TO "+
		"master_host = '"+p.hosts[0].IP()+"', master_user = 'repl', master_use_gtid = slave_pos; START SLAVE")
	run(1, "shop", "SHOW DATABASES")
	p.expectDifferences(t)
	run(1, "", "SET GLOBAL max_connections = 77, GLOBAL init_connect = 'SET @password = \""+secret+"\"'")
	must.Contain(t, p.expectDifferences(t, "mariadb:init_connect", "mariadb:max_connections"), "{pg2 [77]}")
}

func TestFailoverSlots(t *testing.T) {
	bin := lab.PostgresBinDir(t)
	if filepath.Base(filepath.Dir(bin)) < "17" {
		t.Skip("failover slots require PostgreSQL 17. Run this test with PEERS=trixie")
	}
	p := newPair(t)
	run := func(i int, script string) {
		must.Get(p.hosts[i].Exec(t.Context(), lab.Command{
			User: "postgres",
			Dir:  p.dirs[i],
			Env:  []string{"PGHOST=" + p.dirs[i], "PGDATA=data"},
			Argv: []string{"sh", "-ec", "PATH=" + bin + ":$PATH\n" + script},
		}))(t)
		p.configs[i].PostgreSQL = &memberconfig.PostgreSQL{SocketDir: p.dirs[i]}
	}
	waitFate := func(want, reason string) {
		lab.Wait(t, lab.DefaultTimeout, reason, func(context.Context) error {
			got := p.collectReports(t).LogicalSlots(p.node.State(), p.node.DemoCluster())
			return lab.CheckContains(fmt.Sprint(got), "cdc postgres pgoutput false "+want, reason)
		})
	}
	const start = `pg_ctl -l log -o "-k $PWD -c wal_level=logical -c hot_standby_feedback=on -c fsync=off" start`
	run(0, "initdb -N; "+start)
	run(1, "pg_basebackup -D data -N -c fast -R -C -S standby -d 'dbname=postgres host="+p.dirs[0]+"'; "+start)
	run(0, `psql -c "SELECT pg_create_logical_replication_slot('cdc', 'pgoutput', failover => true)"`)
	p.expectDifferences(t)
	waitFate("no", "check sync_replication_slots")
	run(1, `psql -c 'ALTER SYSTEM SET sync_replication_slots = on' -c 'SELECT pg_reload_conf()'`)
	waitFate("yes", "has a copy on pg2")
}
