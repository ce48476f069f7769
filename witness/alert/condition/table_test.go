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

// off lets the leader decide, and its power-offs end so.
func (w *world) off(outcome cluster.Outcome, grade host.Evidence) {
	w.t.Helper()
	w.Must(w.t, cluster.DecisionCmd{Decision: *witness.Decide(w.View())})
	for _, a := range w.State().PendingActions() {
		w.Must(w.t, cluster.ActionResult{Action: a.ID, Executor: a.Executor, Outcome: outcome, EvidenceKind: grade, Reason: "so it is"})
	}
}

// back powers the host of a member on, and starts it.
func (w *world) back(c, m int) {
	w.t.Helper()
	w.Must(w.t, cluster.RequestCmd{Request: cluster.Request{Kind: cluster.RequestFenceOn, Host: fmt.Sprint("c", c, "-", m), By: "anna", Reason: "mended"}})
	w.off(cluster.OutcomeConfirmed, "")
	w.start(c, m)
}

func (w *world) failOver(c int) {
	w.t.Helper()
	w.ExpireLease(w.t, leaseID(c, 1))
	w.off(cluster.OutcomeConfirmed, host.EvidenceObservedOff)
	w.put(c, "leader", "m2", leaseID(c, 2))
}

func (w *world) handOver(c int) {
	w.t.Helper()
	key := fmt.Append(nil, "/service/c", c, "/leader")
	w.Must(w.t, cluster.Txn{Req: kv.TxnRequest{
		Compare: []kv.Compare{{Key: key, Target: kv.CompareValue, Result: kv.Equal, Value: []byte("m1")}},
		Success: []kv.Op{{Delete: &kv.DeleteRequest{Key: key}}},
	}})
	w.put(c, "leader", "m2", leaseID(c, 2))
}

func impair(cause string) func(*world) {
	return func(w *world) { w.impaired = []health.Impairment{{Witness: "w1", Cause: cause, Reason: "ails"}} }
}

func heal(w *world) { w.impaired, w.said = nil, map[string][]alert.Condition{}; w.SetAlive(trio...) }

func (w *world) says(o LocalStatus) { w.said["w1"] = o.Conditions(time.Now()) }

