package lease_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/zone"
)

// newJobCluster returns the cluster job, a service without data, with the primary a and the standby
// b.
func newJobCluster(t *testing.T, edits ...func(*cluster.ClusterSpec)) *testEnv {
	env := newTestEnv(t, leaseSpec("job", "ab", edits...))
	env.expectAcquire("job/a", ready, "holds")
	env.expectAcquire("job/b", ready, "does not accept writes yet")
	env.expectRenewal("job/a", serving, api.LeaseActionServe)
	return env
}

func TestNoPromotionBeforeFencingIsConfirmed(t *testing.T) {
	env := newJobCluster(t)
	old := env.newUpdate("job/a", serving)
	env.expireSessions("job/a")
	env.ExpectRejectedAs(entry.CodeRefused, api.RuleLeaseEnded, old)
	newSession := env.newUpdate("job/a", ready)
	newSession.Acquire = true
	env.ExpectRejectedAs(entry.CodeRefused, api.RuleLeaseTaken, newSession)
	// This session never held the lease, so its release has no effect.
	env.MustApply(env.newRelease("job/a", ready))
	env.runDecisions(cluster.OutcomeUnknown)
	env.expectAcquire("job/b", ready, "not yet confirmed that it has stopped")
	env.expectPrimary("job", "a", "fence confirm-off a")
	env.advanceTime(time.Minute)
	env.runDecisions(cluster.OutcomeConfirmed)
	env.expectAcquire("job/b", ready, "holds")
	env.ExpectEvent("promoted", "epoch 2")
}

func TestALateReleasePreventsThePowerOff(t *testing.T) {
	env := newJobCluster(t, func(c *cluster.ClusterSpec) { c.GracePeriod = entry.Duration(5 * time.Second) })
	late := env.newRelease("job/a", ready)
	env.expireSessions("job/a")
	env.runDecisions(cluster.OutcomeConfirmed)
	env.expectPrimary("job", "a", "grace")
	env.MustApply(late)
	env.expectAcquire("job/a", ready, "holds")
	env.MustApply(late)
	env.expectPrimary("job", "a", "")
}

func TestAnUnhealthyPrimaryReleasesOnlyForACandidate(t *testing.T) {
	env, unwell := newJobCluster(t), lease.MemberReport{Primary: true, Reason: "its disk is full"}
	env.expectRenewal("job/a", unwell, api.LeaseActionRelease)
	late := env.newUpdate("job/b", ready)
	late.Acquire = true
	env.expireSessions("job/b")
	env.ExpectRejectedAs(entry.CodeRefused, api.RuleLeaseEnded, late)
	env.expectRenewal("job/a", unwell, api.LeaseActionServe)
	env.expectPrimary("job", "a", "its disk is full")
}

func TestNoPowerOffWithoutACandidate(t *testing.T) {
	env := newJobCluster(t)
	b := env.newUpdate("job/b", ready).Session
	l, _ := env.State().KV.Lease(b)
	env.MustApply(cluster.LeaseCheckpoint{
		Term:      env.Term(),
		Remaining: []cluster.RemainingTTL{{ID: b, Epoch: l.Epoch, RemainingMS: 2000}},
	})
	env.expireAndFence("job/a")
	env.expectPrimary("job", "a", "its heartbeat to the witnesses is overdue, so it may also be down or unreachable")
	env.expireSessions("job/b")
	env.expectAcquire("job/b", ready, "not yet confirmed that it has stopped")
	env.runDecisions(cluster.OutcomeConfirmed)
	env.expectPrimary("job", "a", "to report that it has stopped")
	env.advanceTime(ttl)
	env.runDecisions(cluster.OutcomeConfirmed)
	env.expectPrimary("job", "", "b can be promoted")
}

