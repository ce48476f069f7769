//go:build integration

package drift

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/api"
)

// detectionLimit is the time within which drift must raise an alert.
const detectionLimit = time.Minute

const secret = "hunter2"

const manifest = `
sites:
  - {name: north, egress_price: {per_gib: 0.5, currency: EUR}}
  - {name: south}
hosts:
  - {name: db1, site: north, addresses: [%s]}
  - {name: db2, site: south, addresses: [%s]}
clusters:
  - name: demo
    kind: patroni
    fencing: none
    members: [{name: pg1, host: db1}, {name: pg2, host: db2}]
    drift:
      enabled: true
      expected:
        - {item: "postgresql:random_page_cost", members: [pg2], reason: slower disks}
receivers:
  - {name: ops, driver: webhook, settings: {url: "http://%s:8000/"}}
`

const agentConfig = `
witnesses: [%s]
state_dir: %s
tasks:
  - cluster: demo
    host: %s
    drift:
      key_file: %s
      postgresql: {socket_dir: %s}
      nftables: true
      files:
        - {name: patroni.yml, path: %s, ignore_lines: ['^name:', 'listen:', 'connect_address:', '/db[12]/']}
`

// ruleset has counters, a set that fills at run time, and the addresses of the host and its peer.
const ruleset = `
table inet filter {
	set clients { type ipv4_addr; flags dynamic; }
	chain input {
		type filter hook input priority 0; policy accept;
		add @clients { ip saddr }
		ip saddr %s ip daddr %s tcp dport 5432 counter accept
		counter quota 100 mbytes
	}
}
`

// stack is a Patroni cluster with one member and one agent at each of two sites.
type stack struct {
	witnesses *patroni.Witnesses
	cluster   *patroni.Cluster
	pg1, pg2  *patroni.Member
	agents    []*lab.Process
}

// TestPatroniCluster uses the default intervals of the agents and the witnesses. The receiver
// exists only because no alert is raised without one.
func TestPatroniCluster(t *testing.T) {
	s := startStack(t)
	s.waitStatus(t, api.DriftUnknown)
	s.startAgents(t)
	if !t.Run("clean cluster", s.checkClean) {
		return
	}
	t.Run("slots", s.checkSlots)
	t.Run("replication volume", s.checkVolume)
	t.Run("drift", s.checkDrift)
	t.Run("switchover", s.checkSwitchover)
	if lab.IsFullRun() {
		t.Run("stopped agent", func(t *testing.T) {
			s.agents[0].Stop(t)
			must.Contain(t, fmt.Sprint(s.waitStatus(t, api.DriftUnknown).Unknown), "db1 has sent no recent report")
		})
	}
}

// startStack starts the cluster with the permanent slot cdc, and with the slot adhoc, which Patroni
// ignores.
func startStack(t *testing.T) *stack {
	l := lab.Open(t)
	s := &stack{witnesses: patroni.NewWitnesses(t, l, nil)}
	s.cluster = patroni.NewCluster(t, l, s.witnesses.Client, patroni.Settings{
		Endpoints:  s.witnesses.Addrs(lab.EtcdPort),
		Size:       2,
		LoopWait:   2,
		LogicalWAL: true,
	})
	s.pg1, s.pg2 = s.cluster.Members[0], s.cluster.Members[1]
	s.witnesses.Apply(t, fmt.Sprintf(manifest, s.pg1.Host.IP(), s.pg2.Host.IP(), s.witnesses.Client.IP()))
	s.cluster.Bootstrap(t)
	s.cluster.Patronictl(t, "edit-config", "--force", "-q", "-s", "ignore_slots=[{name: adhoc}]",
		"-s", "slots={cdc: {type: logical, database: postgres, plugin: test_decoding}}")
	lab.Wait(t, lab.DefaultTimeout, "Patroni to create the slot", func(ctx context.Context) error {
		_, err := tryQuery(ctx, s.pg1, "SELECT 1 FROM pg_replication_slots WHERE slot_name = 'cdc'")
		return err
	})
	s.cluster.Exec(t, "SELECT pg_create_logical_replication_slot('adhoc', 'test_decoding')")
	return s
}

