package lease_test

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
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
