//go:build integration

package runbook

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/health"
)

// member is one database server. Its functions use a Unix socket, so they do not depend on the
// witnesses or on the network.
type member struct {
	name, site string
	host       *lab.Host
	bmc        *lab.BMC
	peer       *member
	// patroniConfig is the path of patroni.yml, or "" for Redis.
	patroniConfig string

	// start starts the member's software after a boot.
	start func(t *testing.T)
	// write stores a value with the given size in bytes. It fails unless the member is a primary.
	write func(ctx context.Context, size int) error
	// checkReplicates fails unless the member receives changes from a primary.
	checkReplicates func(ctx context.Context) error
}

// database is a cluster with one member at site1 and one at site2.
type database struct {
	name      string
	members   []*member
	witnesses *lab.WitnessCluster
}

const configTemplate = `
sites: [{name: site1}, {name: site2}, {name: site3}]
hosts:
%sdevices:
%sclusters:
- name: orders
  kind: patroni
  depends_on: [cache]
  approval: overrides
  power_on: manual
  fence_window: 1s
  members: [{name: pg3, host: db3}, {name: pg4, host: db4}]
- name: cache
  kind: lease
  ttl: 8s
  max_lag_time: 8s
  power_on: manual
  fence_window: 1s
  members: [{name: a, host: h1, port: 6379}, {name: b, host: h2, port: 6379}]
plans:
- {name: move-cache, clusters: [cache]}
- name: evacuate
  clusters: [cache, orders]
  steps:
  - {id: cache, kind: switchover, cluster: cache}
  - {id: orders, kind: switchover, cluster: orders}
  - {id: works, kind: approve, message: the checkout works}
third_parties: [{name: sso, contact: support@example.com}]
services: [{name: checkout, owner: payments-team, rto: 2m, depends_on: [cluster:orders, third-party:sso]}]
`

// startDatabases starts the witnesses, the Redis pair cache and the Patroni cluster orders. It
// returns when both clusters are healthy.
func startDatabases(t *testing.T) (cache, orders *database) {
	l := lab.Open(t)
	witnesses := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig + lab.EtcdConfig})
	cache = &database{name: "cache", witnesses: witnesses}
	for _, m := range pairs.NewMembers(t, l) {
		cache.members = append(cache.members, newRedisMember(t, witnesses, m))
	}
	orders = &database{name: "orders", witnesses: witnesses}
	postgres := patroni.NewCluster(t, l, witnesses.Client, patroni.Settings{
		Endpoints:  witnesses.Addrs(lab.EtcdPort),
		Scope:      orders.name,
		Size:       2,
		HostOffset: 2,
		LoopWait:   2,
		SmallWAL:   true,
	})
	for _, m := range postgres.Members {
		orders.members = append(orders.members, newPatroniMember(postgres, m))
	}
	hosts, devices := "", ""
	for i, d := range []*database{cache, orders} {
		for j, m := range d.members {
			m.site = fmt.Sprint("site", j+1)
			m.peer = d.members[1-j]
			m.bmc = l.AddBMC(t, 2*i+j+1, m.host)
			m.bmc.ControlPower(t)
			hosts += fmt.Sprintf("- {name: %s, site: %s, addresses: [%s], fence: [{level: 1, device: bmc-%[1]s}]}\n",
				m.host.Name(), m.site, m.host.IP())
			devices += m.bmc.DeviceYAML("bmc-"+m.host.Name()) + "\n"
		}
	}
	witnesses.Apply(t, fmt.Sprintf(configTemplate, hosts, devices))
	for _, m := range cache.members {
		m.start(t)
	}
	postgres.Bootstrap(t)
	postgres.Exec(t, "CREATE TABLE data (value text); ALTER TABLE data ALTER value SET STORAGE EXTERNAL")
	cache.waitHealthy(t)
	orders.waitHealthy(t)
	return cache, orders
}

func newPatroniMember(c *patroni.Cluster, m *patroni.Member) *member {
	// execute fails unless the statement affects or returns exactly one row.
	execute := func(ctx context.Context, sql string, args ...any) error {
		conn, err := m.Connect(ctx)
		if err != nil {
			return err
		}
		defer conn.Close(ctx)
		tag, err := conn.Exec(ctx, sql, args...)
		return errors.Join(err, lab.ErrorUnless(tag.RowsAffected() == 1, m.Name+": no row for "+sql))
	}
	return &member{
		name:          m.Name,
		host:          m.Host,
		patroniConfig: m.ConfigFile(),
		start:         func(t *testing.T) { c.Start(t, m) },
		write: func(ctx context.Context, size int) error {
			return execute(ctx, "INSERT INTO data VALUES (repeat('x', $1))", size)
		},
		checkReplicates: func(ctx context.Context) error {
			return execute(ctx, "SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming'")
		},
	}
}

