package condition

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/drift"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// decideAndComplete applies the leader's next decision, and completes its power actions with the
// given outcome and evidence.
func (w *fixture) decideAndComplete(outcome cluster.Outcome, grade host.Evidence) {
	w.t.Helper()
	w.Must(w.t, cluster.DecisionCmd{Decision: *witness.Decide(w.View())})
	for _, a := range w.State().PendingActions() {
		w.Must(w.t, cluster.ActionResult{
			Action:       a.ID,
			Executor:     a.Executor,
			Outcome:      outcome,
			EvidenceKind: grade,
			Reason:       "so it is",
		})
	}
}

// restoreMember powers on the host of member m of cluster c, and starts the member.
func (w *fixture) restoreMember(c, m int) {
	w.t.Helper()
	w.Must(w.t, cluster.RequestCmd{
		Request: cluster.Request{
			Kind:   cluster.RequestFenceOn,
			Host:   fmt.Sprint("c", c, "-", m),
			By:     "anna",
			Reason: "mended",
		},
	})
	w.decideAndComplete(cluster.OutcomeConfirmed, "")
	w.startMember(c, m)
}

// failOver expires the lease of m1 in cluster c, fences its host, and promotes m2.
func (w *fixture) failOver(c int) {
	w.t.Helper()
	w.ExpireLease(w.t, leaseID(c, 1))
	w.decideAndComplete(cluster.OutcomeConfirmed, host.EvidenceObservedOff)
	w.putKey(c, "leader", "m2", leaseID(c, 2))
}

// handOver lets m1 release the leader key of cluster c, and promotes m2.
func (w *fixture) handOver(c int) {
	w.t.Helper()
	key := fmt.Append(nil, "/service/c", c, "/leader")
	w.Must(w.t, cluster.Txn{Req: kv.TxnRequest{
		Compare: []kv.Compare{{Key: key, Target: kv.CompareValue, Result: kv.Equal, Value: []byte("m1")}},
		Success: []kv.Op{{Delete: &kv.DeleteRequest{Key: key}}},
	}})
	w.putKey(c, "leader", "m2", leaseID(c, 2))
}

// impairWitness returns a function that marks w1 as impaired for the given cause.
func impairWitness(cause string) func(*fixture) {
	return func(w *fixture) { w.impaired = []health.Impairment{{Witness: "w1", Cause: cause, Reason: "ails"}} }
}

// healWitnesses makes all witnesses alive and healthy.
func healWitnesses(w *fixture) {
	w.impaired = nil
	w.reports = map[string][]alert.Condition{}
	w.SetAlive(witnessNames...)
}

// setLocalStatus sets the status that w1 reports about itself.
func (w *fixture) setLocalStatus(o LocalStatus) { w.reports["w1"] = o.Conditions(time.Now()) }