func TestReleaseAfterTheWatchdog(t *testing.T) {
	self := func(c *cluster.ClusterSpec) { c.Fencing = cluster.FencingSelf }
	defaults := func(c *cluster.ClusterSpec) { c.AcceptedEvidence = nil }
	for name, policy := range map[string]func(*cluster.ClusterSpec){
		"self":                               self,
		"defaults, with a device that hangs": defaults,
	} {
		t.Run(name, func(t *testing.T) {
			env := newJobCluster(t, policy)
			env.expireSessions("job/a")
			env.advanceTime(5*time.Second - time.Millisecond)
			env.runDecisions("")
			release := []cluster.PlannedAction{{Kind: cluster.ActionRelease, Evidence: host.EvidenceSelfFenced}}
			plan := cluster.Decision{
				Cluster:        "job",
				ClusterVersion: env.State().Cluster("job").Version,
				Epoch:          1,
				Actions:        release,
			}
			env.ExpectRejected(cluster.DecisionCmd{Decision: plan}, "has to wait another 1ms")
			env.advanceTime(time.Millisecond)
			env.runDecisions("")
			env.ExpectEvent("released", "self-fenced")
			if name == "self" {
				env.expectAcquire("job/b", lease.MemberReport{Ready: true, SelfFencing: api.SelfFencingSoftware},
					"requires a hardware watchdog")
			}
			env.expectAcquire("job/b", ready, "holds")
		})
	}
	env := newJobCluster(t, self)
	env.expectRenewal("job/a", lease.MemberReport{Ready: true, Primary: true}, api.LeaseActionServe)
	env.expireSessions("job/a")
	env.advanceTime(time.Hour)
	env.runDecisions("")
	env.expectPrimary("job", "a", "cannot rely on a hardware watchdog to stop it")
}

func TestSoftwareSelfFencingIsAnAssumption(t *testing.T) {
	software := lease.MemberReport{
		Ready:              true,
		Primary:            true,
		SelfFencing:        api.SelfFencingSoftware,
		SelfFencingTimeout: 4,
	}
	for _, accepted := range []string{"", "software"} {
		env := newJobCluster(t, func(c *cluster.ClusterSpec) {
			c.AcceptedEvidence = nil
			c.SelfFencing = accepted
		})
		env.expectRenewal("job/a", software, api.LeaseActionServe)
		env.expireSessions("job/a")
		env.advanceTime(time.Minute)
		env.runDecisions(cluster.OutcomeUnknown)
		if accepted == "" {
			env.expectAcquire("job/b", ready, "not yet confirmed that it has stopped")
			continue
		}
		if release := env.State().Cluster("job").LastRelease; release == nil ||
			release.Evidence != host.EvidenceAssumed {
			t.Errorf("the release is %+v, want the grade assumed", release)
		}
		env.expectAcquire("job/b", ready, "holds")
	}
}

func TestOnlyTheMostAdvancedReplicaIsPromoted(t *testing.T) {
	env := newDatabase(t, "abc", "")
	env.expireAndFence("db/a")
	env.expectAcquire("db/b", replicaReport(11, 0, 0),
		"fresh replication position since the old primary lost its role")
	env.expectAcquire("db/b", replicaReport(11, 0, 1), "c has not reported its final replication position")
	env.expectRenewal("db/c", replicaReport(12, 0, 1), api.LeaseActionAcquire)
	env.expectAcquire("db/b", replicaReport(11, 0, 1), "Its replication position is h:11, but c had reached h:12")
	env.expireSessions("db/c") // The server of c restarts, and forgets what it had not applied.
	env.expectAcquire("db/c", replicaReport(11, 0, 1), "it was h:12 before")
	env.advanceTime(time.Hour)
	env.expectPrimary("db", "", "--override lease.behind")
	if r := env.submitRequest(cluster.Request{
		Kind:    cluster.RequestSwitchover,
		Cluster: "db",
		To:      "b",
	}); r.Status != cluster.StatusRefused {
		t.Errorf("without the override: %+v", r)
	}
	r := env.submitRequest(cluster.Request{
		Kind:     cluster.RequestSwitchover,
		Cluster:  "db",
		To:       "b",
		Override: []string{cluster.RuleBehind},
	})
	env.expectAcquire("db/b", replicaReport(11, 0, 1), "holds")
	if r = env.State().Request(r.ID); r.Status != cluster.StatusDone {
		t.Errorf("with it: %+v", r)
	}
}

