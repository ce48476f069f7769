package lease_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
)

func withFailsafe(r lease.MemberReport, f lease.FailsafeReport) lease.MemberReport {
	f.Port = 7402
	r.Failsafe = f
	return r
}

func (w *world) generation() uint64 {
	return lease.StateOf(w.State().Cluster("job")).Failsafe.Generation
}

func selfFencing(c *cluster.ClusterSpec) { c.Fencing = cluster.FencingSelf }

// failsafeCluster returns a cluster whose primary a has the failsafe keys.
func failsafeCluster(t *testing.T, members string) *world {
	return failsafeClusterWith(t, members, selfFencing)
}

func failsafeClusterWith(t *testing.T, members string, edits ...func(*cluster.ClusterSpec)) *world {
	w := open(t, spec("job", members, edits...))
	w.asks("job/a", withFailsafe(ready, lease.FailsafeReport{}), "holds")
	for _, m := range members[1:] {
		w.asks("job/"+string(m), withFailsafe(ready, lease.FailsafeReport{}), "a is the primary")
	}
	w.renews("job/a", withFailsafe(serving, lease.FailsafeReport{Generation: w.generation(), Reached: true}), api.LeaseActionServe)
	return w
}

// expirePrimary ends the lease of a, which keeps its session.
func (w *world) expirePrimary() { w.ExpireLease(w.T, w.said("job/a", ready).Session) }

// stopsPromising lets a standby report how long its last promise lasts.
func (w *world) stopsPromising(who string, remaining time.Duration) {
	w.T.Helper()
	w.Must(w.said(who, withFailsafe(ready, lease.FailsafeReport{Stopped: w.generation(), Remaining: remaining.Milliseconds()})))
}

func (w *world) primaryAfter(d time.Duration, holder, says string) {
	w.T.Helper()
	w.wait(d)
	w.decide("")
	w.stands("job", holder, says)
}

func TestFailoverWaitsForTheShortestPromise(t *testing.T) {
	w := failsafeCluster(t, "abc")
	w.expirePrimary()
	w.primaryAfter(time.Hour, "a", "")
	w.stopsPromising("job/b", 30*time.Second)
	w.stopsPromising("job/c", 14*time.Second)
	w.primaryAfter(14*time.Second, "a", "")
	w.primaryAfter(time.Second, "", "")
}

// An untested device may switch another machine off, so it proves nothing while a promise lasts.
func TestUntestedDeviceWaitsForThePromises(t *testing.T) {
	w := failsafeClusterWith(t, "ab")
	w.expirePrimary()
	w.stopsPromising("job/b", time.Minute)
	for _, step := range []struct {
		wait   time.Duration
		holder string
	}{{59 * time.Second, "a"}, {2 * time.Second, ""}} {
		w.wait(step.wait)
		w.decide(cluster.OutcomeConfirmed)
		w.stands("job", step.holder, "")
	}
}

func TestFailoverWithoutAPromiseIsNotDelayed(t *testing.T) {
	w := failsafeCluster(t, "ab")
	w.expirePrimary()
	w.wait(time.Second)
	w.stopsPromising("job/b", 0)
	w.primaryAfter(4*time.Second, "", "") // The guard's 4 s and self_fencing_margin have passed.
}

func TestAStandbyThatThePrimaryDoesNotKnowCannotEndThePromises(t *testing.T) {
	w := failsafeCluster(t, "ab")
	w.expirePrimary()
	w.Must(witness.Configure{Config: config(spec("job", "ac", selfFencing)), ConfirmedLosses: []string{"job"}})
	w.asks("job/c", withFailsafe(ready, lease.FailsafeReport{}), "has lost its lease")
	w.stopsPromising("job/c", 0)
	w.primaryAfter(time.Hour, "a", "replicas were all replaced")
}

func TestAReinstalledStandbyCannotEndThePromises(t *testing.T) {
	w := failsafeCluster(t, "ab")
	w.expirePrimary()
	w.silent("job/b")
	m := w.said("job/b", withFailsafe(ready, lease.FailsafeReport{}))
	m.Acquire = true
	m.Origin.Machine = "another state directory"
	w.Must(m)
	m.Report.Failsafe.Stopped = w.generation()
	w.Must(m)
	w.primaryAfter(time.Hour, "a", "replicas were all replaced")
}

func TestAnEarlierStopDoesNotCountAfterAReinstatement(t *testing.T) {
	w := failsafeCluster(t, "ab")
	w.expirePrimary()
	w.stopsPromising("job/b", 14*time.Second)
	w.renews("job/a", withFailsafe(serving, lease.FailsafeReport{Generation: w.generation(), Active: true}), api.LeaseActionServe)
	w.expirePrimary()
	w.primaryAfter(time.Hour, "a", "")
}

func TestReleaseFromAnotherBootWaitsForThePromises(t *testing.T) {
	release := func(w *world) bool {
		m := w.release("job/a", lease.MemberReport{})
		m.Origin.Boot = "the next boot"
		return w.Do(m).Err == nil
	}
	w := failsafeCluster(t, "ab")
	w.expirePrimary()
	w.wait(time.Minute)
	if release(w) {
		t.Fatal("the release was accepted before the standby had reported")
	}
	w.stopsPromising("job/b", 14*time.Second)
	if w.wait(13 * time.Second); release(w) {
		t.Fatal("the release was accepted during the promise")
	}
	if w.wait(time.Second); !release(w) {
		t.Fatal("the release was refused after the promise")
	}

	// If the standby is down, the release is accepted, and the standby waits when it returns.
	w = failsafeCluster(t, "ab")
	w.expirePrimary()
	w.silent("job/b")
	if w.wait(time.Minute); !release(w) {
		t.Fatal("a primary that returns alone cannot release")
	}
	standby := withFailsafe(ready, lease.FailsafeReport{Stopped: w.generation(), Remaining: 14_000})
	w.asks("job/b", standby, "may be running in failsafe mode")
	w.wait(14 * time.Second)
	w.asks("job/b", standby, "holds")
}

func TestFailsafeKeys(t *testing.T) {
	w := failsafeCluster(t, "abc")
	keys := func(who string) *api.FailsafeResponse {
		answer := w.answer(w.said(who, withFailsafe(ready, lease.FailsafeReport{})))
		lease.AddFailsafeKeys(&answer, []byte("secret"))
		return answer.Failsafe
	}
	a, b, c := keys("job/a"), keys("job/b"), keys("job/c")
	if len(a.Peers) != 2 || a.Peers[0].Key != b.Key || a.Peers[1].Key != c.Key {
		t.Fatalf("the primary does not share a key with each standby: %+v, %+v, %+v", a, b, c)
	}
	if b.Key == c.Key || len(b.Peers) > 0 {
		t.Errorf("one standby could answer for the other: %+v, %+v", b, c)
	}
	if record, _ := json.Marshal(lease.StateOf(w.State().Cluster("job"))); strings.Contains(string(record), b.Key) {
		t.Error("a key is part of the replicated state")
	}
}

func TestAClientWithoutFailsafeDelaysNothing(t *testing.T) {
	w := open(t, spec("job", "ab", selfFencing))
	w.asks("job/a", withFailsafe(ready, lease.FailsafeReport{}), "holds")
	w.asks("job/b", ready, "a is the primary")
	if status := lease.FailsafeStatusOf(w.State().Cluster("job")); status.Available || !strings.Contains(status.Reason, "b does not take part") {
		t.Errorf("the status is %+v", status)
	}
	w.expirePrimary()
	w.primaryAfter(5*time.Second, "", "")
}