// Each fault causes one notification within ten seconds, none while it lasts, and one when it is
// repaired. There are more clusters than the round-robin evaluation reaches in that time, and the
// faults hit the first ones.
func TestOneFaultIsOneAlert(t *testing.T) {
	t.Parallel()
	setWrongPassword := func(name string, wrong bool) func(*fixture) {
		return func(w *fixture) { w.reportSignal(host.SignalFence, name, wrong, witnessNames...) }
	}
	soon := []drift.CertificateExpiry{
		{Name: "tls.cert", NotAfter: time.Now().Add(time.Hour)},
		{Name: "qnetd.cert", NotAfter: time.Now().Add(time.Hour)},
	}
	w := newFixture(t, 20*roundRobinBatch)
	for _, c := range []struct {
		name, kind  string
		fault, mend func(*fixture)
	}{
		{
			"a failover that is over at once",
			alert.Failover,
			func(w *fixture) { w.failOver(0) },
			func(w *fixture) { w.restoreMember(0, 1) },
		},
		{"the BMC goes with its machine", alert.ClusterDown, func(w *fixture) {
			w.ExpireLease(w.t, leaseID(1, 1))
			setWrongPassword("c1-1", true)(w)
			w.decideAndComplete(cluster.OutcomeUnknown, host.EvidenceUnknown)
		}, func(w *fixture) {
			w.Must(w.t, cluster.RequestCmd{
				Request: cluster.Request{Kind: cluster.RequestConfirmOff, Host: "c1-1", By: "anna", Reason: "seen"},
			})
			w.decideAndComplete(cluster.OutcomeConfirmed, "")
			w.putKey(1, "leader", "m2", leaseID(1, 2))
			setWrongPassword("c1-1", false)(w)
			w.restoreMember(1, 1)
		}},
		{
			"a replica",
			alert.Degraded,
			func(w *fixture) { w.ExpireLease(w.t, leaseID(2, 3)) },
			func(w *fixture) { w.startMember(2, 3) },
		},
		{"a replica, long before its lease ends", alert.Degraded, func(w *fixture) {
			// At first the host is only behind a firewall.
			w.reportSignal(host.SignalReach, "c9-3", true, witnessNames...)
			w.reportSignal(host.SignalSession, "c9-3", false, "w1")
			must.Equal(t, w.notificationsAfter(7*time.Second), "")
			w.reportSignal(host.SignalReach, "c9-3", true, witnessNames...)
			w.reportSignal(host.SignalSession, "c9-3", true, "w1")
		}, func(w *fixture) { w.reportSignal(host.SignalReach, "c9-3", false, witnessNames...) }},
		{"all replicas lag", alert.Unprotected, func(w *fixture) {
			w.putKey(3, "status", `{"optime":50000000}`, 0)
			w.putKey(3, "status", `{"optime":60000000}`, 0)
		}, func(w *fixture) { w.reportPosition(3, 2, 60000000) }},
		{"no replica is synchronous", alert.Unprotected, func(w *fixture) {
			w.putKey(4, "sync", `{"leader":"m1","sync_standby":"m2"}`, 0)
			w.putKey(4, "config", `{"synchronous_mode":true}`, 0)
			w.runFor(time.Second)
			w.putKey(4, "sync", `{"leader":"m1"}`, 0)
		}, func(w *fixture) { w.putKey(4, "sync", `{"leader":"m1","sync_standby":"m2"}`, 0) }},
		{
			"the password of a standby", alert.Unfenceable, setWrongPassword("c5-2", true),
			setWrongPassword("c5-2", false),
		},
		{"that of a holder, which hands over", alert.Unfenceable, func(w *fixture) {
			setWrongPassword("c6-1", true)(w)
			w.runFor(6 * time.Second)
			w.handOver(6)
		}, setWrongPassword("c6-1", false)},
		{
			"a wrong device",
			alert.WrongDevice,
			func(w *fixture) { w.reportSignal(host.SignalPower, "c8-1", true, "w1") },
			func(w *fixture) {
				w.Must(w.t, host.Observe{
					Witness: "w1",
					Items: []host.Observation{
						{Kind: host.SignalPower, Host: "c8-1", Device: "c8-1", FollowsHost: true},
					},
				})
			},
		},
		{"a witness, the only one that reaches a BMC", alert.WitnessDown, func(w *fixture) {
			w.reportSignal(host.SignalFence, "c7-1", true, "w2", "w3")
			w.SetAlive("w2", "w3")
		}, healWitnesses},
		{"a full disk", alert.WitnessDisk, func(w *fixture) {
			impairWitness(health.ImpairedDiskFull)(w)
			w.setLocalStatus(LocalStatus{Self: drift.WitnessReport{Node: "w1", DiskStalls: 1}, BackupOverdue: true})
		}, healWitnesses},
		{"rolled back", alert.WitnessRolledBack, impairWitness(health.ImpairedRolledBack), healWitnesses},
		{"wiped", alert.WitnessWiped, impairWitness(health.ImpairedWiped), healWitnesses},
		{"certificates", alert.CertificateExpiring, func(w *fixture) {
			w.setLocalStatus(LocalStatus{Self: drift.WitnessReport{Node: "w1", Certificates: soon}})
		}, healWitnesses},
	} {
		w.Advance(3 * time.Hour) // A problem that came back sooner would count as flapping.
		c.fault(w)
		must.Equal(t, w.notificationsAfter(10*time.Second), "raised "+c.kind, c.name)
		must.Equal(t, w.notificationsAfter(4*time.Second), "", c.name)
		c.mend(w)
		must.Equal(t, w.notificationsAfter(failoverDisplayTime+6*time.Second), "resolved", c.name)
	}
}

