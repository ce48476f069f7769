package lease_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
)

func configureOnly(spec cluster.ClusterSpec) witness.Configure {
	return witness.Configure{Config: newConfig(spec), ConfirmedLosses: []string{spec.Name}}
}

func TestRemovingASynchronousReplicaCannotUnblockAFailover(t *testing.T) {
	env := newDatabase(t, "abc", api.ModeSync)
	env.expectRenewal("db/c", replicaReport(15, 1, 0), api.LeaseActionFollow)
	env.expireSessions("db/c", "db/a")
	withoutC := configureOnly(leaseSpec("db", "ab"))
	env.ExpectRejected(withoutC, "acknowledged writes")
	env.submitRequest(cluster.Request{Kind: cluster.RequestConfirmOff, Host: "a"})
	env.ExpectRejected(withoutC, "acknowledged writes")

	env.expectAcquire("db/b", replicaReport(10, 0, 1), "may be missing writes")
	env.submitRequest(cluster.Request{
		Kind: cluster.RequestSwitchover, Cluster: "db", To: "b", Override: []string{cluster.RuleBehind},
	})
	env.expectAcquire("db/b", replicaReport(10, 0, 1), "holds")
	env.MustApply(withoutC)
}

func TestReplicaCanBeRemovedIfNoAcknowledgedWriteIsAtRisk(t *testing.T) {
	asynchronous := newDatabase(t, "abc", "")
	asynchronous.expireSessions("db/c", "db/a")
	asynchronous.MustApply(configureOnly(leaseSpec("db", "ab")))

	pair := newDatabase(t, "ab", api.ModeSync)
	pair.expireSessions("db/b", "db/a")
	pair.MustApply(configureOnly(leaseSpec("db", "ac")))
}

func TestPossiblePrimaryCannotBeRemovedAfterARestore(t *testing.T) {
	env := failsafeCluster(t, "ab")
	env.DoAtIndex(1<<40, env.RestoreCommand("w1"))
	withoutA := configureOnly(leaseSpec("job", "b", selfFencing))
	env.ExpectRejected(withoutA, "may be the primary")
	env.submitRequest(cluster.Request{Kind: cluster.RequestConfirmOff, Host: "a"})
	env.MustApply(withoutA)
}

// The primary may already be cut off when the replica is removed, although its lease is still valid.
func TestWritesOfARemovedSynchronousReplicaAreNotLost(t *testing.T) {
	const blocked = "only the removed replica c"
	const ttl = 10 * time.Second
	removeReplica := func(t *testing.T, wait time.Duration) *testEnv {
		env := newDatabase(t, "abc", api.ModeSync)
		env.MustApply(configureOnly(leaseSpec("db", "ab")))
		env.AdvanceTo(env.Now().Add(wait))
		return env
	}
	losePrimary := func(env *testEnv) {
		env.expireSessions("db/a")
		env.submitRequest(cluster.Request{Kind: cluster.RequestConfirmOff, Host: "a"})
	}

	t.Run("the last report of the primary may be outdated", func(t *testing.T) {
		env := removeReplica(t, ttl/2)
		env.expectRenewal("db/a", primaryReport(10, api.ModeSync, 1), api.LeaseActionServe)
		losePrimary(env)
		env.expectAcquire("db/b", replicaReport(10, 0, 1), blocked)
		env.submitRequest(cluster.Request{
			Kind: cluster.RequestSwitchover, Cluster: "db", To: "b", Override: []string{cluster.RuleBehind},
		})
		env.expectAcquire("db/b", replicaReport(10, 0, 1), "holds")
	})
	t.Run("the other replica must catch up", func(t *testing.T) {
		env := removeReplica(t, ttl)
		env.expectRenewal("db/a", primaryReport(15, api.ModeSync, 1), api.LeaseActionServe)
		env.expectRenewal("db/a", primaryReport(20, api.ModeSync, 2), api.LeaseActionServe)
		losePrimary(env)
		env.expectAcquire("db/b", replicaReport(14, 0, 1), blocked)
		env.expectAcquire("db/b", replicaReport(15, 0, 1), "holds")
	})
	t.Run("the primary is idle", func(t *testing.T) {
		env := removeReplica(t, ttl)
		unchanged := primaryReport(10, api.ModeSync, 1)
		must.Equal(t, env.urgencyOf("db/a", unchanged), lease.UrgencyImmediate)
		env.expectRenewal("db/a", unchanged, api.LeaseActionServe)
		must.Equal(t, env.urgencyOf("db/a", unchanged), lease.UrgencyNone)
		env.expireAndFence("db/a")
		env.expectAcquire("db/b", replicaReport(10, 0, 1), "holds")
	})
	t.Run("the primary starts a new history", func(t *testing.T) {
		env := removeReplica(t, ttl)
		env.expectRenewal("db/a", primaryReport(15, api.ModeSync, 1), api.LeaseActionServe)
		env.expectRenewal("db/a", withBothHistories(primaryReport(0, api.ModeSync, 1), 20), api.LeaseActionServe)
		env.expectRenewal("db/b", withNewHistory(replicaReport(0, 1, 0), 20), api.LeaseActionFollow)
		env.expireAndFence("db/a")
		env.expectAcquire("db/b", withNewHistory(replicaReport(0, 0, 1), 20), "holds")
	})
	t.Run("the primary is promoted again", func(t *testing.T) {
		env := removeReplica(t, 0)
		env.MustApply(env.newRelease("db/a", replicaReport(15, 0, 1)))
		env.expectAcquire("db/a", replicaReport(15, 0, 1), "holds")
		env.expectRenewal("db/a", primaryReport(15, api.ModeSync, 1), api.LeaseActionServe)
		env.expectRenewal("db/b", replicaReport(10, 2, 0), api.LeaseActionFollow)
		losePrimary(env)
		env.expectAcquire("db/b", replicaReport(10, 0, 2), blocked)
	})
	t.Run("the replica is removed during an unused epoch", func(t *testing.T) {
		env := newDatabase(t, "abc", api.ModeSync)
		losePrimary(env)
		env.expectRenewal("db/c", replicaReport(10, 0, 1), api.LeaseActionAcquire)
		env.expectAcquire("db/b", replicaReport(10, 0, 1), "holds")
		env.MustApply(configureOnly(leaseSpec("db", "ab")))
		release := env.newRelease("db/b", replicaReport(10, 0, 1))
		release.Unused = true
		env.MustApply(release)
		env.expectAcquire("db/b", replicaReport(10, 0, 2), blocked)
	})
}
