package lease_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/cluster/lease"
)

// expectForecast requires the given outcome of the forecast for db, and returns the forecast.
func (env *testEnv) expectForecast(outcome string) forecast.Forecast {
	env.T.Helper()
	f := forecast.Compute(env.View(), env.State().Cluster("db"), nil)
	if f.Outcome != outcome {
		env.T.Fatalf("the forecast is %s, want %s: %s", f.Outcome, outcome, f.Summary)
	}
	return f
}

func (env *testEnv) urgencyOf(who string, r lease.MemberReport) lease.Urgency {
	m := env.newUpdate(who, r)
	return m.Urgency(&env.State().Registry, env.State().Cluster(m.Lease), env.Now())
}

// releaseAfterCrash makes the agent of member a release the lease, because its service has stopped.
func (env *testEnv) releaseAfterCrash() {
	env.MustApply(env.newRelease("db/a", lease.MemberReport{Seq: 9, Failure: "its service crashed or was stopped"}))
}

func TestAStaleReplicaIsNotPromoted(t *testing.T) {
	disconnected := replicaReport(10, 0, 0)
	disconnected.LinkError = "Access denied for user 'replica'"
	for want, c := range map[string]struct {
		replica lease.MemberReport
		written uint64
	}{
		"link has been down for more than 10s (the limit in `max_lag_time`). " +
			"Replication error: Access denied": {disconnected, 10},
		"more than 10s behind the primary": {
			replicaReport(11, 1, 0), 500,
		},
	} {
		env := newDatabase(t, "ab", "")
		env.advanceTime(ttl)
		env.expectRenewal("db/b", c.replica, api.LeaseActionFollow)
		env.expectRenewal("db/a", primaryReport(c.written, "", 1), api.LeaseActionServe)
		env.advanceTime(ttl / 2)
		env.expectRenewal("db/a", primaryReport(c.written, "", 1), api.LeaseActionServe)
		env.expectForecast(forecast.Failover)

		env.advanceTime(ttl / 2)
		if env.urgencyOf("db/a", primaryReport(c.written, "", 1)) != lease.UrgencyImmediate {
			t.Fatal("the renewal of an idle primary is not logged, so the replica would never be marked")
		}
		env.expectRenewal("db/a", primaryReport(c.written, "", 1), api.LeaseActionServe)
		if env.urgencyOf("db/a", primaryReport(c.written, "", 1)) != lease.UrgencyNone {
			t.Error("every renewal is logged while a replica is stale")
		}
		env.expectPrimary("db", "a", want)
		env.expectForecast(forecast.Down)

		env.releaseAfterCrash()
		env.advanceTime(3 * ttl)
		env.expectAcquire("db/b", replicaReport(c.replica.Position["h"], 0, 1), "max_lag_time")
		restarted := replicaReport(c.written, 0, 1)
		restarted.Seq = 10
		env.expectAcquire("db/a", restarted, "holds")
	}
}

// After a promotion, Redis continues its offset under a new replication ID. The two members do not
// report the new ID, or drop the old ID, at the same moment.
func TestTheLagIsUnknownWhileTheHistoriesDiffer(t *testing.T) {
	for _, position := range []api.Position{{"h": 10800}, {"new": 10932}} {
		env := newDatabase(t, "ab", "")
		primary, replica := primaryReport(0, "", 2), replicaReport(0, 1, 0)
		primary.Position, replica.Position = api.Position{"h": 10800, "new": 10932}, position
		env.expectRenewal("db/a", primary, api.LeaseActionServe)
		env.expectRenewal("db/b", replica, api.LeaseActionFollow)
		if f := env.expectForecast(forecast.Failover); f.Lag != nil {
			t.Errorf("the replica is at %s, and its lag is reported as %d", position, *f.Lag)
		}

		primary.Position = api.Position{"h": 10800, "new": 11032}
		replica.Position = api.Position{"h": 10800, "new": 11000}
		env.expectRenewal("db/a", primary, api.LeaseActionServe)
		env.expectRenewal("db/b", replica, api.LeaseActionFollow)
		if f := env.expectForecast(forecast.Failover); f.Lag == nil || *f.Lag != 32 {
			t.Errorf("want a lag of 32: %s", f.Summary)
		}
	}
}

func TestAReplicaThatCatchesUpIsACandidateAgain(t *testing.T) {
	env := newDatabase(t, "ab", "")
	for n := uint64(100); n <= 500; n += 100 { // The replica keeps receiving, but stays two TTLs behind.
		env.expectRenewal("db/a", primaryReport(n, "", 1), api.LeaseActionServe)
		env.expectRenewal("db/b", replicaReport(max(n, 210)-200, 1, 0), api.LeaseActionFollow)
		if env.advanceTime(ttl); n > 100 {
			env.expectForecast(forecast.Down)
		}
	}
	env.expectRenewal("db/b", replicaReport(499, 1, 0), api.LeaseActionFollow)
	if env.urgencyOf("db/b", replicaReport(500, 1, 0)) != lease.UrgencyBatched {
		t.Error("the position that ends the lag is not logged")
	}
	env.expectRenewal("db/b", replicaReport(500, 1, 0), api.LeaseActionFollow)
	env.expectForecast(forecast.Failover)
}