func TestALostSiteIsOneAlert(t *testing.T) {
	for late, want := range map[time.Duration]string{
		0:               "raised site-down",
		8 * time.Second: "raised witness-down, worsened site-down",
	} {
		w := newFixture(t, 2)
		if late > 0 { // In this case, no witness probes the hosts of the site.
			w.SetAlive("w2", "w3")
			w.runFor(late)
		}
		w.failOver(0)
		w.reportSignal(host.SignalReach, "c1-1", true, "w2", "w3")
		w.runFor(4 * time.Second)
		w.SetAlive("w2", "w3")
		w.failOver(1)
		must.Equal(t, w.notificationsAfter(6*time.Second), want)
		for _, a := range w.State().Alerts.OpenAlerts() {
			must.Equal(t, fmt.Sprint(a.WorstCondition().Text, a.Clusters),
				"site s1 is down. There is no response from witness w1, c0-1, c1-1. Affected clusters: c0, c1[c0 c1]")
		}
		healWitnesses(w)
		must.Equal(t, w.notificationsAfter(time.Minute), "")
		w.restoreMember(0, 1)
		w.restoreMember(1, 1)
		must.Equal(t, w.notificationsAfter(time.Minute), "resolved")
	}
}

func TestSwitchoverAlertsOnlyIfOldPrimaryStaysDown(t *testing.T) {
	w := newFixture(t, 1)
	w.putKey(0, "failover", `{"leader":"m1","member":"m2"}`, 0)
	must.Equal(t, w.notificationsAfter(20*time.Second), "")
	w.putKey(0, "members/m1", `{"state":"stopped"}`, leaseID(0, 1))
	w.handOver(0)
	w.Must(t, cluster.Txn{Req: kv.DeleteTxn(kv.DeleteRequest{Key: []byte("/service/c0/failover")})})
	must.Equal(t, w.notificationsAfter(rejoinTime), "")
	must.Equal(t, w.notificationsAfter(10*time.Second), "raised degraded")
}

func TestWithoutAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, 1)
		w.ExpireLease(t, leaseID(0, 3))
		kinds := func(lost time.Duration) (out string) {
			w.noQuorumFor = lost
			for _, c := range w.evaluator.Conditions(w.View()).List() {
				out += c.Kind + " "
			}
			return out
		}
		must.Equal(t, kinds(time.Hour), "", "it has just been started")
		time.Sleep(electionGracePeriod)
		must.Equal(t, kinds(time.Hour), "no-quorum ")
		must.Equal(t, kinds(0), "degraded untested-device partial ")
		must.Equal(t, kinds(electionGracePeriod-1), "degraded untested-device partial ")
		must.Equal(t, kinds(electionGracePeriod), "no-quorum ")
	})
}

func TestUnreachableWitnessKeepsItsAlerts(t *testing.T) {
	w := newFixture(t, 1)
	w.setLocalStatus(LocalStatus{Self: drift.WitnessReport{Node: "w1"}, BackupOverdue: true})
	must.Equal(t, w.notificationsAfter(10*time.Second), "raised witness-backup-stale")
	w.SetAlive("w2", "w3")
	// The new leader has never received a report from w1.
	w.reports = nil
	w.tracker = alert.Tracker{}
	must.Equal(t, w.notificationsAfter(time.Minute), "raised witness-down")
}

