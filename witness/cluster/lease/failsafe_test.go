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

// withFailsafe returns r with the failsafe report f, for a member that takes part in failsafe mode.
func withFailsafe(r lease.MemberReport, f lease.FailsafeReport) lease.MemberReport {
	f.Port = 7402
	r.Failsafe = f
	return r
}

func (env *testEnv) failsafeGeneration() uint64 {
	return lease.StateOf(env.State().Cluster("job")).Failsafe.Generation
}

func selfFencing(c *cluster.ClusterSpec) { c.Fencing = cluster.FencingSelf }

// failsafeCluster returns a cluster whose primary a has the failsafe keys.
func failsafeCluster(t *testing.T, members string) *testEnv {
	return failsafeClusterWith(t, members, selfFencing)
}

func failsafeClusterWith(t *testing.T, members string, edits ...func(*cluster.ClusterSpec)) *testEnv {
	env := newTestEnv(t, leaseSpec("job", members, edits...))
	env.expectAcquire("job/a", withFailsafe(ready, lease.FailsafeReport{}), "holds")
	for _, m := range members[1:] {
		env.expectAcquire("job/"+string(m), withFailsafe(ready, lease.FailsafeReport{}), "a is the primary")
	}
	env.expectRenewal("job/a",
		withFailsafe(serving, lease.FailsafeReport{Generation: env.failsafeGeneration(), Reached: true}),
		api.LeaseActionServe)
	return env
}

// expirePrimary expires the lease of member a, whose next request still uses the same session.
func (env *testEnv) expirePrimary() { env.ExpireLease(env.T, env.newUpdate("job/a", ready).Session) }

// stopsPromising lets a standby report how long its last promise lasts.
func (env *testEnv) stopsPromising(who string, remaining time.Duration) {
	env.T.Helper()
	env.MustApply(env.newUpdate(who, withFailsafe(ready, lease.FailsafeReport{
		Stopped:   env.failsafeGeneration(),
		Remaining: remaining.Milliseconds(),
	})))
}

// expectPrimaryAfter advances the time by d, runs the decisions that are due, and checks the
// primary.
func (env *testEnv) expectPrimaryAfter(d time.Duration, holder, wantText string) {
	env.T.Helper()
	env.advanceTime(d)
	env.runDecisions("")
	env.expectPrimary("job", holder, wantText)
}

func TestFailoverWaitsForTheShortestPromise(t *testing.T) {
	env := failsafeCluster(t, "abc")
	env.expirePrimary()
	env.expectPrimaryAfter(time.Hour, "a", "")
	env.stopsPromising("job/b", 30*time.Second)
	env.stopsPromising("job/c", 14*time.Second)
	env.expectPrimaryAfter(14*time.Second, "a", "")
	env.expectPrimaryAfter(time.Second, "", "")
}

// An untested device may switch another machine off, so it proves nothing while a promise lasts.
func TestUntestedDeviceWaitsForThePromises(t *testing.T) {
	env := failsafeClusterWith(t, "ab")
	env.expirePrimary()
	env.stopsPromising("job/b", time.Minute)
	for _, step := range []struct {
		wait   time.Duration
		holder string
	}{{59 * time.Second, "a"}, {2 * time.Second, ""}} {
		env.advanceTime(step.wait)
		env.runDecisions(cluster.OutcomeConfirmed)
		env.expectPrimary("job", step.holder, "")
	}
}

func TestFailoverWithoutAPromiseIsNotDelayed(t *testing.T) {
	env := failsafeCluster(t, "ab")
	env.expirePrimary()
	env.advanceTime(time.Second)
	env.stopsPromising("job/b", 0)
	// The self-fencing timeout of 4 s and self_fencing_margin have passed.
	env.expectPrimaryAfter(4*time.Second, "", "")
}

