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

// forecasts requires the outcome of the forecast for db.
func (w *world) forecasts(outcome string) forecast.Forecast {
	w.T.Helper()
	f := forecast.Compute(w.View(), w.State().Cluster("db"), nil)
	if f.Outcome != outcome {
		w.T.Fatalf("the forecast is %s, want %s: %s", f.Outcome, outcome, f.Summary)
	}
	return f
}

func (w *world) needs(who string, r lease.MemberReport) lease.Urgency {
	m := w.said(who, r)
	return m.Urgency(&w.State().Registry, w.State().Cluster(m.Lease), w.Now())
}

// crashes lets the agent of a release the lease because its service has stopped.
func (w *world) crashes() {
	w.Must(w.release("db/a", lease.MemberReport{Seq: 9, Failure: "its service crashed or was stopped"}))
}

func TestAStaleReplicaIsNotPromoted(t *testing.T) {
	disconnected := at(10, 0, 0)
	disconnected.LinkError = "Access denied for user 'replica'"
	for want, c := range map[string]struct {
		replica lease.MemberReport
		written uint64
	}{
		"link has been down for more than 10s (max_lag_time): Access denied": {disconnected, 10},
		"more than 10s behind the primary":                                   {at(11, 1, 0), 500},
	} {
		w := database(t, "ab", "")
		w.wait(ttl)
		w.renews("db/b", c.replica, api.LeaseActionFollow)
		w.renews("db/a", writing(c.written, "", 1), api.LeaseActionServe)
		w.wait(ttl / 2)
		w.renews("db/a", writing(c.written, "", 1), api.LeaseActionServe)
		w.forecasts(forecast.Failover)

		w.wait(ttl / 2)
		if w.needs("db/a", writing(c.written, "", 1)) != lease.UrgencyImmediate {
			t.Fatal("the renewal of an idle primary is not logged, so the replica would never be marked")
		}
		w.renews("db/a", writing(c.written, "", 1), api.LeaseActionServe)
		if w.needs("db/a", writing(c.written, "", 1)) != lease.UrgencyNone {
			t.Error("every renewal is logged while a replica is stale")
		}
		w.stands("db", "a", want)
		w.forecasts(forecast.Down)

		w.crashes()
		w.wait(3 * ttl)
		w.asks("db/b", at(c.replica.Position["h"], 0, 1), "max_lag_time")
		restarted := at(c.written, 0, 1)
		restarted.Seq = 10
		w.asks("db/a", restarted, "holds")
	}
}

// After a promotion, Redis continues its offset under a new replication ID. The two members do not
// report the new ID, or drop the old ID, at the same moment.
func TestTheLagIsUnknownWhileTheHistoriesDiffer(t *testing.T) {
	for _, position := range []api.Position{{"h": 10800}, {"new": 10932}} {
		w := database(t, "ab", "")
		primary, replica := writing(0, "", 2), at(0, 1, 0)
		primary.Position, replica.Position = api.Position{"h": 10800, "new": 10932}, position
		w.renews("db/a", primary, api.LeaseActionServe)
		w.renews("db/b", replica, api.LeaseActionFollow)
		if f := w.forecasts(forecast.Failover); f.Lag != nil {
			t.Errorf("the replica is at %s, and its lag is reported as %d", position, *f.Lag)
		}

		primary.Position = api.Position{"h": 10800, "new": 11032}
		replica.Position = api.Position{"h": 10800, "new": 11000}
		w.renews("db/a", primary, api.LeaseActionServe)
		w.renews("db/b", replica, api.LeaseActionFollow)
		if f := w.forecasts(forecast.Failover); f.Lag == nil || *f.Lag != 32 {
			t.Errorf("want a lag of 32: %s", f.Summary)
		}
	}
}

func TestAReplicaThatCatchesUpIsACandidateAgain(t *testing.T) {
	w := database(t, "ab", "")
	for n := uint64(100); n <= 500; n += 100 { // The replica keeps receiving, but stays two TTLs behind.
		w.renews("db/a", writing(n, "", 1), api.LeaseActionServe)
		w.renews("db/b", at(max(n, 210)-200, 1, 0), api.LeaseActionFollow)
		if w.wait(ttl); n > 100 {
			w.forecasts(forecast.Down)
		}
	}
	w.renews("db/b", at(499, 1, 0), api.LeaseActionFollow)
	if w.needs("db/b", at(500, 1, 0)) != lease.UrgencyBatched {
		t.Error("the position that ends the lag is not logged")
	}
	w.renews("db/b", at(500, 1, 0), api.LeaseActionFollow)
	w.forecasts(forecast.Failover)
}

func TestTheFailureOfThePrimaryMakesNoReplicaStale(t *testing.T) {
	w := database(t, "ab", "")
	w.renews("db/a", writing(20, "", 1), api.LeaseActionServe)
	w.renews("db/b", at(10, 0, 0), api.LeaseActionFollow)
	w.wait(5 * ttl)
	w.renews("db/a", lease.MemberReport{Primary: true, Reason: "it hangs", Seq: 2}, api.LeaseActionRelease)
	w.loses("db/a")
	w.asks("db/b", at(10, 0, 1), "holds")
}

