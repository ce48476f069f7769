package lease_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
)

// These tests cover ways in which a replica that lacks writes could be mistaken for complete, or in
// which no member could ever be promoted again.

// acceptLossRequest returns a request for a switchover of db that accepts data loss.
func acceptLossRequest(to string) cluster.Request {
	return cluster.Request{
		Kind:     cluster.RequestSwitchover,
		Cluster:  "db",
		To:       to,
		Override: []string{cluster.RuleBehind},
	}
}

func TestFencingFromBeforeARestoreIsNotTrusted(t *testing.T) {
	env := newDatabase(t, "ab", "")
	env.expireAndFence("db/a")
	env.DoAtIndex(1<<40, env.RestoreCommand("w1"))
	env.expectAcquire("db/b", replicaReport(10, 0, 0), "a has not reported")
	env.advanceTime(2 * ttl)
	env.expectPrimary("db", "", "confirm-off a")
	env.submitRequest(cluster.Request{Kind: cluster.RequestConfirmOff, Host: "a"})
	env.expectAcquire("db/b", replicaReport(10, 0, 0), "holds")
}

func TestAMemberOnAnotherHostIsANewReplica(t *testing.T) {
	env := newDatabase(t, "ab", api.ModeAlone)
	env.expireSessions("db/a")
	env.submitRequest(cluster.Request{Kind: cluster.RequestConfirmOff, Host: "a"})
	env.MustApply(witness.Configure{
		Config: newConfig(leaseSpec("db", "ab", func(c *cluster.ClusterSpec) { c.Members[0].Host = "c" })),
	})
	env.expectAcquire("db/a", replicaReport(5, 0, 1), "it has not yet replicated from")
	env.expectAcquire("db/b", replicaReport(10, 0, 1), "without waiting for a replica")
}

func TestACrashedPrimaryWaitsForItsReplicas(t *testing.T) {
	env := newDatabase(t, "abc", api.ModeSync)
	env.MustApply(env.newRelease("db/a", lease.MemberReport{Reason: "it has crashed"}))
	env.expectAcquire("db/a", replicaReport(15, 0, 1), "b has not reported its final replication position")
}

func TestAReplicaWithoutItsAgentMayStillReplicate(t *testing.T) {
	env := newDatabase(t, "abc", api.ModeSync)
	env.expireSessions("db/c")
	env.MustApply(env.newRelease("db/a", replicaReport(10, 0, 0)))
	env.expectAcquire("db/a", replicaReport(10, 0, 1), "holds")
	env.expectRenewal("db/a", primaryReport(11, api.ModeSync, 2), api.LeaseActionServe)
	env.expectRenewal("db/b", replicaReport(11, 2, 1), api.LeaseActionFollow)
	env.expectPrimary("db", "a", "only c has received. c has not reported its replication position")
}

func TestAnEmptyPrimaryKeepsItsHighWaterMark(t *testing.T) {
	env, empty := newDatabase(t, "ab", ""), lease.MemberReport{
		Ready:    true,
		Position: api.Position{"empty": 0},
		After:    1,
		Seq:      1,
	}
	env.expireSessions("db/b")
	env.MustApply(env.newRelease("db/a", empty))
	if own := lease.StateOf(env.State().Cluster("db")).Replica("a"); own.HighWaterMark["h"] != 10 {
		t.Errorf("%+v", own)
	}
}

func TestAFailedRequestAcceptsNoLoss(t *testing.T) {
	env := newDatabase(t, "ab", api.ModeAlone)
	r := env.submitRequest(acceptLossRequest("b"))
	env.expireAndFence("db/a")
	if env.expectPrimary("db", "a", "without waiting"); env.State().Request(r.ID).Status != cluster.StatusFailed {
		t.Errorf("%+v", env.State().Request(r.ID))
	}
}

func TestARequestWhoseTargetIsDownCanBeReplaced(t *testing.T) {
	env := newDatabase(t, "abc", api.ModeAlone)
	env.MustApply(env.newRelease("db/a", lease.MemberReport{}))
	first := env.submitRequest(acceptLossRequest("b"))
	env.expireSessions("db/b")
	env.submitRequest(acceptLossRequest("c"))
	if env.expectAcquire("db/c", replicaReport(10, 0, 1), "holds"); env.State().Request(first.ID).Status !=
		cluster.StatusFailed {
		t.Errorf("%+v", env.State().Request(first.ID))
	}
}

func TestAStandbyThatWasWronglyConfirmedOff(t *testing.T) {
	env := newDatabase(t, "ab", "")
	env.submitRequest(cluster.Request{Kind: cluster.RequestConfirmOff, Host: "b"})
	env.advanceTime(2 * time.Minute)
	m := env.newUpdate("db/b", replicaReport(10, 1, 0))
	if m.Urgency(&env.State().Registry, env.State().Cluster("db"), env.Now()) != lease.UrgencyImmediate {
		t.Error("its renewal is no news")
	}
	env.MustApply(m)
	env.ExpectEvent("host-returned", "b is running again")
}

func TestDataLossEventsAreRateLimited(t *testing.T) {
	env := newJobCluster(t)
	env.RestartAfterEachEntry = false
	before := env.State().LastEventSeq()
	for i := range 2000 {
		env.MustApply(env.newUpdate("job/b", lease.MemberReport{Ready: true, LostWrites: time.Duration(i).String()}))
	}
	if n := env.State().LastEventSeq() - before; n > 1000 {
		t.Errorf("%d events", n)
	}
}

// Both servers restart, and report lower positions than the replica had before.
func TestARestartedPrimaryThatHasAllWrites(t *testing.T) {
	env := newDatabase(t, "ab", api.ModeSync)
	env.expectRenewal("db/b", replicaReport(15, 1, 0), api.LeaseActionFollow)
	env.expireAndFence("db/a")
	env.expireSessions("db/b")
	env.submitRequest(cluster.Request{Kind: cluster.RequestFenceOn, Host: "a"})
	durable := func(n uint64) lease.MemberReport {
		r := replicaReport(n, 0, 1)
		r.HasAllWrites = true
		return r
	}
	// Its files may have been restored from a recent backup.
	env.expectAcquire("db/a", durable(12), "b had reached h:15")
	env.expectAcquire("db/b", durable(13), "went back")
	env.expectAcquire("db/a", durable(12), "b had reached h:15")
	env.expectAcquire("db/a", replicaReport(13, 0, 1), "b had reached h:15")
	env.expectAcquire("db/a", durable(13), "holds")
}