func (s *stack) startAgents(t *testing.T) {
	dir := s.witnesses.Lab.DataDir()
	keyFile := writeKeyFile(t, dir)
	// A table that is deleted again gives the later tables of db2 other handles than those of db1.
	s.pg2.Host.Run(t, "nft", "add table inet old; delete table inet old")
	for _, m := range s.cluster.Members {
		name := m.Host.Name()
		rules := fmt.Sprintf(ruleset, s.cluster.Replica(m).Host.IP(), m.Host.IP())
		m.Host.Run(t, "nft", "-f", lab.WriteFile(t, dir, name+".nft", rules))
		config := fmt.Sprintf(agentConfig, s.witnesses.URLs(), filepath.Join(dir, name+"-agent"), name, keyFile,
			m.SocketDir(), m.ConfigFile())
		s.agents = append(s.agents, m.Host.MustStart(t, lab.Command{Argv: []string{
			lab.Build(t, "cmd/witness-agent"), "run", "--config", lab.WriteFile(t, dir, name+"-agent.yaml", config),
		}}))
	}
}

func writeKeyFile(t *testing.T, dir string) string {
	path := filepath.Join(dir, "drift.key")
	must.NoError(t, os.WriteFile(path, []byte(strings.Repeat("0123456789abcdef", 4)), 0o600))
	return path
}

// tryQuery returns the first value of the first row of a query.
func tryQuery(ctx context.Context, m *patroni.Member, sql string) (value int64, err error) {
	conn, err := m.Connect(ctx)
	if err != nil {
		return 0, err
	}
	defer conn.Close(ctx)
	err = conn.QueryRow(ctx, sql).Scan(&value)
	return value, err
}

// alterSystem runs ALTER SYSTEM with each clause on a member, and reloads its configuration.
func alterSystem(t *testing.T, m *patroni.Member, clauses ...string) {
	conn := lab.WaitValue(t, lab.DefaultTimeout, "a connection", m.Connect)
	defer conn.Close(t.Context())
	for _, clause := range clauses {
		must.Get(conn.Exec(t.Context(), "ALTER SYSTEM "+clause))(t)
	}
	must.Get(conn.Exec(t.Context(), "SELECT pg_reload_conf()"))(t)
}

// waitResponse waits until the response of a witness to a GET request satisfies isWanted.
func waitResponse[T any](t *testing.T, node *lab.Node, path string, isWanted func(T) bool) T {
	t.Helper()
	return lab.WaitValue(t, detectionLimit, path+" on "+node.Name, func(ctx context.Context) (body T, err error) {
		if err := node.Get(ctx, path, &body); err != nil {
			return body, err
		}
		return body, lab.ErrorUnless(isWanted(body), body)
	})
}

// waitStatus waits until every witness reports the given drift status.
func (s *stack) waitStatus(t *testing.T, status string) (drift api.ClusterDrift) {
	t.Helper()
	for _, node := range s.witnesses.Nodes {
		drift = waitResponse(t, node, "/v1/clusters/demo/drift",
			func(d api.ClusterDrift) bool { return d.Status == status })
	}
	return drift
}

// waitSlots waits until a witness reports the given primary, its slots and their fate.
func (s *stack) waitSlots(t *testing.T, want string) {
	t.Helper()
	waitResponse(t, s.witnesses.Nodes[0], "/v1/clusters/demo/slots", func(got api.LogicalSlots) bool {
		summary := got.Primary
		for _, slot := range got.Slots {
			summary += " " + slot.Name + "=" + slot.Survives
		}
		return summary == want
	})
}

func (s *stack) readMetrics(t *testing.T) string {
	client := s.witnesses.Client.APIClient(lab.DefaultTimeout, nil)
	_, text, err := client.Call(t.Context(), "GET", s.witnesses.Nodes[0].URL()+"/metrics", "", nil)
	must.NoError(t, err)
	return text
}

func (s *stack) checkClean(t *testing.T) {
	drift := s.waitStatus(t, api.DriftNone)
	must.Equal(t, fmt.Sprint(drift.Sources), "[file:patroni.yml nftables postgresql]")
	must.Equal(t, len(drift.Expected), 0)
	must.Contain(t, s.readMetrics(t), `quorate_member_drift_differences{cluster="demo"} 0`)
}

func (s *stack) checkSlots(t *testing.T) {
	s.waitSlots(t, "pg1 adhoc=no cdc=yes")
	out := s.witnesses.Ctl(t, "cluster", "slots", "demo")
	t.Log("\n" + out)
	must.Contain(t, out, "adhoc would be lost in a failover")
	must.Contain(t, s.readMetrics(t), `quorate_logical_slots{cluster="demo",survives="no"} 1`)
}