func TestADivergedFormerPrimaryIsNotPromoted(t *testing.T) {
	env := newDatabase(t, "ab", "")
	env.expireAndFence("db/a")
	env.expectAcquire("db/b", replicaReport(10, 0, 1), "holds")
	gone := env.newRelease("db/b", lease.MemberReport{})
	gone.Leave = true
	env.MustApply(gone)
	forked := replicaReport(99, 0, 2)
	forked.LostWrites = "rows 11 to 99"
	env.expectAcquire("db/a", forked, "it has not yet replicated from the latest primary b (epoch 2)")
	env.ExpectEvent("data-lost", "is missing data that a had. This affects rows 11 to 99")
	forked.LostWrites = "possibly row 100"
	env.MustApply(env.newUpdate("db/a", forked))
	env.ExpectEvent("data-lost", "may be missing data that a had. This may affect row 100")
}

func TestAnEpochThatWasNotUsed(t *testing.T) {
	env := newDatabase(t, "abc", "")
	env.expireAndFence("db/a")
	env.expectRenewal("db/c", replicaReport(10, 0, 1), api.LeaseActionAcquire)
	env.expectAcquire("db/b", replicaReport(10, 0, 1), "holds")
	failed := env.newRelease("db/b", lease.MemberReport{Reason: "it cannot be promoted"})
	failed.Unused = true
	env.MustApply(failed)
	env.expectAcquire("db/c", replicaReport(10, 0, 2), "holds")
}

func TestModeAloneNeedsAnApprovedOverride(t *testing.T) {
	env := newDatabase(t, "ab", api.ModeSync, func(c *cluster.ClusterSpec) { c.Approval = cluster.ApprovalOverrides })
	env.expectRenewal("db/a", primaryReport(10, api.ModeAlone, 2), api.LeaseActionServe)
	// This report arrives late and is ignored.
	env.expectRenewal("db/a", primaryReport(10, api.ModeSync, 1), api.LeaseActionServe)
	env.expectRenewal("db/a", primaryReport(10, "", 3), api.LeaseActionServe)
	env.expireAndFence("db/a")
	env.expectPrimary("db", "a", "a acknowledged writes without waiting for a replica")
	r := env.submitRequest(cluster.Request{
		Kind:     cluster.RequestSwitchover,
		Cluster:  "db",
		To:       "b",
		Override: []string{cluster.RuleBehind},
	})
	env.expectPrimary("db", "a", "")
	env.MustApply(cluster.Approve{Request: r.ID, By: "bob", Reason: "agreed"})
	env.runDecisions(cluster.OutcomeConfirmed)
	env.advanceTime(ttl)
	env.runDecisions(cluster.OutcomeConfirmed)
	env.expectAcquire("db/b", replicaReport(10, 0, 1), "holds")
}

// A replica may have acknowledged a write before it reported that it replicates. TestSchedules
// found this case.
func TestAReplicaThatNeverReportedReplication(t *testing.T) {
	env := newTestEnv(t, leaseSpec("db", "abc"))
	env.expectAcquire("db/b", replicaReport(0, 0, 0), "")
	env.expectAcquire("db/c", replicaReport(0, 0, 0), "")
	env.expectAcquire("db/a", replicaReport(0, 0, 0), "holds")
	env.expectRenewal("db/a", primaryReport(10, api.ModeSync, 1), api.LeaseActionServe)
	env.expectRenewal("db/b", replicaReport(10, 1, 0), api.LeaseActionFollow)
	env.expireSessions("db/c")
	env.expireAndFence("db/a")
	env.expectPrimary("db", "a", "only c has received. c has not reported its replication position")
	env.expectAcquire("db/c", replicaReport(11, 0, 0), "")
	env.expectPrimary("db", "a", "Its replication position is h:10, but c is at h:11")
}

func TestMaxLag(t *testing.T) {
	env := newDatabase(t, "ab", "", func(c *cluster.ClusterSpec) { c.MaxLag = 5 })
	env.MustApply(lease.PositionBatch{Items: []lease.MemberUpdate{env.newUpdate("db/a", primaryReport(16, "", 1))}})
	env.expectPrimary("db", "a", "Its replication offset is 6 lower than that of a")
}

