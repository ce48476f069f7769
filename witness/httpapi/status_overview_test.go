package httpapi_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/condition"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
)

func (d *demo) getOverview(who, query string) adminapi.Overview {
	d.t.Helper()
	return expectJSON[adminapi.Overview](d, http.StatusOK, "GET", "/v1/overview"+query, "", "Who", who)
}

func TestOverviewHasTheWorstFirst(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.addManyClusters()
	names := func(query string) (out string) {
		o := d.getOverview("viewer", query)
		for _, s := range o.Services {
			out += s.Name + " "
		}
		return fmt.Sprint(out, o.Total, o.StatusCounts)
	}
	must.Equal(t, names("?limit=2"), "c000 c001 201 map[down:200 partial:1]")
	must.Equal(t, names("?offset=199"), "c199 demo 201 map[down:200 partial:1]")
	must.Equal(t, names("?q=C19&offset=8&status=down,suspect"), "c198 c199 10 map[down:200 partial:1]")
	d.expirePrimaryLease()
	o := d.getOverview("viewer", "?status=failover")
	must.Equal(t,
		fmt.Sprint(o.Total, len(o.Conditions), o.ConditionsTotal > 200, o.Conditions[0].Cluster, o.Running[0].Cluster),
		fmt.Sprint(1, 20, true, "demo", "demo"))
	loseQuorum(d)
	assertContains(t, d.getOverview("viewer", "?q=demo").Services[0].Reason, "may be outdated",
		"last known status was `failover`")
}

// The cached part of the overview must change together with the health of the witnesses.
func TestOverviewShowsStarvationAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := newSecuredDemo(t)
		isStarvation := func(c api.Condition) bool { return c.Kind == alert.WitnessCPUStarved }
		for _, starved := range [][]string{nil, {"w1"}, nil} {
			d.mem.SetStarved(starved...)
			conditions := d.getOverview("viewer", "").Conditions
			must.Equal(t, slices.ContainsFunc(conditions, isStarvation), starved != nil, conditions)
		}
	})
}

// The overview of a restricted reader is unaffected by what happens in other clusters.
func TestOverviewHidesForbiddenClusters(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.addManyClusters()
	d.mem.Configure(t, func(cfg *witness.Config) { cfg.Clusters[0].Approval = cluster.ApprovalTwoPerson })
	d.mustApply(access.SetPrincipal{
		Principal: access.Principal{
			Name:  "other",
			Kind:  access.KindUser,
			Roles: []access.Grant{{Role: "viewer", Cluster: "c007"}},
		},
		By: "test",
	})
	alone := d.getOverview("other", "")
	d.expectStatus(http.StatusAccepted, "POST", "/v1/fences", `{"op":"off","host":"db3","reason":"smoke"}`, "Who",
		"admin")
	d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "off")
	d.expirePrimaryLease()
	c := alert.Condition{
		Kind:     alert.Failover,
		Subject:  "cluster/demo",
		Cluster:  "demo",
		Severity: alert.Warning,
		Text:     "it fails over",
	}
	d.mustApply(alert.Revision{
		NotificationType: alert.NotificationRaised,
		Assessment: alert.Assessment{
			RootCause:  c.Subject,
			Severity:   c.Severity,
			Conditions: []alert.Condition{c},
			Clusters:   []string{"demo"},
		},
	})
	d.mustApply(alert.Acknowledge{Alert: d.mem.State().Index, Who: entry.Attribution{By: "anna"}})

	own := d.getOverview("bot", "")
	must.Equal(t,
		fmt.Sprint(own.StatusCounts, own.Total, own.RunningTotal, own.PendingApprovals[0].Clusters,
			own.PendingApprovals[0].SecondsLeft, own.Alerts[0].AcknowledgedBy), "map[failover:1] 1 1 [demo] 900anna")
	now := d.getOverview("other", "")
	now.Meta, now.Conditions[0].Since = alone.Meta, alone.Conditions[0].Since
	must.Equal(t, fmt.Sprint(now), fmt.Sprint(alone))
	must.Equal(t, fmt.Sprint(now.StatusCounts, now.ConditionsTotal), "map[down:1] 1")
}