func TestTheFailureOfThePrimaryMakesNoReplicaStale(t *testing.T) {
	env := newDatabase(t, "ab", "")
	env.expectRenewal("db/a", primaryReport(20, "", 1), api.LeaseActionServe)
	env.expectRenewal("db/b", replicaReport(10, 0, 0), api.LeaseActionFollow)
	env.advanceTime(5 * ttl)
	env.expectRenewal("db/a", lease.MemberReport{Primary: true, Reason: "it hangs", Seq: 2}, api.LeaseActionRelease)
	env.expireAndFence("db/a")
	env.expectAcquire("db/b", replicaReport(10, 0, 1), "holds")
}

func TestUnreplicatedWritesBlockAFailover(t *testing.T) {
	env := newDatabase(t, "ab", api.ModeSync)
	reset := primaryReport(3, api.ModeSync, 2)
	reset.Unreplicated = "its binary log was reset"
	env.expectRenewal("db/a", reset, api.LeaseActionServe)
	env.expectForecast(forecast.Down)
	// A check has failed.
	env.expectRenewal("db/a", lease.MemberReport{Ready: true, Primary: true, Seq: 3}, api.LeaseActionServe)
	env.releaseAfterCrash()
	env.advanceTime(2 * ttl)
	env.expectAcquire("db/b", replicaReport(10, 0, 1), "its binary log was reset")
	restarted := replicaReport(3, 0, 1)
	restarted.Seq = 10
	env.expectAcquire("db/a", restarted, "holds")

	env.expectRenewal("db/a", primaryReport(4, api.ModeSync, 11), api.LeaseActionServe) // The replica has been rebuilt.
	env.expectRenewal("db/b", replicaReport(4, 2, 1), api.LeaseActionFollow)
	env.expectForecast(forecast.Failover)
}

func TestNoFailoverNeedsAnOverride(t *testing.T) {
	env := newDatabase(t, "ab", "")
	replica := replicaReport(10, 1, 0)
	replica.NoFailover = "it has replica-priority 0"
	env.expectRenewal("db/b", replica, api.LeaseActionFollow)
	env.expectForecast(forecast.Down)
	env.releaseAfterCrash()
	replica.After = 1
	env.expectAcquire("db/b", replica, "replica-priority 0")
	env.submitRequest(cluster.Request{
		Kind:     cluster.RequestSwitchover,
		Cluster:  "db",
		To:       "b",
		Override: []string{cluster.RuleBehind},
	})
	env.expectAcquire("db/b", replica, "holds")
}