func TestSwitchoverLosesNothing(t *testing.T) {
	env := newDatabase(t, "abc", "")
	r := env.submitRequest(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db", To: "c"})
	// Member c has not learned of the switchover yet.
	env.expectRenewal("db/a", primaryReport(12, "", 1), api.LeaseActionServe)
	env.advanceTime(ttl / 3)
	env.expectRenewal("db/a", primaryReport(12, "", 1), api.LeaseActionRelease)
	env.MustApply(env.newRelease("db/a", replicaReport(13, 0, 0)))
	env.expectAcquire("db/a", replicaReport(13, 0, 1), "c is preferred")
	env.expectAcquire("db/c", replicaReport(12, 0, 1), "a wrote up to h:13")
	env.advanceTime(ttl)
	env.expectAcquire("db/c", replicaReport(12, 0, 1), "a wrote up to h:13")
	env.expectAcquire("db/c", replicaReport(13, 0, 1), "holds")
	if r = env.State().Request(r.ID); r.Status != cluster.StatusDone {
		t.Errorf("%+v", r)
	}
}

func TestSwitchoverThatIsIgnored(t *testing.T) {
	env := newJobCluster(t)
	r := env.submitRequest(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "job"})
	env.advanceTime(7 * ttl)
	if env.expectRenewal("job/a", serving, api.LeaseActionServe); env.State().Request(r.ID).Status !=
		cluster.StatusFailed {
		t.Errorf("%+v", env.State().Request(r.ID))
	}
}

func TestAdoptionOfARunningPair(t *testing.T) {
	env := newTestEnv(t, leaseSpec("db", "ab"))
	env.expectAcquire("db/b", replicaReport(20, 0, 0), "a has not reported")
	env.expectAcquire("db/a", lease.MemberReport{MayBePrimary: true, Position: api.Position{"h": 20}},
		"does not report that it is ready")
	env.expectAcquire("db/b", replicaReport(20, 0, 0), "a may be running as the primary")
	env.expectAcquire("db/a",
		lease.MemberReport{Ready: true, Primary: true, Position: api.Position{"empty": 0}, Seq: 1}, "b is at h:20")
	env.expectAcquire("db/b", replicaReport(20, 0, 0), "a is running as the primary")
	env.expectAcquire("db/a", primaryReport(19, "", 1), "holds")
}

func TestAfterARestore(t *testing.T) {
	env := newJobCluster(t)
	env.DoAtIndex(1<<40, env.RestoreCommand("w1"))
	env.sessionNumbers["job/a"] = 1
	env.sessionNumbers["job/b"] = 1
	env.expectAcquire("job/b", ready, "a has not reported")
	env.expectAcquire("job/a", lease.MemberReport{}, "does not report that it is ready")
	env.expectAcquire("job/b", ready, "a is preferred")
	env.advanceTime(ttl)
	env.expectAcquire("job/b", ready, "holds")
}

func TestRestoreKeepsThePrimary(t *testing.T) {
	restoreWhileSteppingDown := func(position uint64) *testEnv {
		env := newDatabase(t, "ab", "")
		env.DoAtIndex(1<<40, env.RestoreCommand("w1"))
		env.sessionNumbers["db/a"] = 1
		env.sessionNumbers["db/b"] = 1
		steppingDown := replicaReport(position, 0, 0)
		steppingDown.Ready = false
		env.expectAcquire("db/a", steppingDown, "does not report that it is ready")
		return env
	}
	env := restoreWhileSteppingDown(10)
	env.expectAcquire("db/b", replicaReport(10, 0, 0), "a is preferred")
	env.expectAcquire("db/a", replicaReport(10, 0, 0), "holds")

	// The primary of an outdated backup does not delay a member that has newer data.
	restoreWhileSteppingDown(9).expectAcquire("db/b", replicaReport(10, 0, 0), "holds")
}

func TestRestoreKeepsAColocationGroupWithItsNewestData(t *testing.T) {
	inGroup := func(c *cluster.ClusterSpec) { c.ColocationGroup = "shop" }
	env := newTestEnv(t, leaseSpec("db", "ab", inGroup), leaseSpec("job", "ab", inGroup))
	env.DoAtIndex(1<<40, env.RestoreCommand("w1"))
	for _, who := range []string{"db/a", "db/b", "job/a", "job/b"} {
		env.expectAcquire(who, lease.MemberReport{}, "") // This opens the session.
	}
	env.MustApply(env.newUpdate("db/a", replicaReport(9, 0, 0)))
	env.MustApply(env.newUpdate("db/b", replicaReport(10, 0, 0)))
	env.expectAcquire("job/a", ready, "missing data")
	env.expectAcquire("job/b", ready, "holds")
	env.expectAcquire("db/b", replicaReport(10, 0, 0), "holds")
}