// Each fault is one message within ten seconds, nothing more while it lasts, and one end. There are more clusters than the
// table comes to in turn meanwhile; the first one is hit.
func TestOneFaultIsOneAlert(t *testing.T) {
	t.Parallel()
	password := func(name string, wrong bool) func(*world) {
		return func(w *world) { w.signal(host.SignalFence, name, wrong, trio...) }
	}
	soon := []drift.CertificateExpiry{{Name: "tls.cert", NotAfter: time.Now().Add(time.Hour)}, {Name: "qnetd.cert", NotAfter: time.Now().Add(time.Hour)}}
	w := newWorld(t, 20*inTurn)
	for _, c := range []struct {
		name, kind  string
		fault, mend func(*world)
	}{
		{"a failover that is over at once", alert.Failover, func(w *world) { w.failOver(0) }, func(w *world) { w.back(0, 1) }},
		{"the BMC goes with its machine", alert.ClusterDown, func(w *world) {
			w.ExpireLease(w.t, leaseID(1, 1))
			password("c1-1", true)(w)
			w.off(cluster.OutcomeUnknown, host.EvidenceUnknown)
		}, func(w *world) {
			w.Must(w.t, cluster.RequestCmd{Request: cluster.Request{Kind: cluster.RequestConfirmOff, Host: "c1-1", By: "anna", Reason: "seen"}})
			w.off(cluster.OutcomeConfirmed, "")
			w.put(1, "leader", "m2", leaseID(1, 2))
			password("c1-1", false)(w)
			w.back(1, 1)
		}},
		{"a replica", alert.Degraded, func(w *world) { w.ExpireLease(w.t, leaseID(2, 3)) }, func(w *world) { w.start(2, 3) }},
		{"a replica, long before its lease ends", alert.Degraded, func(w *world) {
			w.signal(host.SignalReach, "c9-3", true, trio...) // a firewall
			w.signal(host.SignalSession, "c9-3", false, "w1")
			must.Equal(t, w.pass(7*time.Second), "")
			w.signal(host.SignalReach, "c9-3", true, trio...)
			w.signal(host.SignalSession, "c9-3", true, "w1")
		}, func(w *world) { w.signal(host.SignalReach, "c9-3", false, trio...) }},
		{"all replicas lag", alert.Unprotected, func(w *world) {
			w.put(3, "status", `{"optime":50000000}`, 0)
			w.put(3, "status", `{"optime":60000000}`, 0)
		}, func(w *world) { w.report(3, 2, 60000000) }},
		{"no replica is synchronous", alert.Unprotected, func(w *world) {
			w.put(4, "sync", `{"leader":"m1","sync_standby":"m2"}`, 0)
			w.put(4, "config", `{"synchronous_mode":true}`, 0)
			w.wait(time.Second)
			w.put(4, "sync", `{"leader":"m1"}`, 0)
		}, func(w *world) { w.put(4, "sync", `{"leader":"m1","sync_standby":"m2"}`, 0) }},
		{"the password of a standby", alert.Unfenceable, password("c5-2", true), password("c5-2", false)},
		{"that of a holder, which hands over", alert.Unfenceable, func(w *world) {
			password("c6-1", true)(w)
			w.wait(6 * time.Second)
			w.handOver(6)
		}, password("c6-1", false)},
		{"a wrong device", alert.WrongDevice, func(w *world) { w.signal(host.SignalPower, "c8-1", true, "w1") }, func(w *world) {
			w.Must(w.t, host.Observe{Witness: "w1", Items: []host.Observation{{Kind: host.SignalPower, Host: "c8-1", Device: "c8-1", FollowsHost: true}}})
		}},
		{"a witness, the only one that reaches a BMC", alert.WitnessDown, func(w *world) {
			w.signal(host.SignalFence, "c7-1", true, "w2", "w3")
			w.SetAlive("w2", "w3")
		}, heal},
		{"a full disk", alert.WitnessDisk, func(w *world) {
			impair(health.ImpairedDiskFull)(w)
			w.says(LocalStatus{Self: drift.WitnessReport{Node: "w1", DiskStalls: 1}, BackupOverdue: true})
		}, heal},
		{"rolled back", alert.WitnessRolledBack, impair(health.ImpairedRolledBack), heal},
		{"wiped", alert.WitnessWiped, impair(health.ImpairedWiped), heal},
		{"certificates", alert.CertificateExpiring, func(w *world) { w.says(LocalStatus{Self: drift.WitnessReport{Node: "w1", Certificates: soon}}) }, heal},
	} {
		w.Advance(3 * time.Hour) // what comes back sooner flaps
		c.fault(w)
		must.Equal(t, w.pass(10*time.Second), "raised "+c.kind, c.name)
		must.Equal(t, w.pass(4*time.Second), "", c.name)
		c.mend(w)
		must.Equal(t, w.pass(linger+6*time.Second), "resolved", c.name)
	}
}

func TestALostSiteIsOneAlert(t *testing.T) {
	for late, want := range map[time.Duration]string{0: "raised site-down", 8 * time.Second: "raised witness-down, worsened site-down"} {
		w := newWorld(t, 2)
		if late > 0 { // nobody probes its hosts
			w.SetAlive("w2", "w3")
			w.wait(late)
		}
		w.failOver(0)
		w.signal(host.SignalReach, "c1-1", true, "w2", "w3")
		w.wait(4 * time.Second)
		w.SetAlive("w2", "w3")
		w.failOver(1)
		must.Equal(t, w.pass(6*time.Second), want)
		for _, a := range w.State().Alerts.OpenAlerts() {
			must.Equal(t, fmt.Sprint(a.WorstCondition().Text, a.Clusters), "site s1 is down (no response from witness w1, c0-1, c1-1). Affected clusters: c0, c1[c0 c1]")
		}
		heal(w)
		must.Equal(t, w.pass(time.Minute), "")
		w.back(0, 1)
		w.back(1, 1)
		must.Equal(t, w.pass(time.Minute), "resolved")
	}
}

func TestASwitchoverIsNoAlertButWhatItLeaves(t *testing.T) {
	w := newWorld(t, 1)
	w.put(0, "failover", `{"leader":"m1","member":"m2"}`, 0)
	must.Equal(t, w.pass(20*time.Second), "")
	w.put(0, "members/m1", `{"state":"stopped"}`, leaseID(0, 1))
	w.handOver(0)
	w.Must(t, cluster.Txn{Req: kv.DeleteTxn(kv.DeleteRequest{Key: []byte("/service/c0/failover")})})
	must.Equal(t, w.pass(rejoin), "")
	must.Equal(t, w.pass(10*time.Second), "raised degraded")
}

func TestWithoutAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.ExpireLease(t, leaseID(0, 3))
		kinds := func(lost time.Duration) (out string) {
			w.lost = lost
			for _, c := range w.table.Conditions(w.View()) {
				out += c.Kind + " "
			}
			return out
		}
		must.Equal(t, kinds(time.Hour), "", "it has just been started")
		time.Sleep(election)
		must.Equal(t, kinds(time.Hour), "no-quorum ")
		must.Equal(t, kinds(0), "degraded untested-device partial ")
		must.Equal(t, kinds(election-1), "degraded untested-device partial ")
		must.Equal(t, kinds(election), "no-quorum ")
	})
}

func TestSilenceMendsNothing(t *testing.T) {
	w := newWorld(t, 1)
	w.says(LocalStatus{Self: drift.WitnessReport{Node: "w1"}, BackupOverdue: true})
	must.Equal(t, w.pass(10*time.Second), "raised witness-backup-stale")
	w.SetAlive("w2", "w3")
	w.said, w.tracker = nil, alert.Tracker{} // the leader is one that has never heard w1
	must.Equal(t, w.pass(time.Minute), "raised witness-down")
}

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
		n.Witness("w2").SetCallHandler(func(ctx context.Context, _ string, req []byte) ([]byte, error) {
			raw, err := other.HandleRPC(ctx, "w1", req)
			if len(raw) > 0 {
				sent <- len(raw)
			}
			return raw, err
		})
		r, entries := &Collector{Node: n}, len(n.Entries())
		memlog.Go(t, r.Run)
		time.Sleep(time.Minute + time.Second)
		close(late)
		time.Sleep(askEvery)
		must.Equal(t, len(r.Reports()["w2"]), 1)
		time.Sleep(time.Minute)
		n.Witness("w2").SetIsolated(true)
		time.Sleep(time.Minute)
		must.Equal(t, fmt.Sprint(len(r.Reports()["w2"]), len(sent), len(n.Entries())-entries), "1 2 0", "conditions, reports, entries")
	})
}

// `patronictl switchover --scheduled` writes its key days before anything moves.
func TestAScheduledSwitchoverHoldsNothingBack(t *testing.T) {
	w := newWorld(t, 1)
	w.put(0, "failover", `{"leader":"m1","scheduled_at":"`+time.Now().Add(72*time.Hour).Format(time.RFC3339)+`"}`, 0)
	w.ExpireLease(t, leaseID(0, 2))
	w.ExpireLease(t, leaseID(0, 3))
	must.Equal(t, w.pass(10*time.Second), "raised unprotected")
}

// Certificates that have ended, or an address that was left, may be why the quorum is lost.
func TestRecordsAreToldWithoutAQuorum(t *testing.T) {
	w := newWorld(t, 1)
	w.lost, w.table.Observe = time.Hour, func() Observed { return Observed{SupportsAuth: true} }
	must.Contain(t, fmt.Sprint(w.table.Evaluate(w.View(), nil)), alert.NoQuorum, alert.AccessControlDisabled)
}

// No look comes between the changes: a survey finds each by itself.
func TestASurveyIsAsFresh(t *testing.T) {
	w := newWorld(t, 3)
	for i, change := range []func(){
		func() {},
		func() { w.ExpireLease(t, leaseID(0, 1)) },
		func() { w.off(cluster.OutcomeConfirmed, host.EvidenceObservedOff) },
		func() { w.put(0, "leader", "m2", leaseID(0, 2)) },
		func() { w.handOver(1) },
		func() {
			w.Must(t, cluster.RequestCmd{Request: cluster.Request{Kind: cluster.RequestFenceOff, Host: "c2-1", By: "anna", Reason: "smoke", Override: []string{"fence.primary"}}})
		},
		func() { w.Must(t, cluster.DecisionCmd{Decision: *witness.Decide(w.View())}) },
		func() { must.Equal(t, w.View().Health("c2").Status, health.Failover); w.lost = time.Second },
	} {
		change()
		v, want := w.View(), map[string]health.Health{}
		healths, conditions := w.table.EvaluateChanged(v)
		for _, h := range healths {
			want[h.Cluster] = v.Health(h.Cluster)
			must.Equal(t, fmt.Sprint(h), fmt.Sprint(want[h.Cluster]), i)
		}
		must.Equal(t, len(healths) == 3, w.lost == 0, i)
		must.Equal(t, fmt.Sprint(conditions), fmt.Sprint(w.table.Evaluate(v, want)), i)
	}
}