func TestApplyLagDelaysAFailoverAndPreventsASwitchover(t *testing.T) {
	env := newDatabase(t, "ab", api.ModeSync)
	before := env.expectForecast(forecast.Failover).Seconds
	replica := replicaReport(10, 1, 0)
	replica.ApplyLag = 64
	env.expectRenewal("db/b", replica, api.LeaseActionFollow)
	if after := env.expectForecast(forecast.Failover).Seconds; after < before+63 {
		t.Errorf("the forecast went from %v s to %v s", before, after)
	}
	r := env.submitRequest(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db"})
	if r.Status != cluster.StatusRefused || r.Rule != "switchover.apply-lag" {
		t.Errorf("the switchover is %s: %s", r.Status, r.Message)
	}
	if warnings := fmt.Sprint(lease.Warnings(env.State().Cluster("db"), "b")); !strings.Contains(warnings, "1m4s") {
		t.Errorf("the warnings are %s", warnings)
	}
}

func TestTheOverrideNamesTheNewestData(t *testing.T) {
	for want, restored := range map[string]uint64{"--to a ": 900, "--to b ": 5} {
		env := newDatabase(t, "ab", api.ModeSync)
		env.expectRenewal("db/a", primaryReport(1000, api.ModeAlone, 2), api.LeaseActionServe)
		env.releaseAfterCrash()
		snapshot := replicaReport(restored, 0, 1)
		snapshot.Seq = 10
		env.expectAcquire("db/a", snapshot, "it was h:1000 before")
		env.expectAcquire("db/b", replicaReport(10, 0, 1), "without waiting for a replica")
		env.advanceTime(3 * ttl)
		env.expectPrimary("db", "", want)
	}
}

func TestMaintenanceModePowersNoHostOff(t *testing.T) {
	env := newDatabase(t, "ab", "")
	env.MustApply(lease.SetMaintenance{Cluster: "db", Enabled: true, By: "anna", Reason: "a new kernel"})
	env.MustApply(witness.Configure{
		Config: newConfig(leaseSpec("db", "ab", func(c *cluster.ClusterSpec) { c.MaxLag = 5 })),
	})
	env.expectForecast(forecast.Down)
	env.expireAndFence("db/a")
	env.advanceTime(10 * ttl)
	env.runDecisions(cluster.OutcomeConfirmed)
	if env.expectPrimary("db", "a", "cluster resume db"); env.State().Host("a").Fenced {
		t.Error("the primary's host was powered off")
	}
}

func TestASwitchoverToADisconnectedReplicaIsRefused(t *testing.T) {
	env := newDatabase(t, "abc", "")
	disconnected := replicaReport(10, 0, 0)
	disconnected.LinkError = "connection timed out"
	env.expectRenewal("db/b", disconnected, api.LeaseActionFollow)
	r := env.submitRequest(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db", To: "b"})
	if r.Status != cluster.StatusRefused || !strings.Contains(r.Message.String(), "connection timed out") {
		t.Errorf("the switchover is %s: %s", r.Status, r.Message)
	}
	env.submitRequest(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db"})
	env.expectPrimary("db", "a", "switching over from host a to host c")
}

func TestANoFailoverReplicaThatIsAheadBlocksOnlyASynchronousFailover(t *testing.T) {
	for mode, want := range map[api.ReplicationMode]string{"": "holds", api.ModeSync: "c had reached h:11"} {
		env := newDatabase(t, "abc", mode)
		backup := replicaReport(11, 1, 0)
		backup.NoFailover = "it has replica-priority 0"
		env.expectRenewal("db/c", backup, api.LeaseActionFollow)
		env.expectForecast(forecast.Failover)
		env.releaseAfterCrash()
		backup.After = 1
		env.expectAcquire("db/c", backup, "replica-priority 0")
		env.advanceTime(2 * ttl)
		env.expectAcquire("db/b", replicaReport(10, 0, 1), want)
	}
}

func TestAPrimaryThatRejectsWritesIsSuspectAndStays(t *testing.T) {
	env := newDatabase(t, "ab", "")
	full := primaryReport(10, "", 2)
	full.WritesBlocked = "OOM command not allowed"
	env.expectRenewal("db/a", full, api.LeaseActionServe)
	env.expectPrimary("db", "a", "OOM command not allowed")
	env.expectPrimary("db", "a", "suspect")
}

func TestAnUnreachableReplicaIsOnlyPromotedInAFailover(t *testing.T) {
	env := newDatabase(t, "ab", "")
	primary := primaryReport(10, "", 2)
	primary.Unreachable = []string{"b"}
	env.expectRenewal("db/a", primary, api.LeaseActionServe)
	env.expectPrimary("db", "a", "Check the firewall of host b")
	if r := env.submitRequest(cluster.Request{
		Kind:    cluster.RequestSwitchover,
		Cluster: "db",
	}); r.Status != cluster.StatusRefused {
		t.Errorf("the switchover is %s: %s", r.Status, r.Message)
	}
	env.expireAndFence("db/a")
	env.expectAcquire("db/b", replicaReport(10, 0, 1), "holds")
}

// The unchanged reports of an idle primary are not logged, so they cannot set a new target.
func TestAReplicaThatStaysBehindAnIdlePrimaryBecomesStale(t *testing.T) {
	env := newDatabase(t, "ab", "")
	renewAsWitness := func(who string, report lease.MemberReport, action api.LeaseAction) {
		if env.urgencyOf(who, report) != lease.UrgencyNone {
			env.expectRenewal(who, report, action)
		}
	}
	env.expectRenewal("db/a", primaryReport(100, "", 1), api.LeaseActionServe)
	env.expectRenewal("db/a", primaryReport(200, "", 1), api.LeaseActionServe)
	renewAsWitness("db/b", replicaReport(100, 1, 0), api.LeaseActionFollow)
	env.expectForecast(forecast.Failover)

	for range 3 {
		env.advanceTime(ttl / 2)
		renewAsWitness("db/a", primaryReport(200, "", 1), api.LeaseActionServe)
		renewAsWitness("db/b", replicaReport(100, 1, 0), api.LeaseActionFollow)
	}
	env.expectPrimary("db", "a", "more than 10s behind the primary")

	renewAsWitness("db/b", replicaReport(200, 1, 0), api.LeaseActionFollow)
	env.expectForecast(forecast.Failover)
}

func TestASlowReplicaGainsNoTimeByReachingAnOldTarget(t *testing.T) {
	env := newDatabase(t, "ab", "")
	env.expectRenewal("db/a", primaryReport(100, "", 1), api.LeaseActionServe)
	env.expectRenewal("db/a", primaryReport(200, "", 1), api.LeaseActionServe)
	env.advanceTime(ttl * 9 / 10)
	env.expectRenewal("db/b", replicaReport(100, 1, 0), api.LeaseActionFollow)
	env.advanceTime(ttl * 2 / 10)
	env.expectRenewal("db/a", primaryReport(300, "", 1), api.LeaseActionServe)
	env.expectPrimary("db", "a", "more than 10s behind the primary")
}
