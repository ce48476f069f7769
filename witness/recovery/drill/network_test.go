package drill_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/service"
)

const networkDrills = `
services: [{name: staging, environment: non-production, depends_on: [cluster:db]}]
drills:
  - {name: cut, kind: partition, cluster: db}
  - {name: cut-south, kind: partition, site: south}
  - {name: slow, kind: delay, cluster: db, delay: 200ms}
`

// startNetworkDrill starts a drill, and runs it until its agents have reported the fault.
func (w *world) startNetworkDrill(name string) uint64 {
	w.t.Helper()
	must.Equal(w.t, w.startDrill(name), nil)
	w.runUntil(w.isStepRunning("hold"))
	return w.state.Drills.Running.Execution
}

// editConfig applies a changed copy of the current configuration.
func (w *world) editConfig(edit func(*witness.Config)) {
	cfg := *w.state.Config
	cfg.Services = slices.Clone(cfg.Services)
	cfg.Clusters = slices.Clone(cfg.Clusters)
	edit(&cfg)
	w.mustApply(witness.Configure{Config: cfg})
}

// failOver lets the lease of the primary n expire. It returns after the host of n has been fenced
// and powered on again.
func (w *world) failOver() {
	w.stopMember("n")
	w.runUntil(func() bool { return w.state.Cluster("db").Primary == "s" && !w.state.Host("n").Fenced })
}

func TestPartitionOfPrimary(t *testing.T) {
	w := newWorld(t, networkDrills)
	id := w.startNetworkDrill("cut")
	e := w.state.Execution(id)
	must.Equal(t, fmt.Sprint(w.state.StepInput(e, e.Step("begin:n"), 0).Peers[0].Addresses), "[10.0.0.2]")
	needsFence := entry.RequiredPermission{Permission: entry.PermissionFence, Host: "n"}
	must.Equal(t, slices.Contains(w.state.ExecutionPermissions(e), needsFence), true)
	w.failOver()
	must.Equal(t, w.expectOutcome(drill.Passed).Measured, true)
	must.Contain(t, w.state.Execution(id).Step("observe:db").Outcome.Text, "failed over from n to s")
	_, view := w.buildViews()
	failback, err := view.BuildExecution(recovery.StartRequest{FailbackOf: id, Who: anna})
	must.Equal(t, err, nil)
	must.Equal(t, failback.Target("db").To, "n")

	w = newWorld(t, networkDrills)
	w.outage = time.Minute
	w.startNetworkDrill("cut")
	w.failOver()
	w.expectOutcome(drill.Failed, "exceeds its RTO")

	w = newWorld(t, networkDrills)
	w.editConfig(func(cfg *witness.Config) { cfg.Endpoints = nil })
	w.startNetworkDrill("cut")
	w.failOver()
	w.expectOutcome(drill.NotMeasured, "RTO and RPO of db were not measured")
}

// A failover in a partition drill is slower than a real one, so it must not predict a real one.
func TestForecastsIgnoreNetworkDrills(t *testing.T) {
	w := newWorld(t, networkDrills)
	w.startNetworkDrill("cut")
	w.failOver()
	w.expectOutcome(drill.Passed)
	transitions := memlog.RoundTripState(t, w.state).Cluster("db").Transitions
	must.Equal(t, transitions[len(transitions)-1].NetworkDrill, true)
	_, view := w.buildViews()
	forecasts, _ := view.Forecasts(&recovery.Execution{
		Mode:    recovery.ModeFailover,
		Targets: []recovery.ClusterTarget{{Cluster: "db"}},
	})
	must.Equal(t, len(forecasts[0].Outages), 0, forecasts)

	w.switchOver("n")
	transitions = w.state.Cluster("db").Transitions
	must.Equal(t, transitions[len(transitions)-1].NetworkDrill, false)
}

// The agents report success in all these drills, so only the witnesses' observations can fail them.
func TestNetworkDrillResultIsObserved(t *testing.T) {
	loseContact := func(w *world) {
		w.mustApply(host.Observe{
			Witness: "w1",
			Items:   []host.Observation{{Kind: host.SignalReach, Host: "s", Down: true}},
		})
		w.runRound(time.Second)
		w.mustApply(host.Observe{Witness: "w1", Items: []host.Observation{{Kind: host.SignalReach, Host: "s"}}})
	}
	noEffect := func(*world) {}
	for _, test := range []struct {
		drill           string
		effect          func(*world)
		outcome, reason string
	}{
		{"cut", noEffect, drill.Failed, "db did not fail over"},
		{"cut", func(w *world) { w.switchOver("s") }, drill.Passed, ""}, // Patroni demotes an isolated primary.
		{"cut-south", noEffect, drill.Failed, "never lost contact with s during"},
		{"cut-south", loseContact, drill.Passed, ""},
		{"cut-south", (*world).failOver, drill.Failed, "db lost its primary n"},
		{"slow", noEffect, drill.Passed, ""},
		{"slow", (*world).failOver, drill.Failed, "db lost its primary n"},
	} {
		t.Run(test.drill+" "+test.reason, func(t *testing.T) {
			w := newWorld(t, networkDrills)
			id := w.startNetworkDrill(test.drill)
			test.effect(w)
			w.runUntil(func() bool { return w.state.Drills.Running == nil })
			result := w.state.Drills.Result(id)
			must.Equal(t, result.Outcome, test.outcome, result.Reason)
			must.Contain(t, result.Reason.String(), test.reason)
		})
	}
}

