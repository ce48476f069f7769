package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// failover is the Patroni cluster demo, whose primary pg1 on h1 has just lost its lease.
type failover struct {
	*memlog.Log
	lease int64 // lease is the ID of the last lease that was granted.
}

func startFailover(t *testing.T) *failover {
	f := &failover{Log: memlog.NewBootstrapped(t), lease: 3}
	f.RestartAfterEachEntry = true
	f.SetUpPatroni(t, cluster.FastFailoverOff)
	f.ExpireLease(t, 1)
	return f
}

// applyDecisions applies all decisions that are due, and returns the first pending action, or nil.
func (f *failover) applyDecisions() *cluster.Action {
	for plan := witness.Decide(f.View()); plan != nil; plan = witness.Decide(f.View()) {
		f.MustApply(cluster.DecisionCmd{Decision: *plan})
	}
	if pending := f.State().PendingActions(); len(pending) > 0 {
		return pending[0]
	}
	return nil
}

// finishAction expects the leader to start an action of the given kind, and reports its outcome.
func (f *failover) finishAction(kind string, outcome cluster.Outcome) {
	f.T.Helper()
	a := f.applyDecisions()
	if a == nil || a.Kind != kind {
		f.T.Fatalf("want %s, got %+v: %+v", kind, a, witness.Evaluate(f.View(), "demo"))
	}
	f.MustApply(cluster.ActionResult{
		Action:       a.ID,
		Executor:     "w1",
		Outcome:      outcome,
		EvidenceKind: host.EvidenceObservedOff,
		Reason:       "no power",
	})
}

// reportRole writes the key of a running member with a new lease.
func (f *failover) reportRole(member, role string) {
	f.lease++
	f.MustApply(cluster.LeaseGrant{ID: f.lease, TTL: 30})
	f.MustApply(memlog.PutDemoKey("members/"+member, `{"role":"`+role+`","state":"running"}`, f.lease))
}

// promoteMember lets a member report that it is primary and take the leader key.
func (f *failover) promoteMember(member string) {
	f.reportRole(member, "primary")
	f.MustApply(memlog.PutDemoKey("leader", member, f.lease))
}

func (f *failover) advanceTime(d time.Duration) { f.AdvanceTo(f.Now().Add(d)) }

func (f *failover) submitRequest(kind string) {
	f.MustApply(cluster.RequestCmd{Request: cluster.Request{Kind: kind, Host: "h1", By: "anna", Reason: "maintenance"}})
}

func (f *failover) nextStepsText() string {
	return fmt.Sprint(witness.Remediation(f.View(), "demo").NextSteps)
}

// expectStaysOff requires that the leader decides on no power-on, that the findings name the rule,
// and that Apply refuses a power-on from a leader that disagrees.
func (f *failover) expectStaysOff(rule string) {
	f.T.Helper()
	if a := f.applyDecisions(); a != nil {
		f.T.Fatalf("want no action, got %+v", a)
	}
	must.Contain(f.T, fmt.Sprint(witness.Evaluate(f.View(), "demo").Findings), rule)
	plan := cluster.Decision{
		Cluster:        "demo",
		ClusterVersion: f.DemoCluster().Version,
		Epoch:          f.DemoCluster().Epoch,
		Rule:           cluster.RulePowerOn,
	}
	plan.Actions = []cluster.PlannedAction{{Kind: cluster.ActionFenceOn, Host: "h1"}}
	f.ExpectRejected(cluster.DecisionCmd{Decision: plan}, "automatically")
}

func TestFencedHostIsPoweredOnAfterThePromotion(t *testing.T) {
	f := startFailover(t)
	f.finishAction(cluster.ActionFenceOff, cluster.OutcomeConfirmed)
	f.advanceTime(10 * time.Second)
	f.expectStaysOff("power-on.successor")
	f.MustApply(memlog.PutDemoKey("leader", "pg2", 2))
	f.expectStaysOff("power-on.successor") // pg2 has the lease, but is still a standby.
	f.reportRole("pg2", "primary")
	must.Contain(t, f.nextStepsText(), "h1 will be powered on automatically")
	must.Equal(t, strings.Contains(f.nextStepsText(), "fence on"), false, f.nextStepsText())
	f.finishAction(cluster.ActionFenceOn, cluster.OutcomeConfirmed)
	must.Equal(t, f.State().Host("h1").Fenced, false)
	must.Equal(t, f.State().AnyAwaitsPowerOn(), false)
}

// The replicas fail just after the power-off, so only the fenced member can end the outage.
func TestFormerPrimaryIsPoweredOnIfNoReplicaCanBePromoted(t *testing.T) {
	f := startFailover(t)
	f.finishAction(cluster.ActionFenceOff, cluster.OutcomeConfirmed)
	f.ExpireLease(t, 2)
	f.ExpireLease(t, 3)
	f.advanceTime(20 * time.Second)
	f.expectStaysOff("power-on.candidate")
	f.advanceTime(10 * time.Second)
	must.Contain(t, fmt.Sprint(witness.Evaluate(f.View(), "demo").Findings), "No other member of demo can be promoted")
	f.finishAction(cluster.ActionFenceOn, cluster.OutcomeConfirmed)
	f.promoteMember("pg1")
	must.Equal(t, f.DemoCluster().Primary, "pg1")
}

// The host is powered on, but never starts. That must not keep a returning replica from taking over.
func TestReplicaIsPromotedAfterAPowerOnWithoutEffect(t *testing.T) {
	f := startFailover(t)
	f.finishAction(cluster.ActionFenceOff, cluster.OutcomeConfirmed)
	f.ExpireLease(t, 2)
	f.ExpireLease(t, 3)
	f.advanceTime(time.Minute)
	f.finishAction(cluster.ActionFenceOn, cluster.OutcomeConfirmed)
	f.promoteMember("pg2")
	must.Equal(t, f.DemoCluster().Primary, "pg2")
}

