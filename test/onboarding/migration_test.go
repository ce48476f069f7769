//go:build integration

package onboarding

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/test/probe"
)

// migration is a Patroni cluster that receives writes continuously while it moves between etcd and
// the witnesses.
type migration struct {
	t          *testing.T
	etcd       *lab.WitnessCluster
	witnesses  *patroni.Witnesses
	cluster    *patroni.Cluster
	writes     *probe.WriteProbe
	stopWrites func()
}

// TestMigrationFromEtcdAndBack moves a running cluster from etcd to the witnesses and back, as
// docs/guides/patroni.md describes, while a client writes. PostgreSQL must not be stopped, and no
// write may wait longer than during a planned switchover.
func TestMigrationFromEtcdAndBack(t *testing.T) {
	m := newMigration(t)
	startTimes := m.postgresStartTimes()
	out := m.witnesses.Ctl(t, "cluster", "adopt", "http://10.77.0.21:8008", "--dry-run")
	if strings.Count(out, "- 10.77.0.2") != 3 || !strings.Contains(out, "scope: demo") {
		t.Errorf("want three members and the scope demo in the adopted configuration, got:\n%s", out)
	}

	m.cluster.Patronictl(t, "pause", "--wait")
	m.switchEndpoints(m.witnesses.Addrs(lab.EtcdPort))
	m.cluster.Patronictl(t, "resume", "--wait")
	m.witnesses.WaitView(t, "full protection", func(v patroni.ClusterView) bool {
		return v.SurvivesHostFailure() && v.Epoch == 1
	})
	m.requireUndisturbed("on the witnesses", startTimes)

	m.cluster.Patronictl(t, "pause", "--wait")
	m.witnesses.Ctl(t, "cluster", "remove", "demo", "--yes", "demo", "--by", "ann", "--reason", "back to etcd")
	m.switchEndpoints(m.etcd.Addrs(lab.EtcdPort))
	m.cluster.Patronictl(t, "resume", "--wait")
	m.requireUndisturbed("back on etcd", startTimes)

	migrationOutage := probe.LongestOutage(probe.Outages(m.writes.Acked(), 0))
	at := time.Now()
	m.cluster.Patronictl(t, "switchover", "--leader", "pg1", "--candidate", "pg2", "--force")
	m.cluster.WaitHealthy(t)
	after := slices.DeleteFunc(m.writes.Acked(), func(a probe.Ack) bool { return !a.At.After(at) })
	switchoverOutage := probe.LongestOutage(probe.Outages(after, 0))
	t.Logf("longest pause of writes: %s while moving there and back, %s in a planned switchover",
		migrationOutage, switchoverOutage)
	if migrationOutage.Duration() > switchoverOutage.Duration() {
		t.Error("the move cost more than a planned switchover")
	}
	m.stopWrites()
	lost, err := m.writes.LostRows(t.Context())
	if err != nil || len(lost) > 0 {
		t.Errorf("%d acknowledged rows are lost (%v)", len(lost), err)
	}
}

// newMigration starts a Patroni cluster on etcd, configures that cluster on the witnesses too, and
// starts a writing client.
func newMigration(t *testing.T) *migration {
	t.Helper()
	l := lab.Open(t)
	m := &migration{t: t, etcd: l.StartEtcd(t, "e", 60), witnesses: patroni.NewWitnesses(t, l, nil)}
	m.cluster = patroni.NewCluster(t, l, m.etcd.Client, patroni.Settings{Endpoints: m.etcd.Addrs(lab.EtcdPort)})
	m.cluster.Bootstrap(t)
	bmcs := map[string]*lab.BMC{}
	for i, member := range m.cluster.Members {
		bmcs[member.Name] = l.AddBMC(t, i+1, member.Host)
	}
	m.witnesses.ApplyConfig(t, m.cluster, bmcs, patroni.Policy{FastFailover: "on"})

	m.writes = &probe.WriteProbe{
		Finder:   probe.StaticFinder(m.cluster.IPs()),
		Dial:     m.etcd.Client.DialContext,
		Port:     "5432",
		Interval: 20 * time.Millisecond,
	}
	m.stopWrites = must.Run(t, m.writes.Run)
	lab.WaitFor(t, lab.DefaultTimeout, "the first write", func() bool { return len(m.writes.Acked()) > 0 })
	return m
}

// switchEndpoints points each member at other etcd endpoints, starting with the primary. After each
// member, it waits until the new store lists that member and also shows the pause: the primary
// writes Patroni's settings one loop cycle after the leader key.
func (m *migration) switchEndpoints(endpoints []string) {
	m.t.Helper()
	for i, member := range m.cluster.Members {
		m.cluster.SetEndpoints(m.t, member, endpoints)
		lab.Wait(m.t, lab.DefaultTimeout, member.Name+" with the other store", func(ctx context.Context) error {
			_, out, err := m.cluster.Get(ctx, member, "/cluster", nil)
			if err != nil {
				return err
			}
			if err := lab.ErrorUnless(strings.Count(out, `"name"`) == i+1, out); err != nil {
				return err
			}
			return lab.CheckContains(out, `"role": "leader"`, `"pause": true`)
		})
	}
}

// postgresStartTimes returns one line for each member with the start time of its PostgreSQL server.
func (m *migration) postgresStartTimes() string {
	m.t.Helper()
	var all []string
	for _, member := range m.cluster.Members {
		var own struct {
			Began string `json:"postmaster_start_time"`
		}
		_, out, err := m.cluster.Get(m.t.Context(), member, "/patroni", &own)
		must.NoError(m.t, err)
		must.NoError(m.t, lab.ErrorUnless(own.Began != "", out))
		all = append(all, member.Name+" "+own.Began+"\n")
	}
	return strings.Join(all, "")
}

// requireUndisturbed fails the test if a PostgreSQL server was restarted, or if a member other than
// the first has accepted a write. before is an earlier result of postgresStartTimes, and where
// names the phase of the test.
func (m *migration) requireUndisturbed(where, before string) {
	m.t.Helper()
	m.cluster.WaitHealthy(m.t)
	if now := m.postgresStartTimes(); now != before {
		m.t.Errorf("%s: PostgreSQL was restarted. The start times are\n%s\nand were\n%s", where, now, before)
	}
	for _, a := range m.writes.Acked() {
		if a.Node != m.cluster.Members[0].Host.IP() {
			m.t.Fatalf("%s: a write went to %s", where, a.Node)
		}
	}
}
