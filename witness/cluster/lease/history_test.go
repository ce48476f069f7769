package lease_test

import (
	"testing"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
)

// In these tests, the history "new" continues the history "h" from position 10, as a Redis
// replication ID does after a promotion. Members stop reporting "h" at different moments.

// withBothHistories returns the report with the position n in "new", and with the end of "h".
func withBothHistories(r lease.MemberReport, n uint64) lease.MemberReport {
	r.Position = api.Position{"h": 10, "new": n}
	r.CurrentHistory = "new"
	return r
}

// withNewHistory returns the report with only the position n in "new".
func withNewHistory(r lease.MemberReport, n uint64) lease.MemberReport {
	r.Position = api.Position{"new": n}
	r.CurrentHistory = "new"
	return r
}

// newDatabaseWithBothHistories returns the cluster db, whose members are all at position 20 in "new".
func newDatabaseWithBothHistories(
	t *testing.T, members string, mode api.ReplicationMode, edits ...func(*cluster.ClusterSpec),
) *testEnv {
	env := newDatabase(t, members, mode, edits...)
	env.expectRenewal("db/a", withBothHistories(primaryReport(0, mode, 1), 20), api.LeaseActionServe)
	for _, m := range members[1:] {
		env.expectRenewal("db/"+string(m), withBothHistories(replicaReport(0, 1, 0), 20), api.LeaseActionFollow)
	}
	return env
}

func TestDroppingAContinuedHistoryIsNoLoss(t *testing.T) {
	env := newDatabaseWithBothHistories(t, "ab", "", func(c *cluster.ClusterSpec) { c.MaxLag = 5 })
	env.expireAndFence("db/a")
	env.expectAcquire("db/b", withNewHistory(replicaReport(0, 0, 1), 19), "it may have lost data")
	env.expectAcquire("db/b", withNewHistory(replicaReport(0, 0, 1), 21), "holds")
}

func TestDroppingAnIndependentHistoryIsALoss(t *testing.T) {
	env := newDatabase(t, "ab", "")
	both := withBothHistories(replicaReport(0, 1, 0), 20)
	both.CurrentHistory = ""
	env.expectRenewal("db/b", both, api.LeaseActionFollow)
	env.expireAndFence("db/a")
	env.expectAcquire("db/b", withNewHistory(replicaReport(0, 0, 1), 21), "it may have lost data")
}

func TestOnlyTheReplicaThatIsAheadHasDroppedAHistory(t *testing.T) {
	for _, mode := range []api.ReplicationMode{"", api.ModeSync} {
		env := newDatabaseWithBothHistories(t, "abc", mode)
		env.expireAndFence("db/a")
		env.expectAcquire("db/b", withNewHistory(replicaReport(0, 0, 1), 25), "c has not reported its final")
		env.expectAcquire("db/c", withBothHistories(replicaReport(0, 0, 1), 22), "it may be missing writes")
		env.expectAcquire("db/b", withNewHistory(replicaReport(0, 0, 1), 25), "holds")
	}
}

func TestAPrimaryDropsAHistoryInItsRelease(t *testing.T) {
	env := newDatabaseWithBothHistories(t, "ab", api.ModeAlone)
	env.MustApply(env.newRelease("db/a", withNewHistory(replicaReport(0, 0, 0), 22)))
	env.expectAcquire("db/b", withBothHistories(replicaReport(0, 0, 1), 21), "without waiting for a replica")
	env.expectAcquire("db/b", withNewHistory(replicaReport(0, 0, 1), 22), "holds")
}

func TestAnUnrelatedHistoryDoesNotReplaceTheHighWaterMark(t *testing.T) {
	env := newDatabase(t, "ab", "")
	env.expireAndFence("db/a")
	env.expectAcquire("db/b", withNewHistory(replicaReport(0, 0, 1), 99), "it may have lost data")
}

// A Redis primary without a replica does not count its writes, so the offset of its new history can
// be lower than that of the data from before its promotion.
func TestAPrimaryThatRestartsWithOlderDataKeepsItsHighWaterMark(t *testing.T) {
	for _, currentHistory := range []string{"", "h"} {
		env := newDatabase(t, "ab", api.ModeAlone)
		env.expectRenewal("db/a", withBothHistories(primaryReport(0, api.ModeAlone, 1), 1), api.LeaseActionServe)
		restarted := replicaReport(10, 0, 0)
		restarted.CurrentHistory = currentHistory
		env.MustApply(env.newRelease("db/a", restarted))
		restarted.After = 1
		env.expectAcquire("db/a", restarted, "it may have lost data")
	}
}

func TestANewHistoryDoesNotEndTheLagOfAReplica(t *testing.T) {
	env := newDatabase(t, "ab", "")
	for range 3 {
		env.expectRenewal("db/a", primaryReport(500, "", 1), api.LeaseActionServe)
		env.advanceTime(ttl)
	}
	env.expectRenewal("db/a", withNewHistory(primaryReport(0, "", 1), 500), api.LeaseActionServe)
	env.expectRenewal("db/b", withBothHistories(replicaReport(0, 1, 0), 20), api.LeaseActionFollow)
	env.expectPrimary("db", "a", "behind the primary")
	env.expectRenewal("db/b", withNewHistory(replicaReport(0, 1, 0), 500), api.LeaseActionFollow)
	env.expireAndFence("db/a")
	env.expectAcquire("db/b", withNewHistory(replicaReport(0, 0, 1), 500), "holds")
}

func TestTheCurrentHistoryMustBeInThePosition(t *testing.T) {
	report := withNewHistory(ready, 1)
	if err := lease.ValidateReport(&report); err != nil {
		t.Error(err)
	}
	report.CurrentHistory = "h"
	if lease.ValidateReport(&report) == nil {
		t.Error("the report was accepted")
	}
}
