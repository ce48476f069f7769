package lease_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
)

// A shared host is powered on only if every lease on it starts read-only and has a new primary.
func TestPowerOnOfASharedHost(t *testing.T) {
	for _, secondStartsReadOnly := range []bool{true, false} {
		env := newTestEnv(t, leaseSpec("one", "ab"), leaseSpec("two", "ab"))
		for name, readOnly := range map[string]bool{"one": true, "two": secondStartsReadOnly} {
			report := serving
			report.StartsReadOnly = readOnly
			env.expectAcquire(name+"/a", ready, "holds")
			env.expectRenewal(name+"/a", report, api.LeaseActionServe)
			env.expectAcquire(name+"/b", ready, "")
		}
		env.expireSessions("one/a", "two/a")
		env.runDecisions(cluster.OutcomeConfirmed)
		for _, member := range []string{"one/b", "two/b"} {
			env.expectAcquire(member, ready, "holds")
			env.advanceTime(6 * time.Second)
			env.runDecisions(cluster.OutcomeConfirmed)
			must.Equal(t, env.State().Host("a").Fenced, true, "before", member, "accepts writes")
			env.expectRenewal(member, serving, api.LeaseActionServe)
		}
		env.runDecisions(cluster.OutcomeConfirmed)
		must.Equal(t, env.State().Host("a").Fenced, !secondStartsReadOnly)
	}
}

// The release of a primary that has stopped waiting for its replica arrives while its host is being
// fenced. The replica may then lack writes, so only the former primary can end the outage.
func TestPowerOnOfTheOnlyMemberWithAllWrites(t *testing.T) {
	env := newDatabase(t, "ab", api.ModeSync)
	report := primaryReport(10, api.ModeSync, 2)
	report.StartsReadOnly = true
	env.expectRenewal("db/a", report, api.LeaseActionServe)
	release := env.newRelease("db/a", lease.MemberReport{Mode: api.ModeAlone, Seq: 3, StartsReadOnly: true})
	env.expireSessions("db/a")
	env.runDecisions("")
	must.Equal(t, env.State().PendingPowerOff("a") != nil, true)
	env.MustApply(release)
	env.runDecisions(cluster.OutcomeConfirmed)
	env.expectAcquire("db/b", replicaReport(10, 0, 1), "without waiting for a replica")

	env.advanceTime(29 * time.Second)
	env.runDecisions(cluster.OutcomeConfirmed)
	must.Equal(t, env.State().Host("a").Fenced, true)
	must.Contain(t, fmt.Sprint(witness.Remediation(env.View(), "db").NextSteps), "a will be powered on automatically")
	env.advanceTime(time.Second)
	env.runDecisions(cluster.OutcomeConfirmed)
	must.Equal(t, env.State().Host("a").Fenced, false)
	env.expectAcquire("db/a", replicaReport(12, 0, 1), "holds")
}

// The member of app on host b is eligible, but its primary must run on the same host as that of db.
func TestPowerOnOfTheOnlyHostForAColocationGroup(t *testing.T) {
	inGroup := func(c *cluster.ClusterSpec) { c.ColocationGroup = "shop" }
	env := newTestEnv(t, leaseSpec("db", "ab", inGroup), leaseSpec("app", "ab", inGroup))
	startsReadOnly := func(r lease.MemberReport) lease.MemberReport {
		r.StartsReadOnly = true
		return r
	}
	env.expectAcquire("db/b", replicaReport(0, 0, 0), "")
	env.expectAcquire("app/a", ready, "")
	env.expectAcquire("db/a", replicaReport(0, 0, 0), "holds")
	env.expectAcquire("app/a", ready, "holds")
	env.expectAcquire("app/b", ready, "")
	env.expectRenewal("app/a", startsReadOnly(serving), api.LeaseActionServe)
	env.expectRenewal("db/a", startsReadOnly(primaryReport(10, api.ModeSync, 2)), api.LeaseActionServe)
	env.expectRenewal("db/b", replicaReport(10, 1, 0), api.LeaseActionFollow)

	release := env.newRelease("db/a", startsReadOnly(lease.MemberReport{Mode: api.ModeAlone, Seq: 3}))
	env.expireSessions("db/a", "app/a")
	env.runDecisions("")
	env.MustApply(release)
	env.runDecisions(cluster.OutcomeConfirmed)
	must.Equal(t, env.State().Host("a").Fenced, true)
	env.advanceTime(time.Minute)
	env.runDecisions(cluster.OutcomeConfirmed)
	must.Equal(t, env.State().Host("a").Fenced, false)
}

// The host is powered on, but never starts. That must not keep a returning replica from taking over.
func TestReplicaIsPromotedAfterAPowerOnWithoutEffect(t *testing.T) {
	env := newDatabase(t, "ab", api.ModeSync)
	report := primaryReport(10, api.ModeSync, 2)
	report.StartsReadOnly = true
	env.expectRenewal("db/a", report, api.LeaseActionServe)
	env.expireAndFence("db/a")
	env.expireSessions("db/b")
	env.advanceTime(time.Minute)
	env.runDecisions(cluster.OutcomeConfirmed)
	must.Equal(t, env.State().Host("a").Fenced, false)
	env.expectAcquire("db/b", replicaReport(10, 0, 1), "holds")
}

func TestFormerPrimaryStaysOffInMaintenanceMode(t *testing.T) {
	env := newDatabase(t, "ab", api.ModeSync)
	report := primaryReport(10, api.ModeSync, 2)
	report.StartsReadOnly = true
	env.expectRenewal("db/a", report, api.LeaseActionServe)
	env.expireAndFence("db/a")
	env.expireSessions("db/b")

	env.MustApply(lease.SetMaintenance{Cluster: "db", Enabled: true, By: "anna", Reason: "repair"})
	env.advanceTime(time.Hour)
	env.runDecisions(cluster.OutcomeConfirmed)
	must.Equal(t, env.State().Host("a").Fenced, true, "in maintenance mode")

	env.MustApply(lease.SetMaintenance{Cluster: "db", By: "anna", Reason: "repaired"})
	env.runDecisions(cluster.OutcomeConfirmed)
	must.Equal(t, env.State().Host("a").Fenced, false, "after maintenance mode")
}

// A forced bootstrap of the other Galera node requires that the former primary is still off.
func TestFormerPrimaryOfAMultiPrimaryPairStaysOff(t *testing.T) {
	env := newTestEnv(t, leaseSpec("db", "ab"))
	paired := component(api.ComponentPaired, 10, "", "")
	for _, member := range []string{"a", "b", "a"} {
		env.expectVote(member, paired, "")
	}
	report := lease.MemberReport{Component: paired, Ready: true, Primary: true, StartsReadOnly: true}
	env.MustApply(env.newUpdate("db/a", report))
	env.expireAndFence("db/a")
	env.expectVote("b", component(api.ComponentInactive, 15, "b1", ""), "")
	must.Equal(t, env.State().Host("a").AwaitsPowerOn(), true)

	env.advanceTime(time.Hour)
	env.runDecisions(cluster.OutcomeConfirmed)
	must.Equal(t, env.State().Host("a").Fenced, true)
}
