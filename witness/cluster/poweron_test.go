package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// failover is the Patroni cluster demo, whose primary pg1 on h1 has just lost its lease.
type failover struct {
	*memlog.Log
	lease int64 // the last one that was granted
}

func startFailover(t *testing.T) *failover {
	f := &failover{Log: memlog.NewBootstrapped(t), lease: 3}
	f.RestartAfterEachEntry = true
	f.SetUpPatroni(t, cluster.FastFailoverOff)
	f.ExpireLease(t, 1)
	return f
}

// decide applies the next plan, and returns the action that it starts, or nil.
func (f *failover) decide() *cluster.Action {
	for plan := witness.Decide(f.View()); plan != nil; plan = witness.Decide(f.View()) {
		f.Must(cluster.DecisionCmd{Decision: *plan})
	}
	if pending := f.State().PendingActions(); len(pending) > 0 {
		return pending[0]
	}
	return nil
}

func (f *failover) execute(kind string, outcome cluster.Outcome) {
	f.T.Helper()
	a := f.decide()
	if a == nil || a.Kind != kind {
		f.T.Fatalf("want %s, got %+v: %+v", kind, a, witness.Evaluate(f.View(), "demo"))
	}
	f.Must(cluster.ActionResult{Action: a.ID, Executor: "w1", Outcome: outcome, EvidenceKind: host.EvidenceObservedOff, Reason: "no power"})
}

func (f *failover) report(member, role string) {
	f.lease++
	f.Must(cluster.LeaseGrant{ID: f.lease, TTL: 30})
	f.Must(memlog.PutDemoKey("members/"+member, `{"role":"`+role+`","state":"running"}`, f.lease))
}

func (f *failover) promote(member string) {
	f.report(member, "primary")
	f.Must(memlog.PutDemoKey("leader", member, f.lease))
}

func (f *failover) wait(d time.Duration) { f.AdvanceTo(f.Now().Add(d)) }

func (f *failover) request(kind string) {
	f.Must(cluster.RequestCmd{Request: cluster.Request{Kind: kind, Host: "h1", By: "anna", Reason: "maintenance"}})
}

func (f *failover) advice() string {
	return fmt.Sprint(witness.Remediation(f.View(), "demo").NextSteps)
}

// staysOff requires that the leader plans no power-on, that explain names the rule, and that the
// Raft log refuses the plan of a leader that disagrees.
func (f *failover) staysOff(rule string) {
	f.T.Helper()
	if a := f.decide(); a != nil {
		f.T.Fatalf("want no action, got %+v", a)
	}
	must.Contain(f.T, fmt.Sprint(witness.Evaluate(f.View(), "demo").Findings), rule)
	plan := cluster.Decision{Cluster: "demo", ClusterVersion: f.DemoCluster().Version, Epoch: f.DemoCluster().Epoch, Rule: cluster.RulePowerOn}
	plan.Actions = []cluster.PlannedAction{{Kind: cluster.ActionFenceOn, Host: "h1"}}
	f.ExpectRejected(cluster.DecisionCmd{Decision: plan}, "automatically")
}

func TestFencedHostIsPoweredOnAfterThePromotion(t *testing.T) {
	f := startFailover(t)
	f.execute(cluster.ActionFenceOff, cluster.OutcomeConfirmed)
	f.wait(10 * time.Second)
	f.staysOff("power-on.successor")
	f.Must(memlog.PutDemoKey("leader", "pg2", 2))
	f.staysOff("power-on.successor") // pg2 has the lease, but is still a standby.
	f.report("pg2", "primary")
	must.Contain(t, f.advice(), "h1 will be powered on automatically")
	must.Equal(t, strings.Contains(f.advice(), "fence on"), false, f.advice())
	f.execute(cluster.ActionFenceOn, cluster.OutcomeConfirmed)
	must.Equal(t, f.State().Host("h1").Fenced, false)
	must.Equal(t, f.State().AnyAwaitsPowerOn(), false)
}