func TestAbortEndsNetworkFault(t *testing.T) {
	for reason, abort := range map[string]func(w *world, id uint64){
		"enough": func(w *world, id uint64) {
			w.mustApply(recovery.Abort{Execution: id, Rollback: true, By: "bob", Reason: "enough"})
		},
		"could now affect a production service": func(w *world, _ uint64) {
			w.editConfig(func(cfg *witness.Config) {
				cfg.Drills = nil
				cfg.Services[0].Environment = service.Production
			})
		},
	} {
		w := newWorld(t, networkDrills)
		id := w.startNetworkDrill("cut")
		abort(w, id)
		w.expectOutcome(drill.Aborted, reason)
		e := w.state.Execution(id)
		must.Equal(t, e.State, recovery.Aborted)
		must.Equal(t, len(e.StepsToUndo(recovery.StepNetwork, api.FaultBegin)), 0)
	}
}

func TestNetworkDrillChecksBeforeFault(t *testing.T) {
	w := newWorld(t, networkDrills)
	w.unresponsive = true
	must.Equal(t, w.startDrill("cut"), nil)
	id := w.expectOutcome(drill.Failed, "without a response from the agent on n").ID
	must.Equal(t, w.state.Execution(id).Step("begin:n").Dispatched, false)

	w = newWorld(t, networkDrills)
	w.editConfig(func(cfg *witness.Config) { cfg.Clusters[0].Approval = cluster.ApprovalTwoPerson })
	must.Equal(t, w.startDrill("cut"), nil)
	id = w.expectOutcome(drill.Failed, "0 of 1 required approvals").ID
	must.Equal(t, w.state.Execution(id).Step("begin:n").Dispatched, false)

	w = newWorld(t, networkDrills+`freezes: [{name: audit, clusters: [db], during: ["2027-01-01"]}]`)
	must.Equal(t, w.startDrill("cut-south").Rule, drill.RuleBlocked)

	// Validation would reject this change, so the test changes the state directly.
	w = newWorld(t, networkDrills)
	_, view := w.buildViews()
	start, err := view.BuildStart("cut", anna)
	must.Equal(t, err, nil)
	w.state.Config.Services[0].Environment = service.Production
	must.Equal(t, w.startDrill("cut").Rule, drill.RuleProduction)
	must.Equal(t, w.apply(start).Rule, drill.RuleProduction)
}

func TestNetworkDrillScope(t *testing.T) {
	// The clusters test and next share the host b, and next and far share the host c.
	const base = `
sites: [{name: north}, {name: south}, {name: empty}]
hosts:
  - {name: a, site: north, addresses: [10.0.0.1]}
  - {name: b, site: south, addresses: [10.0.0.2]}
  - {name: c, site: south, addresses: [10.0.0.3]}
  - {name: d, site: south, addresses: [10.0.0.4]}
  - {name: e, site: north, addresses: [10.0.0.5], depends_on: [HOST_NEEDS]}
  - {name: f, site: south, addresses: [10.0.0.6]}
clusters:
  - {name: test, kind: lease, fencing: self, members: [{name: a, host: a}, {name: b, host: b}]}
  - {name: next, kind: lease, fencing: self, members: [{name: b, host: b}, {name: c, host: c}]}
  - {name: far, kind: lease, fencing: self, members: [{name: c, host: c}, {name: d, host: d}]}
  - {name: live, kind: lease, fencing: self, depends_on: [CLUSTER_NEEDS], members: [{name: e, host: e}, {name: f, host: f}]}
services:
  - {name: staging, environment: non-production, depends_on: [cluster:test, cluster:next, STAGING_NEEDS]}
  - {name: shop, depends_on: [cluster:live, SHOP_NEEDS]}
drills: [{name: d, DRILL}]`
	const production = "production services are at risk: shop."
	for _, test := range []struct{ key, value, want string }{
		{"DRILL", "kind: partition, cluster: test", ""},
		{"DRILL", "kind: partition, cluster: test, site: north", ""},
		{"DRILL", "kind: delay, cluster: test, site: south, delay: 1s", ""},
		{"DRILL", "kind: partition, cluster: live", production},
		{"DRILL", "kind: partition, site: north", production},
		{"SHOP_NEEDS", "service:staging", production},
		{"SHOP_NEEDS", "cluster:far", production},
		{"CLUSTER_NEEDS", "test", production},
		{"HOST_NEEDS", "service:staging", production},
		{"STAGING_NEEDS", "", "so they count as production: far"},
		{"DRILL", "kind: partition, cluster: far, site: south", `isolate all members of cluster "far"`},
		{"DRILL", "kind: partition, site: empty", "would test nothing"},
		{"DRILL", "kind: partition", "a cluster, a site or both"},
		{"DRILL", "kind: partition, cluster: test, duration: 2h", "a `duration` between 10s and 1h"},
		{"DRILL", "kind: partition, cluster: test, delay: 1s", "`delay` cannot be used"},
		{"DRILL", "kind: delay, cluster: test", "a `delay` between 10ms and 5s"},
	} {
		text := strings.NewReplacer(test.key, test.value, "DRILL", "kind: partition, cluster: test",
			"HOST_NEEDS", "", "CLUSTER_NEEDS", "", "SHOP_NEEDS", "", "STAGING_NEEDS", "cluster:far").Replace(base)
		var cfg witness.Config
		must.NoError(t, yaml.Unmarshal([]byte(text), &cfg))
		if test.want != "" {
			memlog.ExpectOneValidationError(t, cfg, test.want)
		} else if problems := cfg.Validate(nil); len(problems) > 0 {
			t.Errorf("%s: %v", test.value, problems)
		}
	}
}