// The collector transfers a report only when it changes, keeps the report of an unreachable
// witness, and writes nothing to the Raft log.
func TestReports(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, n *memlog.Node) {
		late, sent := make(chan struct{}), make(chan int, 100)
		other := Collector{LocalStatus: func() LocalStatus {
			select {
			case <-late:
				return LocalStatus{BackupOverdue: true}
			default:
				return LocalStatus{}
			}
		}}
		calls := make(chan struct{}, 100)
		n.Witness("w2").SetCallHandler(func(ctx context.Context, _ string, req []byte) ([]byte, error) {
			calls <- struct{}{}
			raw, err := other.HandleRPC(ctx, "w1", req)
			if len(raw) > 0 {
				sent <- len(raw)
			}
			return raw, err
		})
		r, entries := &Collector{Node: n}, len(n.Entries())
		memlog.Go(t, r.Run)
		time.Sleep(time.Minute + time.Second)
		must.Equal(t, len(calls) <= 5, true, "an unchanged report causes few calls")
		close(late)
		time.Sleep(refreshInterval)
		must.Equal(t, len(r.Reports()["w2"]), 1)
		time.Sleep(time.Minute)
		n.Witness("w2").SetIsolated(true)
		time.Sleep(time.Minute)
		conditions := len(r.Reports()["w2"])
		newEntries := len(n.Entries()) - entries
		must.Equal(t, fmt.Sprint(conditions, len(sent), newEntries), "1 2 0", "conditions, reports, entries")
	})
}

// `patronictl switchover --scheduled` writes its key days before the switchover happens.
func TestScheduledSwitchoverSuppressesNothing(t *testing.T) {
	w := newFixture(t, 1)
	w.putKey(0, "failover", `{"leader":"m1","scheduled_at":"`+time.Now().Add(72*time.Hour).Format(time.RFC3339)+`"}`, 0)
	w.ExpireLease(t, leaseID(0, 2))
	w.ExpireLease(t, leaseID(0, 3))
	must.Equal(t, w.notificationsAfter(10*time.Second), "raised unprotected")
}

// An expired certificate or a former address may be the reason why the quorum is lost.
func TestSecurityConditionsAreReportedWithoutAQuorum(t *testing.T) {
	w := newFixture(t, 1)
	w.noQuorumFor = time.Hour
	w.evaluator.Observe = func() Observed { return Observed{SupportsAuth: true} }
	must.Contain(t, fmt.Sprint(w.evaluator.Evaluate(w.View(), nil)), alert.NoQuorum, alert.AccessControlDisabled)
}

// EvaluateChanged must detect each change by itself, without a call to Conditions in between.
func TestEvaluateChangedMatchesEvaluate(t *testing.T) {
	w := newFixture(t, 3)
	for i, change := range []func(){
		func() {},
		func() { w.ExpireLease(t, leaseID(0, 1)) },
		func() { w.decideAndComplete(cluster.OutcomeConfirmed, host.EvidenceObservedOff) },
		func() { w.putKey(0, "leader", "m2", leaseID(0, 2)) },
		func() { w.handOver(1) },
		func() {
			w.Must(t, cluster.RequestCmd{
				Request: cluster.Request{
					Kind:     cluster.RequestFenceOff,
					Host:     "c2-1",
					By:       "anna",
					Reason:   "smoke",
					Override: []string{"fence.primary"},
				},
			})
		},
		func() { w.Must(t, cluster.DecisionCmd{Decision: *witness.Decide(w.View())}) },
		func() { must.Equal(t, w.View().Health("c2").Status, health.Failover); w.noQuorumFor = time.Second },
	} {
		change()
		v, want := w.View(), map[string]health.Health{}
		healths, conditions := w.evaluator.EvaluateChanged(v)
		for _, h := range healths {
			want[h.Cluster] = v.Health(h.Cluster)
			must.Equal(t, fmt.Sprint(h), fmt.Sprint(want[h.Cluster]), i)
		}
		must.Equal(t, len(healths) == 3, w.noQuorumFor == 0, i)
		must.Equal(t, fmt.Sprint(conditions), fmt.Sprint(w.evaluator.Evaluate(v, want)), i)
	}
}
