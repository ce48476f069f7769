//go:build integration

package onboarding

import (
	"cmp"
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

// move is a database cluster that writes all the time while its store changes.
type move struct {
	t         *testing.T
	etcd      *lab.WitnessCluster
	witnesses *patroni.Witnesses
	cluster   *patroni.Cluster
	writes    *probe.WriteProbe
	stop      func() // ends the writes
}

// TestMoveThereAndBack moves a running cluster from etcd to the witnesses and
// back, as docs/guides/patroni.md says, while a client writes. PostgreSQL must not be
// stopped by it, and no write may wait longer than for a planned switchover.
func TestMoveThereAndBack(t *testing.T) {
	m := newMove(t)
	before := m.started()
	if out := m.witnesses.Ctl(t, "cluster", "adopt", "http://10.77.0.21:8008", "--dry-run"); strings.Count(out, "- 10.77.0.2") != 3 || !strings.Contains(out, "scope: demo") {
		t.Errorf("the running cluster is declared as\n%s", out)
	}

	m.cluster.Patronictl(t, "pause", "--wait")
	m.point(m.witnesses.Addrs(lab.EtcdPort))
	m.cluster.Patronictl(t, "resume", "--wait")
	m.witnesses.WaitView(t, "full protection", func(v patroni.ClusterView) bool { return v.SurvivesHostFailure() && v.Epoch == 1 })
	m.quiet("on the witnesses", before)

	m.cluster.Patronictl(t, "pause", "--wait")
	m.witnesses.Ctl(t, "cluster", "remove", "demo", "--yes", "demo", "--by", "ann", "--reason", "back to etcd")
	m.point(m.etcd.Addrs(lab.EtcdPort))
	m.cluster.Patronictl(t, "resume", "--wait")
	m.quiet("back on etcd", before)

	moved := probe.LongestOutage(probe.Outages(m.writes.Acked(), 0))
	at := time.Now()
	m.cluster.Patronictl(t, "switchover", "--leader", "pg1", "--candidate", "pg2", "--force")
	m.cluster.WaitHealthy(t)
	after := slices.DeleteFunc(m.writes.Acked(), func(a probe.Ack) bool { return !a.At.After(at) })
	switched := probe.LongestOutage(probe.Outages(after, 0))
	t.Logf("longest pause of writes: %s while moving there and back, %s in a planned switchover", moved, switched)
	if moved.Duration() > switched.Duration() {
		t.Error("the move cost more than a planned switchover")
	}
	m.stop()
	lost, err := m.writes.LostRows(t.Context())
	if err != nil || len(lost) > 0 {
		t.Errorf("%d acknowledged rows are lost (%v)", len(lost), err)
	}
}

func newMove(t *testing.T) *move {
	t.Helper()
	l := lab.Open(t)
	m := &move{t: t, etcd: l.StartEtcd(t, "e", 60), witnesses: patroni.NewWitnesses(t, l, nil)}
	m.cluster = patroni.NewCluster(t, l, m.etcd.Client, patroni.Settings{Endpoints: m.etcd.Addrs(lab.EtcdPort)})
	m.cluster.Bootstrap(t)
	bmcs := map[string]*lab.BMC{}
	for i, member := range m.cluster.Members {
		bmcs[member.Name] = l.AddBMC(t, i+1, member.Host)
	}
	m.witnesses.ApplyConfig(t, m.cluster, bmcs, patroni.Policy{FastFailover: "on"})

	m.writes = &probe.WriteProbe{Finder: probe.StaticFinder(m.cluster.IPs()), Dial: m.etcd.Client.DialContext, Port: "5432", Interval: 20 * time.Millisecond}
	m.stop = must.Run(t, m.writes.Run)
	lab.WaitFor(t, lab.DefaultTimeout, "the first write", func() bool { return len(m.writes.Acked()) > 0 })
	return m
}

// point gives each member the other store, the primary first, and waits until the pause
// is known there, too: the primary writes Patroni's settings one turn after its key.
func (m *move) point(endpoints []string) {
	m.t.Helper()
	for i, member := range m.cluster.Members {
		m.cluster.SetEndpoints(m.t, member, endpoints)
		lab.Wait(m.t, lab.DefaultTimeout, member.Name+" with the other store", func(ctx context.Context) error {
			_, out, err := m.cluster.Get(ctx, member, "/cluster", nil)
			return cmp.Or(err, lab.ErrorUnless(strings.Count(out, `"name"`) == i+1, out), lab.CheckContains(out, `"role": "leader"`, `"pause": true`))
		})
	}
}

// started says when the PostgreSQL of each member began.
func (m *move) started() string {
	m.t.Helper()
	var all []string
	for _, member := range m.cluster.Members {
		var own struct {
			Began string `json:"postmaster_start_time"`
		}
		_, out, err := m.cluster.Get(m.t.Context(), member, "/patroni", &own)
		must.NoError(m.t, cmp.Or(err, lab.ErrorUnless(own.Began != "", out)))
		all = append(all, member.Name+" "+own.Began+"\n")
	}
	return strings.Join(all, "")
}

// quiet fails the test if anybody's PostgreSQL was stopped, or another one leads.
func (m *move) quiet(where, before string) {
	m.t.Helper()
	m.cluster.WaitHealthy(m.t)
	if now := m.started(); now != before {
		m.t.Errorf("%s: PostgreSQL was started anew:\n%s\nbefore\n%s", where, now, before)
	}
	for _, a := range m.writes.Acked() {
		if a.Node != m.cluster.Members[0].Host.IP() {
			m.t.Fatalf("%s: a write went to %s", where, a.Node)
		}
	}
}