func TestApprovalIsOfferedOnlyToEligibleUsers(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.mem.Configure(t, func(cfg *witness.Config) {
		cfg.Clusters[0].Approval = cluster.ApprovalTwoPerson
		cfg.Plans = []recovery.PlanSpec{
			{
				Name:     "gated",
				Clusters: []string{"demo"},
				Steps:    []recovery.StepSpec{{ID: "ask", Kind: recovery.StepApprove, Approvers: []string{"approver"}}},
			},
		}
	})
	d.expectStatus(http.StatusAccepted, "POST", "/v1/fences", `{"op":"off","host":"db3","reason":"smoke"}`, "Who",
		"fencer")
	started, _ := d.doRequest("POST", "/v1/plans/gated/executions", `{"reason":"patches"}`, "Who", "admin")
	d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "off")
	d.mustApply(d.mem.View().Recovery(time.Now()).DueCommands()...)
	for who, offered := range map[string]string{
		"approver": "true true [ask]",
		"admin":    "false true []",
		"viewer":   "false false []",
	} {
		gates, one := d.getOverview(who, "").PendingApprovals, expectJSON[api.ExecutionBody](d, http.StatusOK, "GET",
			started.Header.Get("Location"), "", "Who", who)
		must.Equal(t, fmt.Sprint(gates[0].CanApprove, gates[1].CanApprove, one.CanApprove), offered, who)
	}
}

// The overview shows the latest drill, but prefers one with measurements to a later one that passed
// without any.
func TestOverviewPrefersADrillWithMeasurements(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.addManyClusters()
	id := uint64(0)
	after := func(who, name, verdict string, f recovery.Metrics, clusters ...string) string {
		id++
		results := []*drill.Result{
			{ID: id, Drill: name, Outcome: verdict, Clusters: append(clusters, "demo"), Metrics: f},
		}
		must.NoError(t, d.mem.State().Drills.Load(&drill.Snapshot{Results: results}))
		_, last, _ := strings.Cut(
			d.expectStatus(http.StatusOK, "GET", "/v1/overview?q=demo&consistent=1", "", "Who", who), `"drill":`,
		)
		return last
	}
	assertContains(t,
		after("bot", "move", drill.Passed, recovery.Metrics{
			Measured:     true,
			LossMeasured: true,
			RecoveryTime: time.Second,
		}), `"move"`, `"result":"passed","rto":1,"rpo":0}`)
	assertContains(t, after("bot", "dry", drill.Passed, recovery.Metrics{}), `"move"`)
	assertContains(t, after("bot", "late", drill.Missed, recovery.Metrics{}), `"move"`)
	assertContains(t, after("bot", "spare", drill.Failed, recovery.Metrics{}), `"result":"failed"}`)
	must.Equal(t, after("bot", "site", drill.Passed, recovery.Metrics{}, "c007"), "")
}

// Patroni's routine writes and small changes in a round-trip time do not change the ETag of the
// overview.
func TestOverviewETagIsStable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDemo(t)
		look := func(rtt time.Duration) (tag, body string) {
			d.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
				n.Witnesses[2].RoundTrips = map[string]time.Duration{"w1": rtt}
			})
			d.mem.Put(t, "status", fmt.Sprintf(`{"optime":%d}`, 50000+rtt/1000), 0)
			time.Sleep(time.Second)
			res, body := d.doRequest("GET", "/v1/overview", "")
			return res.Header.Get("ETag"), body
		}
		first, body := look(23100 * time.Microsecond)
		assertContains(t, body, `"round_trips":[{"from":"w1","to":"w3","rtt":0.023}]`)
		second, _ := look(22800 * time.Microsecond)
		must.Equal(t, second, first)
		d.mem.Put(t, "members/pg1", `{"role":"master","state":"stopped"}`, 1) // This change adds no event.
		_, body = look(20 * time.Microsecond)
		assertContains(t, body, `"rtt":0.0001}`, `"status":"suspect"`)
	})
}