func (s *stack) checkVolume(t *testing.T) {
	const path, position = "/v1/replication-traffic", "SELECT (pg_current_wal_lsn() - '0/0')::bigint"
	node := s.witnesses.Nodes[0]
	before := waitResponse(t, node, path, func(r api.ReplicationTraffic) bool { return len(r.Links) == 1 }).Links[0]
	start := must.Get(tryQuery(t.Context(), s.pg1, position))(t)
	s.cluster.Exec(t, "SELECT pg_logical_emit_message(true, 'test', repeat('x', 1000000)) FROM generate_series(1, 40)")
	written := must.Get(tryQuery(t.Context(), s.pg1, position))(t) - start
	after := waitResponse(t, node, path, func(r api.ReplicationTraffic) bool {
		return r.Links[0].Bytes-before.Bytes >= written
	}).Links[0]
	measured := after.Bytes - before.Bytes
	t.Logf("written %d, measured %d\n%s", written, measured, s.witnesses.Ctl(t, "cluster", "traffic"))
	// The tolerance is for the WAL that PostgreSQL writes in the background.
	must.Equal(t, written > 40e6 && measured-written < written/100, true, written, measured)
	must.Equal(t, after.From+" "+after.To+" "+after.Currency, "north south EUR")
	must.Equal(t, math.Abs(*after.Cost-float64(after.Bytes)/(1<<31)) < 1e-9, true, *after.Cost)
	must.Contain(t, s.readMetrics(t), `traffic_bytes_total{cluster="demo",from_site="north",to_site="south"} 4.`)
}

func (s *stack) checkDrift(t *testing.T) {
	start := time.Now()
	alterSystem(t, s.pg2, "SET work_mem = '64MB'", "SET random_page_cost = 8",
		"SET archive_command = 'upload --password "+secret+"'")
	s.pg2.Host.Run(t, "nft", "add rule inet filter input tcp dport 6432 drop")
	drift := waitResponse(t, s.witnesses.Nodes[0], "/v1/clusters/demo/drift", func(d api.ClusterDrift) bool {
		return len(d.Differences) >= 3
	})
	t.Logf("detected after %s", time.Since(start))
	alerts := s.witnesses.WaitCtlOutput(t, detectionLimit-time.Since(start), "postgresql:work_mem", "alert", "list")
	t.Logf("alert after %s\n%s", time.Since(start), alerts)
	listItems := func(all []api.MemberDifference) string {
		return strings.Join(lab.Map(all, func(d api.MemberDifference) string { return d.Item }), ", ")
	}
	must.Equal(t, listItems(drift.Differences),
		"nftables:inet filter chain input, postgresql:archive_command, postgresql:work_mem")
	must.Equal(t, listItems(drift.Expected), "postgresql:random_page_cost")
	must.Equal(t, strings.Contains(fmt.Sprint(drift), secret), false, "the secret has left the host")
	must.Equal(t, strings.Contains(alerts, "random_page_cost"), false, alerts)
	out := s.witnesses.Ctl(t, "cluster", "drift", "demo")
	t.Log("\n" + out + s.witnesses.Ctl(t, "cluster", "drift"))
	must.Contain(t, out, "4096kB", "65536kB", "| tcp dport 6432 drop", "slower disks")
	must.Contain(t, s.readMetrics(t), `quorate_member_drift_differences{cluster="demo"} 3`)

	alterSystem(t, s.pg2, "RESET work_mem", "RESET archive_command")
	rules := fmt.Sprintf(ruleset, s.pg1.Host.IP(), s.pg2.Host.IP())
	s.pg2.Host.Run(t, "nft", "flush chain inet filter input\n"+rules)
}

// checkSwitchover also confirms the predictions about the slots.
func (s *stack) checkSwitchover(t *testing.T) {
	s.cluster.WaitHealthy(t)
	s.cluster.Patronictl(t, "switchover", "--force", "--candidate", "pg2", "demo")
	// This result requires a report from each member in its new role.
	s.waitSlots(t, "pg2 cdc=yes")
	must.Equal(t, len(s.waitStatus(t, api.DriftNone).Expected), 1)
	s.cluster.Exec(t, "CREATE TABLE after_switchover AS SELECT 1")
	changes := must.Get(tryQuery(t.Context(), s.pg2,
		"SELECT count(*) FROM pg_logical_slot_peek_changes('cdc', NULL, NULL) WHERE data LIKE '%after_switchover%'"))(t)
	must.Equal(t, changes, 1)
	must.Equal(t, strings.Contains(s.witnesses.Ctl(t, "status", "-o", "json"), "differ in"), false)
	back := waitResponse(t, s.witnesses.Nodes[0], "/v1/replication-traffic", func(r api.ReplicationTraffic) bool {
		return len(r.Links) == 2
	}).Links[1]
	must.Equal(t, back.From == "south" && back.Cost == nil && back.Bytes < 20e6, true, back)
}