func TestFormerPrimaryStaysOffWhileAReplicaCanBePromoted(t *testing.T) {
	f := startFailover(t)
	f.finishAction(cluster.ActionFenceOff, cluster.OutcomeConfirmed)
	f.ExpireLease(t, 2)
	f.advanceTime(time.Hour)
	f.expectStaysOff("power-on.successor")
}

// With evidence other than a power-off, the successor is promoted first.
func TestPowerOnFollowsALatePowerOff(t *testing.T) {
	f := startFailover(t)
	cfg := f.Config()
	cfg.Clusters[0].OnUnconfirmedFencing = "lease-expiry"
	f.MustApply(witness.Configure{Config: cfg})
	f.advanceTime(time.Minute)
	f.applyDecisions()
	f.promoteMember("pg2")
	must.Equal(t, f.State().Host("h1").Fenced, false)
	f.finishAction(cluster.ActionFenceOff, cluster.OutcomeConfirmed)
	f.advanceTime(10 * time.Second)
	f.finishAction(cluster.ActionFenceOn, cluster.OutcomeConfirmed)
}

func TestPowerOnIsRateLimited(t *testing.T) {
	f := startFailover(t)
	for _, successor := range []string{"pg2", "pg1"} {
		f.finishAction(cluster.ActionFenceOff, cluster.OutcomeConfirmed)
		f.promoteMember(successor)
		f.advanceTime(10 * time.Second)
		f.finishAction(cluster.ActionFenceOn, cluster.OutcomeConfirmed)
		f.reportRole("pg1", "replica")
		f.ExpireLease(t, f.DemoCluster().PrimaryLease)
	}
	f.finishAction(cluster.ActionFenceOff, cluster.OutcomeConfirmed)
	f.promoteMember("pg3")
	f.advanceTime(9 * time.Minute)
	f.expectStaysOff("power-on.rate")
	f.advanceTime(time.Minute)
	f.finishAction(cluster.ActionFenceOn, cluster.OutcomeConfirmed)
}

func TestPowerOnIsRetriedAndThenLeftToTheOperator(t *testing.T) {
	f := startFailover(t)
	f.finishAction(cluster.ActionFenceOff, cluster.OutcomeConfirmed)
	f.promoteMember("pg2")
	for range 10 {
		f.expectStaysOff("power-on.backoff")
		must.Equal(t, strings.Contains(f.nextStepsText(), "fence on"), false, f.nextStepsText())
		f.advanceTime(5 * time.Minute)
		f.finishAction(cluster.ActionFenceOn, cluster.OutcomeUnknown)
	}
	f.advanceTime(time.Hour)
	f.expectStaysOff("power-on.attempts")
	must.Contain(t, f.nextStepsText(), "no power", "witnessctl fence on h1")
}

func TestHostStaysOff(t *testing.T) {
	fence := func(f *failover) { f.finishAction(cluster.ActionFenceOff, cluster.OutcomeConfirmed) }
	for name, c := range map[string]struct {
		rule string
		play func(*failover)
	}{
		"power_on: manual": {"power-on.policy", func(f *failover) {
			cfg := f.Config()
			cfg.Clusters[0].PowerOn = cluster.PowerOnManual
			f.MustApply(witness.Configure{Config: cfg})
			fence(f)
		}},
		"an operator confirms the power-off": {"power-on.operator", func(f *failover) {
			f.submitRequest(cluster.RequestConfirmOff)
			f.applyDecisions()
		}},
		"an operator requests the power-off": {"power-on.operator", func(f *failover) {
			f.submitRequest(cluster.RequestFenceOff)
			fence(f)
		}},
		"a request joins the automatic power-off": {"power-on.operator", func(f *failover) {
			f.applyDecisions()
			f.submitRequest(cluster.RequestFenceOff)
			fence(f)
		}},
		"a request fails before the automatic power-off": {"power-on.operator", func(f *failover) {
			f.submitRequest(cluster.RequestFenceOff)
			f.finishAction(cluster.ActionFenceOff, cluster.OutcomeRefused)
			f.advanceTime(time.Minute)
			fence(f)
		}},
		"a request fails after the automatic power-off": {"power-on.operator", func(f *failover) {
			fence(f)
			f.submitRequest(cluster.RequestFenceOff)
			f.finishAction(cluster.ActionFenceOff, cluster.OutcomeRefused)
		}},
		"Patroni is paused": {"power-on.read-only", func(f *failover) {
			fence(f)
			f.MustApply(memlog.PutDemoKey("config", `{"pause":true}`, 0))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := startFailover(t)
			c.play(f)
			f.promoteMember("pg2")
			f.advanceTime(time.Hour)
			f.expectStaysOff(c.rule)
			must.Contain(t, f.nextStepsText(), "witnessctl fence on h1")
		})
		t.Run(name+", and no replica is left", func(t *testing.T) {
			f := startFailover(t)
			c.play(f)
			f.ExpireLease(t, 2)
			f.ExpireLease(t, 3)
			f.advanceTime(time.Hour)
			f.expectStaysOff(c.rule)
		})
	}
}

func TestPlannedPowerOnYieldsToAnOperator(t *testing.T) {
	f := startFailover(t)
	f.finishAction(cluster.ActionFenceOff, cluster.OutcomeConfirmed)
	f.promoteMember("pg2")
	f.advanceTime(time.Minute)
	on := f.applyDecisions()
	must.NoError(t, f.State().CheckActionMayStart(on))
	f.submitRequest(cluster.RequestFenceOff)
	must.Contain(t, textutil.ErrorText(f.State().CheckActionMayStart(on)), "an operator requested")
}
