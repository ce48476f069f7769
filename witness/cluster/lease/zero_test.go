package lease_test

import (
	"testing"

	"github.com/quorate/quorate/witness/api"
)

// DRBD does not count its writes, so the position of a primary that has stepped down does not show
// what it wrote.
func TestAPositionOfZeroIsNotFinal(t *testing.T) {
	env := newTestEnv(t, leaseSpec("db", "ab"))
	env.expectAcquire("db/b", replicaReport(0, 0, 0), "")
	env.expectAcquire("db/a", replicaReport(0, 0, 0), "holds")
	env.expectRenewal("db/a", primaryReport(0, api.ModeSync, 1), api.LeaseActionServe)
	env.expectRenewal("db/b", replicaReport(0, 1, 0), api.LeaseActionFollow)
	env.expectRenewal("db/a", primaryReport(0, api.ModeAlone, 2), api.LeaseActionServe)
	down := replicaReport(0, 0, 1)
	down.Seq = 3
	env.MustApply(env.newRelease("db/a", down))
	env.expectAcquire("db/b", replicaReport(0, 0, 1), "a acknowledged writes without waiting for a replica")
	env.expectAcquire("db/a", down, "holds")
}