// With evidence other than a power-off, the successor is promoted first.
func TestPowerOnFollowsALatePowerOff(t *testing.T) {
	f := startFailover(t)
	cfg := f.Config()
	cfg.Clusters[0].OnUnconfirmedFencing = "lease-expiry"
	f.Must(witness.Configure{Config: cfg})
	f.wait(time.Minute)
	f.decide()
	f.promote("pg2")
	must.Equal(t, f.State().Host("h1").Fenced, false)
	f.execute(cluster.ActionFenceOff, cluster.OutcomeConfirmed)
	f.wait(10 * time.Second)
	f.execute(cluster.ActionFenceOn, cluster.OutcomeConfirmed)
}

func TestPowerOnIsRateLimited(t *testing.T) {
	f := startFailover(t)
	for _, successor := range []string{"pg2", "pg1"} {
		f.execute(cluster.ActionFenceOff, cluster.OutcomeConfirmed)
		f.promote(successor)
		f.wait(10 * time.Second)
		f.execute(cluster.ActionFenceOn, cluster.OutcomeConfirmed)
		f.report("pg1", "replica")
		f.ExpireLease(t, f.DemoCluster().PrimaryLease)
	}
	f.execute(cluster.ActionFenceOff, cluster.OutcomeConfirmed)
	f.promote("pg3")
	f.wait(9 * time.Minute)
	f.staysOff("power-on.rate")
	f.wait(time.Minute)
	f.execute(cluster.ActionFenceOn, cluster.OutcomeConfirmed)
}

func TestPowerOnIsRetriedAndThenLeftToTheOperator(t *testing.T) {
	f := startFailover(t)
	f.execute(cluster.ActionFenceOff, cluster.OutcomeConfirmed)
	f.promote("pg2")
	for range 10 {
		f.staysOff("power-on.backoff")
		must.Equal(t, strings.Contains(f.advice(), "fence on"), false, f.advice())
		f.wait(5 * time.Minute)
		f.execute(cluster.ActionFenceOn, cluster.OutcomeUnknown)
	}
	f.wait(time.Hour)
	f.staysOff("power-on.attempts")
	must.Contain(t, f.advice(), "no power", "witnessctl fence on h1")
}

func TestHostStaysOff(t *testing.T) {
	fence := func(f *failover) { f.execute(cluster.ActionFenceOff, cluster.OutcomeConfirmed) }
	for name, c := range map[string]struct {
		rule string
		play func(*failover)
	}{
		"power_on: manual": {"power-on.policy", func(f *failover) {
			cfg := f.Config()
			cfg.Clusters[0].PowerOn = cluster.PowerOnManual
			f.Must(witness.Configure{Config: cfg})
			fence(f)
		}},
		"an operator confirms the power-off": {"power-on.operator", func(f *failover) {
			f.request(cluster.RequestConfirmOff)
			f.decide()
		}},
		"an operator requests the power-off": {"power-on.operator", func(f *failover) {
			f.request(cluster.RequestFenceOff)
			fence(f)
		}},
		"a request joins the automatic power-off": {"power-on.operator", func(f *failover) {
			f.decide()
			f.request(cluster.RequestFenceOff)
			fence(f)
		}},
		"a request fails before the automatic power-off": {"power-on.operator", func(f *failover) {
			f.request(cluster.RequestFenceOff)
			f.execute(cluster.ActionFenceOff, cluster.OutcomeRefused)
			f.wait(time.Minute)
			fence(f)
		}},
		"a request fails after the automatic power-off": {"power-on.operator", func(f *failover) {
			fence(f)
			f.request(cluster.RequestFenceOff)
			f.execute(cluster.ActionFenceOff, cluster.OutcomeRefused)
		}},
		"Patroni is paused": {"power-on.read-only", func(f *failover) {
			fence(f)
			f.Must(memlog.PutDemoKey("config", `{"pause":true}`, 0))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := startFailover(t)
			c.play(f)
			f.promote("pg2")
			f.wait(time.Hour)
			f.staysOff(c.rule)
			must.Contain(t, f.advice(), "witnessctl fence on h1")
		})
	}
}

func TestPlannedPowerOnYieldsToAnOperator(t *testing.T) {
	f := startFailover(t)
	f.execute(cluster.ActionFenceOff, cluster.OutcomeConfirmed)
	f.promote("pg2")
	f.wait(time.Minute)
	on := f.decide()
	must.Equal(t, f.State().ObsoleteReason(on), "")
	f.request(cluster.RequestFenceOff)
	must.Contain(t, f.State().ObsoleteReason(on), "an operator requested")
}