func TestUnreplicatedWritesBlockAFailover(t *testing.T) {
	w := database(t, "ab", api.ModeSync)
	reset := writing(3, api.ModeSync, 2)
	reset.Unreplicated = "its binary log was reset"
	w.renews("db/a", reset, api.LeaseActionServe)
	w.forecasts(forecast.Down)
	w.renews("db/a", lease.MemberReport{Ready: true, Primary: true, Seq: 3}, api.LeaseActionServe) // A check has failed.
	w.crashes()
	w.wait(2 * ttl)
	w.asks("db/b", at(10, 0, 1), "its binary log was reset")
	restarted := at(3, 0, 1)
	restarted.Seq = 10
	w.asks("db/a", restarted, "holds")

	w.renews("db/a", writing(4, api.ModeSync, 11), api.LeaseActionServe) // The replica has been rebuilt.
	w.renews("db/b", at(4, 2, 1), api.LeaseActionFollow)
	w.forecasts(forecast.Failover)
}

func TestNoFailoverNeedsAnOverride(t *testing.T) {
	w := database(t, "ab", "")
	replica := at(10, 1, 0)
	replica.NoFailover = "it has replica-priority 0"
	w.renews("db/b", replica, api.LeaseActionFollow)
	w.forecasts(forecast.Down)
	w.crashes()
	replica.After = 1
	w.asks("db/b", replica, "replica-priority 0")
	w.order(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db", To: "b", Override: []string{cluster.RuleBehind}})
	w.asks("db/b", replica, "holds")
}

func TestApplyLagDelaysAFailoverAndPreventsASwitchover(t *testing.T) {
	w := database(t, "ab", api.ModeSync)
	before := w.forecasts(forecast.Failover).Seconds
	replica := at(10, 1, 0)
	replica.ApplyLag = 64
	w.renews("db/b", replica, api.LeaseActionFollow)
	if after := w.forecasts(forecast.Failover).Seconds; after < before+63 {
		t.Errorf("the forecast went from %v s to %v s", before, after)
	}
	r := w.order(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db"})
	if r.Status != cluster.StatusRefused || r.Rule != "switchover.apply-lag" {
		t.Errorf("the switchover is %s: %s", r.Status, r.Message)
	}
	if warnings := fmt.Sprint(lease.Warnings(w.State().Cluster("db"), "b")); !strings.Contains(warnings, "1m4s") {
		t.Errorf("the warnings are %s", warnings)
	}
}

func TestTheOverrideNamesTheNewestData(t *testing.T) {
	for want, restored := range map[string]uint64{"--to a ": 900, "--to b ": 5} {
		w := database(t, "ab", api.ModeSync)
		w.renews("db/a", writing(1000, api.ModeAlone, 2), api.LeaseActionServe)
		w.crashes()
		snapshot := at(restored, 0, 1)
		snapshot.Seq = 10
		w.asks("db/a", snapshot, "from h:1000")
		w.asks("db/b", at(10, 0, 1), "without a replica")
		w.wait(3 * ttl)
		w.stands("db", "", want)
	}
}

func TestMaintenanceModePowersNoHostOff(t *testing.T) {
	w := database(t, "ab", "")
	w.Must(lease.SetMaintenance{Cluster: "db", Enabled: true, By: "anna", Reason: "a new kernel"})
	w.Must(witness.Configure{Config: config(spec("db", "ab", func(c *cluster.ClusterSpec) { c.MaxLag = 5 }))})
	w.forecasts(forecast.Down)
	w.loses("db/a")
	w.wait(10 * ttl)
	w.decide(cluster.OutcomeConfirmed)
	if w.stands("db", "a", "cluster resume db"); w.State().Host("a").Fenced {
		t.Error("the primary's host was powered off")
	}
}

func TestASwitchoverToADisconnectedReplicaIsRefused(t *testing.T) {
	w := database(t, "abc", "")
	disconnected := at(10, 0, 0)
	disconnected.LinkError = "connection timed out"
	w.renews("db/b", disconnected, api.LeaseActionFollow)
	r := w.order(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db", To: "b"})
	if r.Status != cluster.StatusRefused || !strings.Contains(r.Message.String(), "connection timed out") {
		t.Errorf("the switchover is %s: %s", r.Status, r.Message)
	}
	w.order(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db"})
	w.stands("db", "a", "switching over from a to c")
}

func TestANoFailoverReplicaThatIsAheadBlocksOnlyASynchronousFailover(t *testing.T) {
	for mode, want := range map[api.ReplicationMode]string{"": "holds", api.ModeSync: "c had reached h:11"} {
		w := database(t, "abc", mode)
		backup := at(11, 1, 0)
		backup.NoFailover = "it has replica-priority 0"
		w.renews("db/c", backup, api.LeaseActionFollow)
		w.forecasts(forecast.Failover)
		w.crashes()
		backup.After = 1
		w.asks("db/c", backup, "replica-priority 0")
		w.wait(2 * ttl)
		w.asks("db/b", at(10, 0, 1), want)
	}
}

func TestAPrimaryThatRejectsWritesIsSuspectAndStays(t *testing.T) {
	w := database(t, "ab", "")
	full := writing(10, "", 2)
	full.WritesBlocked = "OOM command not allowed"
	w.renews("db/a", full, api.LeaseActionServe)
	w.stands("db", "a", "OOM command not allowed")
	w.stands("db", "a", "suspect")
}

func TestAnUnreachableReplicaIsOnlyPromotedInAFailover(t *testing.T) {
	w := database(t, "ab", "")
	primary := writing(10, "", 2)
	primary.Unreachable = []string{"b"}
	w.renews("db/a", primary, api.LeaseActionServe)
	w.stands("db", "a", "Check the firewall of b")
	if r := w.order(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db"}); r.Status != cluster.StatusRefused {
		t.Errorf("the switchover is %s: %s", r.Status, r.Message)
	}
	w.loses("db/a")
	w.asks("db/b", at(10, 0, 1), "holds")
}
