package status_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/status"
)

// The cluster demo runs with its primary on h1. The cluster idle has never had a primary.
const config = `
hosts:
  - {name: h1, addresses: [10.0.0.1], depends_on: [third-party:dns]}
  - {name: h2, addresses: [10.0.0.2], depends_on: [third-party:bank]}
  - {name: h3, addresses: [10.0.0.3]}
clusters:
  - {name: demo, kind: patroni, fencing: none, members: [{name: pg1, host: h1}, {name: pg2, host: h2}]}
  - {name: idle, kind: patroni, fencing: none, members: [{name: pg3, host: h3}]}
tiers: [{name: gold, drill_interval: 90d}]
checks: [{name: dns, driver: tcp}]
third_parties: [{name: dns, check: dns}, {name: bank}]
services:
  - {name: shop, tier: gold, depends_on: [cluster:demo]}
  - {name: pay, depends_on: [service:shop, third-party:bank]}
  - {name: books, tier: gold, depends_on: [service:pay, cluster:idle]}
  - {name: site, tier: gold, depends_on: [third-party:dns]}
`

// verdict is a checker that reports this verdict for the check dns.
type verdict string

func (v verdict) Statuses(witness.View) []alert.CheckStatus {
	return []alert.CheckStatus{{Name: "dns", Verdict: string(v)}}
}

func newView(t *testing.T) witness.View {
	cfg, errs := manifest.Load("a.yaml", []byte(config), nil)
	must.Equal(t, len(errs), 0, errs)
	node := memlog.New("w1", "w2", "w3")
	node.Must(t, witness.Configure{Config: *cfg})
	for i, name := range []string{"pg1", "pg2"} {
		lease := int64(i + 1)
		node.Must(t, cluster.LeaseGrant{ID: lease, TTL: 30},
			memlog.PutDemoKey("members/"+name, `{"role":"replica","state":"running"}`, lease))
	}
	node.Must(t, memlog.PutDemoKey("leader", "pg1", 1))
	return node.View()
}

func TestServiceHasTheWorstStatusOfItsDependencies(t *testing.T) {
	v := newView(t)
	for _, tc := range []struct {
		verdict       verdict
		service, want string
	}{
		{"passing", "site", "up third-party:dns"},
		{"passing", "shop", "unfenced cluster:demo"}, // Only the replica's host needs the unknown bank.
		{"passing", "pay", "unknown third-party:bank"},
		{"passing", "books", "down cluster:idle"},
		{"unknown", "shop", "unknown third-party:dns"},
		{"path", "pay", "suspect third-party:dns"},
		{"failing", "pay", "down third-party:dns"},
	} {
		got := status.NewEvaluator(v, tc.verdict, time.Now()).Assess(service.KindService.Named(tc.service))
		must.Equal(t, fmt.Sprintf("%s %s", got.Status, got.Cause), tc.want, tc, got.Reason)
	}
	must.Equal(t, status.NewEvaluator(v, nil, time.Now()).Assess("service:site").Status, status.Unknown)

	v.NoQuorumFor = time.Minute
	must.Equal(t, status.NewEvaluator(v, verdict("passing"), time.Now()).Assess("service:shop").Status, "suspect")
}

func TestServiceIsOverdueWithoutACompletedDrillOfEachCluster(t *testing.T) {
	const day = 24 * time.Hour
	start := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	var results []*drill.Result
	add := func(cluster, kind, outcome string, after time.Duration) {
		results = append(results, &drill.Result{
			ID:       uint64(len(results) + 1),
			Kind:     kind,
			Clusters: []string{cluster},
			Outcome:  outcome,
			Wall:     start.Add(after).UnixMilli(),
		})
	}
	add("demo", drill.KindSwitchover, drill.Passed, 0)
	add("demo", drill.KindSwitchover, drill.Failed, 10*day)
	add("demo", drill.KindDryRun, drill.Passed, 20*day)
	v := newView(t)
	v.State = memlog.RoundTripState(t, v.State)
	must.NoError(t, v.State.Drills.Load(&drill.Snapshot{Results: results}))
	drillAfter := func(name string, after time.Duration) string {
		d := status.NewEvaluator(v, nil, start.Add(after)).View(v.State.Config.Service(name)).Drill
		return fmt.Sprintf("%s %v %t", d.Status, d.Overdue, d.Last.Equal(start))
	}
	must.Equal(t, drillAfter("shop", 90*day), "current [] true")
	must.Equal(t, drillAfter("shop", 91*day), "overdue [demo] true")
	must.Equal(t, drillAfter("books", 30*day), "overdue [idle] false")
	must.Equal(t, drillAfter("pay", 91*day), "not-required [] true")
	must.Equal(t, drillAfter("site", 91*day), "not-required [] false")
}
