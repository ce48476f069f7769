package cluster_test

import (
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// announceRelease returns a log in which pg1 has announced the release of its leader key, and the
// second entry of that release.
func announceRelease(t *testing.T) (*memlog.Log, cluster.Txn) {
	l := memlog.NewBootstrapped(t)
	l.RestartAfterEachEntry = true
	l.SetUpPatroni(t, "")
	release := cluster.Txn{Req: memlog.ReleaseLeaderKeyTxn("pg1"), Remote: true}
	l.ExpectRejectedAs(entry.CodeNoQuorum, cluster.RuleReleaseAnnounced, release)
	release.AnnouncedIndex = l.State().Index
	return l, release
}

func TestLateReleaseEndsAsAnExpiredLease(t *testing.T) {
	l, _ := announceRelease(t)
	l.ExpectRejectedAs(entry.CodeLeaderKeyProtected, "leader-key.taken", memlog.PutDemoKey("leader", "pg2", 2))
	l.ExpireLease(t, 1)
	plan := witness.Decide(l.View())
	if plan == nil || len(plan.Actions) != 1 || plan.Actions[0].Kind != cluster.ActionFenceOff {
		t.Errorf("the primary is not fenced: %+v", plan)
	}
}

func TestReclaimedKeySurvivesALateRelease(t *testing.T) {
	l, late := announceRelease(t)
	l.MustApply(cluster.LeaseGrant{ID: 4, TTL: 30}, memlog.PutDemoKey("leader", "pg1", 4))
	l.ExpectRejectedAs(entry.CodeLeaderKeyProtected, "release.late", late)
	if l.State().IsReleasing(4) {
		t.Error("the new lease cannot be renewed")
	}
	// The announcement of a later release does not make the old request valid.
	l.ExpectRejectedAs(entry.CodeNoQuorum, cluster.RuleReleaseAnnounced, cluster.Txn{Req: late.Req, Remote: true})
	l.ExpectRejectedAs(entry.CodeLeaderKeyProtected, "release.late", late)
}

func TestLateReleaseDoesNotEndALaterEpoch(t *testing.T) {
	l, release := announceRelease(t)
	l.MustApply(release, memlog.PutDemoKey("leader", "pg1", 1))
	if l.State().IsReleasing(1) {
		t.Error("the lease of the new epoch cannot be renewed")
	}
	l.ExpectRejectedAs(entry.CodeLeaderKeyProtected, "release.late", release)
}
