package lease_test

import (
	"testing"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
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
