//go:build integration

package governance

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/health"
)

// residencyConfig places pg1 and pg2 in IE and pg3 in DE, and limits the primary to the given list.
func residencyConfig(primary string) string {
	return `
sites: [{name: site1, jurisdiction: IE}, {name: site2, jurisdiction: IE}, {name: site3, jurisdiction: DE}]
services: [{name: shop, depends_on: [cluster:demo], residency: {primary: [` + primary + `], replicas: [IE, DE]}}]
`
}

// queryNumber runs a query that returns one number on a member.
func queryNumber(ctx context.Context, m *patroni.Member, query string) (n int64, err error) {
	conn, err := m.Connect(ctx)
	if err != nil {
		return 0, err
	}
	defer conn.Close(ctx)
	err = conn.QueryRow(ctx, query).Scan(&n)
	return n, err
}

// waitForNumber waits until a query returns want on a member.
func waitForNumber(t *testing.T, m *patroni.Member, query string, want int64) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout, fmt.Sprintf("%q on %s", query, m.Name), func(ctx context.Context) error {
		got, err := queryNumber(ctx, m, query)
		return lab.ErrorUnless(err == nil && got == want, fmt.Sprint(got, err))
	})
}

const (
	inRecovery  = "SELECT pg_is_in_recovery()::int"
	receivedWAL = "SELECT (pg_last_wal_receive_lsn() - '0/0')::bigint"
)

// TestResidency fails a real Patroni cluster over twice. The first time, the excluded replica has the
// most WAL. The second time, no allowed replica is left.
func TestResidency(t *testing.T) {
	l := lab.Open(t)
	w := patroni.NewWitnesses(t, l, nil)
	settings := patroni.Settings{Endpoints: w.Addrs(lab.EtcdPort), LoopWait: 2, SmallWAL: true}
	c := patroni.NewCluster(t, l, w.Client, settings)
	bmcs := map[string]*lab.BMC{}
	for i, m := range c.Members {
		bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	w.ApplyConfig(t, c, bmcs, patroni.Policy{FastFailover: "off"})
	c.Bootstrap(t)
	pg1, pg2, pg3 := c.Members[0], c.Members[1], c.Members[2]
	w.WaitView(t, "protection", func(v patroni.ClusterView) bool { return v.Health.Status.OK() })

	// A primary in an excluded jurisdiction is reported, and keeps running.
	w.ExpectCtl(t, 0, "applied", residencyConfig("DE"), "apply", "-f", "-", "--yes", "demo")
	w.WaitView(t, "the violation", func(v patroni.ClusterView) bool { return v.Health.Cause == health.CauseResidency })
	w.WaitCtlOutput(t, lab.DefaultTimeout, "primary pg1 of demo runs in IE", "status")
	waitForMetric(t, w.WitnessCluster, w.Nodes[0], `quorate_cluster_residency_violations{cluster="demo"} 1`)
	renewals := pg1.Renewals()
	lab.WaitFor(t, lab.DefaultTimeout, "two more renewals", func() bool { return pg1.Renewals() >= renewals+2 })

	// Patroni removes the tag from pg2 when that member is allowed again.
	w.Apply(t, residencyConfig("IE"))
	w.WaitView(t, "pg2 to be the only candidate", func(v patroni.ClusterView) bool {
		return v.Health.Status.OK() && v.Members[1].Ready && !v.Members[2].Ready
	})
	w.ExpectCtl(t, exitRefused, "data residency", "", "switchover", "demo", "--to", "pg3", "--reason", "test")
	status, text, err := w.Client.APIClient(time.Minute, nil).Call(t.Context(), "POST",
		"http://"+pg1.Host.IP()+":8008/switchover", `{"leader":"pg1","candidate":"pg3"}`, nil)
	must.NoError(t, err)
	must.Equal(t, status >= 400, true, "for a switchover through Patroni:", status, text)
	c.Patronictl(t, "list")

	// pg3 receives WAL that pg2 lacks. Without the witnesses' tag, pg2 would yield to pg3 forever.
	l.Cut(t, pg1.Host, pg2.Host)
	c.Exec(t, "CREATE TABLE lost AS SELECT 1 AS n")
	waitForNumber(t, pg3, "SELECT n FROM lost", 1)
	pg1.Host.KillAll(t)
	behind := must.Get(queryNumber(t.Context(), pg2, receivedWAL))(t)
	must.Equal(t, must.Get(queryNumber(t.Context(), pg3, receivedWAL))(t) > behind, true, "for: pg3 is ahead")
	promoted := w.WaitView(t, "a new primary", func(v patroni.ClusterView) bool { return v.Epoch > 1 })
	must.Equal(t, fmt.Sprint(promoted.Primary, " ", promoted.Epoch), "pg2 2")
	waitForNumber(t, pg2, inRecovery, 0)

	// pg3 discards its additional WAL, and follows the new primary.
	c.Exec(t, "CREATE TABLE kept AS SELECT 2 AS n")
	waitForNumber(t, pg3, "SELECT n FROM kept", 2)
	unprotected := w.WaitView(t, "the lack of a candidate", func(v patroni.ClusterView) bool {
		return v.Health.Cause == health.CauseNoCandidate
	})
	must.Contain(t, unprotected.Health.Reason, "it is in the jurisdiction DE, but data residency allows the "+
		"primary only in IE")

	start := time.Now()
	pg2.Host.KillAll(t)
	blocked := w.WaitView(t, "a blocked failover", patroni.ClusterView.IsBlocked)
	must.Contain(t, blocked.Health.Reason, "is blocked", "pg3 is not eligible: it is in the jurisdiction DE")
	explanation := w.Ctl(t, "cluster", "explain", "demo")
	t.Log(explanation, w.Ctl(t, "cluster", "show", "demo"))
	must.Contain(t, strings.Join(strings.Fields(explanation), " "), "data residency allows the primary only in IE")
	_, err = bmcs[pg2.Name].OffSince(start)
	must.Equal(t, err != nil, true, "for: the only allowed member is not powered off")

	// Even when the leader key is free, pg3 is refused.
	w.Ctl(t, "fence", "confirm-off", pg2.Host.Name(), "--by", "anna", "--reason", "it is off")
	w.WaitView(t, "the release of pg2", func(v patroni.ClusterView) bool { return v.Primary == "" })
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		events, err := w.TryCtl(ctx, "events")
		_, afterRelease, _ := strings.Cut(events, "pg2 is no longer the primary")
		return afterRelease, err
	}, "pg3 cannot become the primary of demo")
	must.Equal(t, must.Get(queryNumber(t.Context(), pg3, inRecovery))(t), 1)

	// The failover continues when the operator allows DE.
	w.Apply(t, residencyConfig("IE, DE"))
	waitForNumber(t, pg3, inRecovery, 0)
}