func TestPreferredSite(t *testing.T) {
	env := newTestEnv(t, leaseSpec("one", "ab", func(c *cluster.ClusterSpec) { c.PreferredSite = "site-a" }),
		leaseSpec("two", "ab", func(c *cluster.ClusterSpec) { c.PreferredSite = "site-b" }))
	env.expectAcquire("one/b", ready, "a is preferred")
	env.expectAcquire("two/b", ready, "holds")
	env.advanceTime(ttl)
	env.expectAcquire("one/b", ready, "holds")
}

func TestAStandbyThatFlaps(t *testing.T) {
	env := newJobCluster(t)
	cfg := newConfig(leaseSpec("job", "ab"))
	cfg.Zones = []zone.ZoneSpec{{Name: "a.test", NS: []zone.NameServer{{Name: "ns", Address: "10.0.0.53"}}}}
	cfg.Clusters[0].Zone = "a.test"
	env.RestartAfterEachEntry = false
	env.MustApply(witness.Configure{Config: cfg})
	for i := range 500 {
		env.MustApply(env.newUpdate("job/b", lease.MemberReport{Ready: i%2 == 1}))
	}
	env.ExpectRejectedAs(entry.CodeRefused, "budget.answers", env.newUpdate("job/b", lease.MemberReport{}))
	env.expectRenewal("job/a", ready, api.LeaseActionServe)
}

func TestLeaseKeysAreReadOnlyForEtcdClients(t *testing.T) {
	env := newJobCluster(t)
	env.ExpectRejectedAs(entry.CodeLeaderKeyProtected, "leader-key.read-only",
		memlog.PutTxn("/service/job/members/b", "", 0))
	env.ExpectRejected(witness.Configure{Config: newConfig(), ConfirmedLosses: []string{"job"}},
		"First stop the agents")
}

func TestConfigurationErrors(t *testing.T) {
	memlog.ExpectValidationErrors(t, newConfig(
		leaseSpec("one", "ab", func(c *cluster.ClusterSpec) {
			c.TTL = entry.Duration(time.Second)
			c.FastFailover = "quick"
			c.PreferredSite = "site-c"
			c.SelfFencing = "software"
			c.ColocationGroup = "g"
		}),
		leaseSpec("two", "bc", func(c *cluster.ClusterSpec) { c.FenceLimit, c.ColocationGroup = 1, "g" }),
		leaseSpec("pg", "c", func(c *cluster.ClusterSpec) { c.Kind, c.MaxLag = "patroni", 1 }),
	), "whole number of seconds", "quick", "no member", "same hosts", "same fencing policy", "`max_lag` does not apply",
		"affect both clusters")
}

// TestRestoreForgetsThePrimaryAddress checks that a restore clears the address with the primary.
func TestRestoreForgetsThePrimaryAddress(t *testing.T) {
	env := newTestEnv(t, leaseSpec("job", "ab"))
	env.MustApply(env.acquireFrom("job/a", lease.Origin{Address: "192.0.2.1"}, ready))
	if got := env.State().Cluster("job").PrimaryAddress; got != "192.0.2.1" {
		t.Fatalf("the address before the restore is %q", got)
	}
	env.DoAtIndex(1<<40, env.RestoreCommand("w1"))
	if got := env.State().Cluster("job").PrimaryAddress; got != "" {
		t.Errorf("the address after the restore is %q", got)
	}
}

func TestFailoverThatWaitsForTheWatchdogIsNotCalledBlocked(t *testing.T) {
	env := newJobCluster(t, func(c *cluster.ClusterSpec) { c.AcceptedEvidence = nil })
	slowWatchdog := serving
	slowWatchdog.SelfFencingTimeout = 60
	env.expectRenewal("job/a", slowWatchdog, api.LeaseActionServe)
	env.expireSessions("job/a")
	for range 10 {
		env.advanceTime(time.Second)
		env.runDecisions(cluster.OutcomeUnknown)
	}
	status := env.View().Health("job")
	must.Equal(t, status.Status, health.Failover, status.Reason)
	must.Contain(t, status.Reason, "job is failing over", "is unconfirmed after")
}