func newRedisMember(t *testing.T, witnesses *lab.WitnessCluster, m *pairs.Member) *member {
	product := "redis"
	if _, err := os.Stat("/usr/bin/valkey-server"); err == nil {
		product = "valkey"
	}
	socket := filepath.Join(m.Dir, "s")
	config := lab.WriteFile(t, m.Dir, "server.conf", fmt.Sprintf(`bind %[1]s
bind-source-addr %[1]s
protected-mode no
dir %[2]s
unixsocket %[3]s
pidfile %[2]s/pid
logfile %[2]s/log
daemonize yes
save ""
repl-diskless-sync-delay 0
`, m.Host.IP(), m.Dir, socket))
	lab.WriteFile(t, m.Dir, "agent.yaml", fmt.Sprintf(`witnesses: [%s]
state_dir: %s/agent
reset: none
leases:
- name: cache
  member: %s
  redis: {socket: %s, start: [%s-server, %s, --replicaof, 127.0.0.1, "0"]}
`, witnesses.URLs(), m.Dir, m.Name, socket, product, config))
	send := func(ctx context.Context, command string, args ...any) (string, error) {
		conn, err := redis.DialContext(ctx, "unix", socket)
		if err != nil {
			return "", err
		}
		defer conn.Close()
		return redis.String(redis.DoContext(conn, ctx, command, args...))
	}
	return &member{
		name: m.Name,
		host: m.Host,
		start: func(t *testing.T) {
			lab.WriteFile(t, m.Dir, "boot_id", lab.ReadFile(t, "/proc/sys/kernel/random/uuid"))
			m.StartAgent(t)
		},
		write: func(ctx context.Context, size int) error {
			_, err := send(ctx, "SET", "data", make([]byte, size))
			return err
		},
		checkReplicates: func(ctx context.Context) error {
			info, err := send(ctx, "INFO", "replication")
			return errors.Join(err, lab.CheckContains(info, "master_link_status:up"))
		},
	}
}

// waitView waits until the witnesses' view of the cluster satisfies a condition, and returns it.
func (d *database) waitView(t *testing.T, what string, want func(pairs.View) bool) pairs.View {
	t.Helper()
	return lab.WaitValue(t, lab.DefaultTimeout, d.name+": "+what, func(ctx context.Context) (pairs.View, error) {
		var body struct{ Cluster pairs.View }
		if err := d.witnesses.Get(ctx, "/v1/clusters/"+d.name+"?consistent=true", &body); err != nil {
			return body.Cluster, err
		}
		return body.Cluster, lab.ErrorUnless(want(body.Cluster), body.Cluster)
	})
}

// waitPrimary waits until the witnesses name m as the primary and m accepts a write. It then checks
// that the other member accepts none.
func (d *database) waitPrimary(t *testing.T, m *member) {
	t.Helper()
	d.waitView(t, "the promotion of "+m.name, func(v pairs.View) bool { return v.IsServing() && v.Primary == m.name })
	lab.Wait(t, lab.DefaultTimeout, "a write on "+m.name, func(ctx context.Context) error { return m.write(ctx, 1) })
	if m.peer.write(t.Context(), 1) == nil {
		t.Fatalf("both members of %s accept writes", d.name)
	}
}

// waitHealthy waits until the primary accepts writes and the replica could take over. It returns the
// primary.
func (d *database) waitHealthy(t *testing.T) *member {
	t.Helper()
	isHealthy := func(v pairs.View) bool {
		areReady := len(v.Members) == 2 && v.Members[0].Ready && v.Members[1].Ready
		return areReady && v.SurvivesHostFailure() && v.Health.Status != health.Switchover
	}
	primary := d.members[0]
	if d.waitView(t, "a healthy cluster", isHealthy).Primary != primary.name {
		primary = primary.peer
	}
	d.waitPrimary(t, primary)
	lab.Wait(t, lab.DefaultTimeout, "replication to "+primary.peer.name, primary.peer.checkReplicates)
	d.waitView(t, "a healthy cluster", isHealthy)
	return primary
}

// expectPrimary waits until m is the primary of a healthy cluster.
func (d *database) expectPrimary(t *testing.T, m *member) {
	t.Helper()
	d.waitPrimary(t, m)
	must.Equal(t, d.waitHealthy(t).name, m.name)
}

// failWithBMC cuts the power of a member's host, and makes its BMC refuse connections. It returns
// the function that repairs the BMC.
func (m *member) failWithBMC(t *testing.T) (repairBMC func()) {
	m.bmc.Host.Run(t, "nft", "add table inet broken; "+
		"add chain inet broken incoming { type filter hook input priority 0; }; "+
		"add rule inet broken incoming tcp dport 443 reject with tcp reset")
	m.bmc.CutPower(t)
	return func() { m.bmc.Host.Run(t, "nft", "delete table inet broken") }
}
