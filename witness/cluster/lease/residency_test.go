package lease_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/service"
)

// allowPrimaryOn limits the primary of db to some of the hosts a, b and c. Each host is in a
// jurisdiction of its own name.
func (env *testEnv) allowPrimaryOn(hosts ...string) {
	cfg := env.Config()
	cfg.Sites = slices.Clone(cfg.Sites)
	for i := range cfg.Sites {
		cfg.Sites[i].Jurisdiction = cfg.Hosts[i].Name
	}
	cfg.Services = []service.Spec{
		{Name: "shop", DependsOn: []service.Component{"cluster:db"}, Residency: service.Residency{Primary: hosts}},
	}
	env.MustApply(witness.Configure{Config: cfg, ConfirmedLosses: []string{"db"}})
}

func TestAnAllowedReplicaIsPromotedAlthoughAnExcludedOneIsAhead(t *testing.T) {
	env := newDatabase(t, "abc", "")
	env.allowPrimaryOn("a", "b")
	must.Equal(t, len(env.View().Clusters().Remediation("db").IneligibleMembers), 0, "as degraded members")
	db := env.State().Cluster("db")
	must.NoError(t, env.State().CheckRejoined(db, db.MemberNamed("c")))
	env.expireAndFence("db/a")
	env.expectAcquire("db/c", replicaReport(12, 0, 1), "data residency allows the primary only in a or b")
	forced := env.submitRequest(cluster.Request{
		Kind: cluster.RequestSwitchover, Cluster: "db", To: "c", Override: []string{cluster.RuleBehind},
	})
	must.Equal(t, forced.Status, cluster.StatusRefused)
	env.expectAcquire("db/b", replicaReport(11, 0, 1), "holds")
}

func TestResidencyNeverLosesASynchronousWrite(t *testing.T) {
	env := newDatabase(t, "abc", api.ModeSync)
	env.allowPrimaryOn("a", "b")
	env.expireAndFence("db/a")
	env.expectAcquire("db/c", replicaReport(12, 0, 1), "data residency")
	env.expectAcquire("db/b", replicaReport(11, 0, 1), "c had reached h:12")
}

func TestNoPowerOffWithoutAnAllowedReplica(t *testing.T) {
	env := newDatabase(t, "ab", "")
	env.allowPrimaryOn("a")
	env.expectPrimary("db", "a", "unprotected no-candidate")
	env.expireAndFence("db/a")
	env.expectPrimary("db", "a", "data residency allows the primary only in a")
	must.Equal(t, env.State().Host("a").Fenced, false)
}

func TestAnExcludedPrimaryKeepsItsLease(t *testing.T) {
	env := newDatabase(t, "abc", "")
	env.allowPrimaryOn("b", "c")
	env.expectRenewal("db/a", primaryReport(10, "", 2), api.LeaseActionServe)
	must.Contain(t, env.State().Cluster("db").ResidencyViolations()[0].Text, "primary a of db runs in a")
}

func TestSwitchoverFromAnExcludedPrimaryLosesNothing(t *testing.T) {
	env := newDatabase(t, "abc", "")
	env.allowPrimaryOn("b", "c")
	env.submitRequest(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db", To: "c"})
	env.MustApply(env.newRelease("db/a", replicaReport(13, 0, 0)))
	env.advanceTime(2 * ttl)
	env.expectAcquire("db/a", replicaReport(13, 0, 1), "data residency")
	env.expectAcquire("db/c", replicaReport(12, 0, 1), "a wrote up to h:13")
	env.expectAcquire("db/c", replicaReport(13, 0, 1), "holds")
}

func TestNoOverrideMovesAColocationGroupToAnExcludedHost(t *testing.T) {
	inGroup := func(c *cluster.ClusterSpec) { c.ColocationGroup = "shop" }
	env := newTestEnv(t, leaseSpec("db", "abc", inGroup), leaseSpec("job", "abc", inGroup))
	for _, who := range []string{"db/b", "db/c", "db/a", "job/b", "job/c", "job/a"} {
		env.expectAcquire(who, lease.MemberReport{}, "") // This opens the session.
		env.MustApply(env.newUpdate(who, ready))
	}
	env.expectAcquire("db/a", ready, "holds")
	env.expectAcquire("job/a", ready, "holds")
	env.expectRenewal("db/a", serving, api.LeaseActionServe)
	env.expectRenewal("job/a", serving, api.LeaseActionServe)
	env.allowPrimaryOn("a", "b")

	cfg := env.Config()
	cfg.Plans = []recovery.PlanSpec{{Name: "p", Clusters: []string{"job"}, Steps: []recovery.StepSpec{
		{ID: "move", Kind: recovery.StepFailover, Cluster: "job"},
	}}}
	env.MustApply(witness.Configure{Config: cfg})
	start := recovery.StartRequest{Plan: "p", To: "c", Who: entry.Attribution{By: "anna", Reason: "test"}}
	execution, err := env.View().Recovery(time.Time{}).BuildExecution(start)
	must.Contain(t, fmt.Sprintf("%v %+v", err, execution), "c cannot become the primary of job", "data residency")

	forced := env.submitRequest(cluster.Request{
		Kind: cluster.RequestSwitchover, Cluster: "job", To: "c", Override: []string{cluster.RuleBehind},
	})
	must.Equal(t, forced.Status, cluster.StatusRefused)
}