// BenchmarkOverview requests the overview of 1,000 Patroni clusters, with the condition evaluator
// of a real witness. No fence device has been checked, so all clusters have a problem. The health
// snapshot is computed twice a second or after an event, and all other responses share it.
func BenchmarkOverview(b *testing.B) {
	mem, cfg := memapi.NewThreeWitnesses(7001), witness.Config{Tiers: []witness.Tier{{Name: "gold"}}}
	var keys []entry.Command
	for i := range 1000 {
		spec := cluster.ClusterSpec{
			Name:    fmt.Sprint("c", i),
			Kind:    "patroni",
			Fencing: cluster.FencingRequired,
			Tier:    []string{"", "gold"}[i%2],
		}
		prefix, lease := "/service/"+spec.Name+"/", int64(i+1)
		keys = append(keys, cluster.LeaseGrant{ID: lease, TTL: 30})
		for m, role := range []string{"primary", "replica"} {
			name := spec.Name + role
			cfg.Devices = append(cfg.Devices, host.Device{Name: name, Driver: "fake"})
			cfg.Hosts = append(cfg.Hosts, host.Host{
				Name:      name,
				Addresses: []string{fmt.Sprintf("10.%d.%d.%d", m, i/250, 1+i%250)},
				Fence:     []host.FenceStep{{Level: 1, Device: name}},
			})
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: role, Host: name})
			keys = append(keys, memlog.PutTxn(prefix+"members/"+role,
				`{"role":"`+role+`","state":"running","xlog_location":1,"timeline":1}`, lease))
		}
		cfg.Clusters, keys = append(cfg.Clusters, spec), append(keys,
			memlog.CreateTxn(prefix+"leader", "primary", lease))
	}
	mem.Must(b, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel}, witness.Configure{Config: cfg})
	mem.Must(b, keys...)
	mem.Must(b,
		access.SetPrincipal{
			Principal: access.Principal{Name: "all", Kind: access.KindUser, Roles: []access.Grant{{Role: "admin"}}},
			By:        "test",
		},
		access.SetPrincipal{
			Principal: access.Principal{
				Name:  "half",
				Kind:  access.KindUser,
				Roles: []access.Grant{{Role: "viewer", Tier: "gold"}},
			},
			By: "test",
		})
	table := &condition.Evaluator{
		Observe: func() condition.Observed { return condition.Observed{Witnesses: mem.NodeInfo().Witnesses} },
	}
	table.Conditions(mem.View())
	d := &demo{mem: mem, ctx: b.Context()}
	d.rebuildAPI(httpapi.Options{
		Authenticator: &fakeAuthenticator{},
		EvaluateHealth: func(v witness.View) ([]health.Health, []alert.Condition) {
			healths, all := table.EvaluateChanged(v)
			new(alert.Tracker).Annotate(alert.View{State: &v.State.Alerts, Config: v.State.Config.AlertConfig()}, all)
			return healths, all
		},
	})
	for _, c := range [][3]string{
		{"shared", "all", "/v1/overview"},
		{"limited reader", "half", "/v1/overview"},
		{"new survey", "all", "/v1/overview?consistent=1"},
		{"status", "all", "/v1/status"},
	} {
		b.Run(c[0], func(b *testing.B) {
			_, body := d.doRequest("GET", c[2], "", "Who", c[1])
			assertContains(b, body, `"status_counts":{"unprotected":`)
			b.ReportAllocs()
			for b.Loop() {
				d.doRequest("GET", c[2], "", "Who", c[1])
			}
		})
	}
}