func TestAStandbyThatThePrimaryDoesNotKnowCannotEndThePromises(t *testing.T) {
	env := failsafeCluster(t, "ab")
	env.expirePrimary()
	env.MustApply(witness.Configure{
		Config:          newConfig(leaseSpec("job", "ac", selfFencing)),
		ConfirmedLosses: []string{"job"},
	})
	env.expectAcquire("job/c", withFailsafe(ready, lease.FailsafeReport{}), "has lost its lease")
	env.stopsPromising("job/c", 0)
	env.expectPrimaryAfter(time.Hour, "a", "Its replicas were reinstalled or removed")
}

func TestAReinstalledStandbyCannotEndThePromises(t *testing.T) {
	env := failsafeCluster(t, "ab")
	env.expirePrimary()
	env.expireSessions("job/b")
	m := env.newUpdate("job/b", withFailsafe(ready, lease.FailsafeReport{}))
	m.Acquire = true
	m.Origin.Machine = "another state directory"
	env.MustApply(m)
	m.Report.Failsafe.Stopped = env.failsafeGeneration()
	env.MustApply(m)
	env.expectPrimaryAfter(time.Hour, "a", "Its replicas were reinstalled or removed")
}

func TestAnEarlierStopDoesNotCountAfterAReinstatement(t *testing.T) {
	env := failsafeCluster(t, "ab")
	env.expirePrimary()
	env.stopsPromising("job/b", 14*time.Second)
	env.expectRenewal("job/a",
		withFailsafe(serving, lease.FailsafeReport{Generation: env.failsafeGeneration(), Active: true}),
		api.LeaseActionServe)
	env.expirePrimary()
	env.expectPrimaryAfter(time.Hour, "a", "")
}

func TestReleaseFromAnotherBootWaitsForThePromises(t *testing.T) {
	release := func(env *testEnv) bool {
		m := env.newRelease("job/a", lease.MemberReport{})
		m.Origin.Boot = "the next boot"
		return env.Do(m).Err == nil
	}
	env := failsafeCluster(t, "ab")
	env.expirePrimary()
	env.advanceTime(time.Minute)
	if release(env) {
		t.Fatal("the release was accepted before the standby had reported")
	}
	env.stopsPromising("job/b", 14*time.Second)
	if env.advanceTime(13 * time.Second); release(env) {
		t.Fatal("the release was accepted during the promise")
	}
	if env.advanceTime(time.Second); !release(env) {
		t.Fatal("the release was refused after the promise")
	}

	// If the standby is down, the release is accepted, and the standby waits when it returns.
	env = failsafeCluster(t, "ab")
	env.expirePrimary()
	env.expireSessions("job/b")
	if env.advanceTime(time.Minute); !release(env) {
		t.Fatal("a primary that returns alone cannot release")
	}
	standby := withFailsafe(ready, lease.FailsafeReport{Stopped: env.failsafeGeneration(), Remaining: 14_000})
	env.expectAcquire("job/b", standby, "may still be accepting writes in failsafe mode")
	env.advanceTime(14 * time.Second)
	env.expectAcquire("job/b", standby, "holds")
}

func TestFailsafeKeys(t *testing.T) {
	env := failsafeCluster(t, "abc")
	keys := func(who string) *api.FailsafeResponse {
		answer := env.responseTo(env.newUpdate(who, withFailsafe(ready, lease.FailsafeReport{})))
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
	if record, _ := json.Marshal(lease.StateOf(env.State().Cluster("job"))); strings.Contains(string(record), b.Key) {
		t.Error("a key is part of the replicated state")
	}
}

func TestAClientWithoutFailsafeDelaysNothing(t *testing.T) {
	env := newTestEnv(t, leaseSpec("job", "ab", selfFencing))
	env.expectAcquire("job/a", withFailsafe(ready, lease.FailsafeReport{}), "holds")
	env.expectAcquire("job/b", ready, "a is the primary")
	if status := lease.FailsafeStatusOf(env.State().Cluster("job")); status.Available ||
		!strings.Contains(status.Reason, "b does not take part") {
		t.Errorf("the status is %+v", status)
	}
	env.expirePrimary()
	env.expectPrimaryAfter(5*time.Second, "", "")
}
