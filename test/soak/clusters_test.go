//go:build integration

package soak

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gomodule/redigo/redis"
	"github.com/jackc/pgx/v5"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pacemaker"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/test/pairs/mariadblab"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/test/qnetdca"
	"github.com/quorate/quorate/test/routing/routerlab"
)

// These are the names of the clusters.
const (
	patroniName   = "demo"
	pacemakerName = "labcluster"
	mariadbName   = "shop"
	redisName     = "cache"
)

// database is a service that stores the rows of its client.
type database interface {
	Rows(ctx context.Context, m *pairs.Member) ([]int64, error)
}

// supervised returns a command line that restarts a program when it exits, as its systemd unit does.
func supervised(argv ...string) []string {
	return append([]string{"sh", "-c", `for i in $(seq 1000); do "$@"; sleep 1; done`, "sh"}, argv...)
}

func (d *deployment) addPatroni(t *testing.T) *patroni.Cluster {
	c := patroni.NewCluster(t, d.lab, d.witnesses.Client, patroni.Settings{
		Endpoints: d.witnesses.Addrs(lab.EtcdPort), Identity: d.witnesses.Admin, Size: 2, TTL: 30, RetryTimeout: 10,
		Failsafe: true, Synchronous: "true", Watchdog: true, SmallWAL: true, PasswordRole: "quorate",
	})
	service := postgresService{}
	d.clusters = append(d.clusters, &cluster{
		name: patroniName, keys: "kind: patroni, zone: " + zone, service: service, daemons: []string{"postgres"},
	})
	for _, m := range c.Members {
		service[m.Name] = &postgresSession{member: m}
		d.addServer(t, &server{
			Member: &pairs.Member{Name: m.Name, Host: m.Host}, watchdog: m.Watchdog,
			start: func(t testing.TB) { c.Start(t, m) },
		})
	}
	return c
}

// postgresService has one session for each member.
type postgresService map[string]*postgresSession

type postgresSession struct {
	member *patroni.Member
	conn   *pgx.Conn
}

// Write inserts a row over the member's socket.
func (p postgresService) Write(ctx context.Context, m *pairs.Member, row int64) (err error) {
	s := p[m.Name]
	if s.conn == nil || s.conn.IsClosed() {
		if s.conn, err = s.member.Connect(ctx); err != nil {
			return pairs.ErrRefused
		}
	}
	var isStandby bool // A standby would log every refused write.
	if err := s.conn.QueryRow(ctx, "SELECT pg_is_in_recovery()").Scan(&isStandby); err != nil || isStandby {
		return pairs.ErrRefused
	}
	_, err = s.conn.Exec(ctx, "INSERT INTO t VALUES ($1)", row)
	return err
}

// Rows returns the rows of a member.
func (p postgresService) Rows(ctx context.Context, m *pairs.Member) (rows []int64, err error) {
	conn, err := p[m.Name].member.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	err = conn.QueryRow(ctx, "SELECT array_agg(n) FROM t").Scan(&rows)
	return rows, err
}

const createResource = `cibadmin -C -o resources -X '<primitive id="svc" class="ocf" provider="pacemaker" type="Dummy">
<instance_attributes id="svc-options"><nvpair id="svc-state" name="state" value="/run/svc.state"/></instance_attributes>
</primitive>'`

// resourceServer tells each client whether Pacemaker has started the resource on this node. It uses
// the port of pcsd, so it also answers the probes of the witnesses.
const resourceServer = `
import contextlib, os, socket
server = socket.create_server(("", 2224))
while True:
    with contextlib.suppress(OSError), server.accept()[0] as client:
        client.send(b"started" if os.path.exists("/run/svc.state") else b"stopped")
`

func (d *deployment) addPacemaker(t *testing.T, ca *qnetdca.CA) *pacemaker.Cluster {
	agents := filepath.Join(d.lab.DataDir(), "agents")
	d.witnesses.Client.Run(t, "install", "-D", "-t", agents, lab.Build(t, "cmd/fence_witness"))
	c := pacemaker.NewCluster(t, d.lab, pacemaker.Settings{
		Nodes: 2, NodeOffset: len(d.listServers()), TLS: "required", FenceAgentDir: agents, Adopted: true,
		QdeviceAddresses: lab.Map(d.witnesses.Hosts(), (*lab.Host).IP),
	})
	c.InstallCerts(t, ca)
	d.clusters = append(d.clusters, &cluster{
		name: pacemakerName, keys: "kind: corosync", service: resourceService{}, daemons: []string{"corosync"},
	})
	for _, n := range c.Nodes {
		watchdog := n.Host.AddWatchdog(t)
		start := func(t testing.TB) {
			n.Boot(t)
			n.Host.MustStart(t, lab.Command{Name: "service", Argv: []string{"/usr/bin/python3", "-c", resourceServer}})
			n.StartWithSBD(t, watchdog)
		}
		member := &pairs.Member{Name: n.Name, Host: n.Host}
		d.addServer(t, &server{Member: member, keys: fmt.Sprint("node_id: ", n.ID), watchdog: watchdog, start: start})
		n.Host.KillAll(t)
	}
	return c
}

// resourceService is the Pacemaker resource, which stores no data.
type resourceService struct{}

// Write succeeds if the resource is started on the member.
func (resourceService) Write(ctx context.Context, m *pairs.Member, _ int64) error {
	conn, err := m.Host.DialTCP(ctx, "127.0.0.1:2224")
	if err != nil {
		return pairs.ErrRefused
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if state, _ := io.ReadAll(conn); string(state) != "started" {
		return pairs.ErrRefused
	}
	return nil
}

func (d *deployment) addMariaDB(t *testing.T) {
	d.addPair(t, mariadblab.New("bind_address = 0.0.0.0\n"), 3306, &cluster{
		name: mariadbName, daemons: []string{"mariadbd"},
		keys: "service_addresses: [{method: vip, address: " + virtualIP + "}]",
	})
}

func (d *deployment) addRedis(t *testing.T) {
	c := &cluster{
		name: redisName, daemons: []string{"redis-server"},
		keys: "sentinel_name: cache, service_addresses: [{method: bgp, address: " + routerlab.ServiceIPv4 + "}]",
	}
	d.addPair(t, synchronousRedis{}, routerlab.RedisPort, c)
	routerlab.AddServiceAddresses(t, c.servers[0].Host, c.servers[1].Host)
}

const agentConfig = `witnesses: [%s]
ca: %s
cert: %s
key: %s
state_dir: %s/agent
reset: none
watchdog: /dev/watchdog0
leases:
- name: %s
  member: %s
  %s
`

// addPair adds a cluster whose members run witness-agent.
func (d *deployment) addPair(t *testing.T, service pairs.Service, port int, c *cluster) {
	c.service = service
	c.keys += ", kind: lease, zone: " + zone
	c.daemons = append(c.daemons, "witness-agent")
	d.clusters = append(d.clusters, c)
	admin, emulator := d.witnesses.Admin, lab.Build(t, "test/cmd/labwatchdog")
	for _, name := range []string{"a", "b"} {
		h := d.lab.AddHost(t, c.name+"-"+name, 21+len(d.listServers()))
		m := &pairs.Member{Name: name, Host: h, Dir: filepath.Join(d.lab.DataDir(), h.Name())}
		config := fmt.Sprintf(agentConfig,
			d.witnesses.URLs(), admin.CA, admin.Cert, admin.Key, m.Dir, c.name, name, service.SetUp(t, m))
		if c.name == mariadbName {
			config += fmt.Sprintf("virtual_ips: [{cluster: %s, member: %s, addresses: [%s]}]\n",
				c.name, name, virtualIP)
		}
		lab.WriteFile(t, m.Dir, "agent.yaml", config)
		must.NoError(t, os.Symlink(lab.WriteFile(t, d.lab.LogDir(), h.Name()+"-server.log", ""), m.Dir+"/log"))
		d.clocks[h] = lab.NewClock(t)
		watchdog := h.AddWatchdog(t)
		start := func(t testing.TB) {
			m.SimulateReboot(t)
			agent := supervised(d.programs.agent, "run", "--config", m.Config())
			command := m.Command(append([]string{d.clocks[h].Env, emulator, watchdog.Device}, agent...)...)
			command.Name = "agent"
			h.MustStart(t, command)
		}
		d.addServer(t, &server{Member: m, keys: fmt.Sprint("port: ", port), watchdog: watchdog, start: start})
	}
}

// synchronousRedis follows docs/guides/database-pairs.md, so no acknowledged write may be lost.
type synchronousRedis struct{ routerlab.Redis }

// SetUp writes the server's configuration, and returns the agent's driver configuration.
func (r synchronousRedis) SetUp(t testing.TB, m *pairs.Member) string {
	driver := r.Redis.SetUp(t, m)
	config := lab.ReadFile(t, m.Dir, "server.conf") + "appendfsync always\nmin-replicas-max-lag 2\n"
	lab.WriteFile(t, m.Dir, "server.conf", config)
	return strings.Replace(driver, "{", "{synchronous: true, ", 1)
}

// Write adds a row, and waits for the replica unless the replica cannot be promoted.
func (synchronousRedis) Write(ctx context.Context, m *pairs.Member, row int64) error {
	conn, err := redis.DialContext(ctx, "unix", m.Dir+"/s")
	if err != nil {
		return pairs.ErrRefused
	}
	defer conn.Close()
	_ = conn.Send("SADD", "rows", row) // DoContext reports any error of this command.
	info, err := redis.String(redis.DoContext(conn, ctx, "INFO", "replication"))
	if err != nil || !strings.Contains(info, "min_slaves_good_slaves") {
		return err
	}
	copies, err := redis.Int(redis.DoContext(conn, ctx, "WAIT", 1, 1000))
	return errors.Join(err, lab.ErrorUnless(copies > 0, "no replica has the row"))
}
