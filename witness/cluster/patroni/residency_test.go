package patroni_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/service"
)

// startThreeMembers returns the cluster pg with the primary pg1. The state is restored from a
// snapshot after each later entry.
func startThreeMembers(t *testing.T, fencing string) *scenario.Scenario {
	sc := scenario.Play(t, "config pg=pg1@h1,pg2@h2,pg3@h3 fencing="+fencing+`
settings pg
lease 1
lease 2
lease 3
member pg pg1 role=master lease=1
create /service/pg/leader pg1 lease=1
member pg pg2 lease=2
member pg pg3 lease=3 pos=2000`)
	sc.RestartAfterEachEntry = true
	return sc
}

// allowPrimaryOn returns the command that limits the primary to some hosts. Each host is in a
// jurisdiction of its own name.
func allowPrimaryOn(sc *scenario.Scenario, hosts ...string) witness.Configure {
	cfg := sc.Config()
	cfg.Sites = nil
	for i := range cfg.Hosts {
		name := cfg.Hosts[i].Name
		cfg.Hosts[i].Site = name
		cfg.Sites = append(cfg.Sites, host.Site{Name: name, Jurisdiction: name})
	}
	cfg.Services = []service.Spec{
		{Name: "shop", DependsOn: []service.Component{"cluster:pg"}, Residency: service.Residency{Primary: hosts}},
	}
	return witness.Configure{Config: cfg}
}

func isTagged(sc *scenario.Scenario, member string) bool {
	return strings.Contains(string(sc.State().KV.Get("/service/pg/members/"+member).Value), `"nofailover":true`)
}

func TestOnlyAllowedMembersAcquireTheLeaderKey(t *testing.T) {
	for _, fencing := range []string{cluster.FencingRequired, cluster.FencingNone} {
		sc := startThreeMembers(t, fencing)
		sc.MustApply(allowPrimaryOn(sc, "h1", "h2"))
		must.Equal(t, fmt.Sprint(isTagged(sc, "pg2"), isTagged(sc, "pg3")), "false true")
		dnsIndex := sc.State().DNSIndex
		sc.Run("member pg pg3 lease=3 pos=3000")
		must.Equal(t, isTagged(sc, "pg3"), true, "after Patroni has written its key again")
		must.Equal(t, sc.State().DNSIndex, dnsIndex)

		sc.Run("giveup /service/pg/leader pg1")
		res := sc.Do(memlog.CreateTxn("/service/pg/leader", "pg3", 3))
		must.Equal(t, res.Txn.Succeeded, false)
		sc.ExpectEvent("leader-key-refused", "Data residency allows the primary only in h1 or h2")
		sc.ExpectRejectedAs(entry.CodeLeaderKeyProtected, cluster.RuleResidency,
			memlog.PutTxn("/service/pg/leader", "pg3", 3))
		sc.MustApply(memlog.CreateTxn("/service/pg/leader", "pg2", 2))
		must.Equal(t, sc.State().Cluster("pg").Primary, "pg2")
	}
}

func TestNoSwitchoverToAnExcludedMember(t *testing.T) {
	sc := startThreeMembers(t, cluster.FencingRequired)
	request := memlog.PutTxn("/service/pg/failover", `{"leader":"pg1","member":"pg3"}`, 0)
	sc.MustApply(request, allowPrimaryOn(sc, "h1", "h2"))
	must.Equal(t, sc.State().KV.Get("/service/pg/failover"), nil)
	sc.ExpectRejectedAs(entry.CodeLeaderKeyProtected, cluster.RuleResidency, request)

	switchover := cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "pg", By: "anna", Reason: "x"}
	verdict, _ := witness.PreviewRequest(sc.View(), switchover)
	must.Equal(t, verdict.Decision.Actions[0].To, "pg2")
	switchover.To = "pg3"
	verdict, _ = witness.PreviewRequest(sc.View(), switchover)
	must.Equal(t, verdict.Decision.Refuse, true)
	must.Contain(t, verdict.Decision.Reason, "data residency")

	plans := sc.View().Recovery(time.Now())
	must.NoError(t, plans.CheckRejoined(sc.State().Cluster("pg"), "pg3"))
	sc.Run("member pg pg3 lease=3 state=stopped")
	plans = sc.View().Recovery(time.Now())
	must.Contain(t, plans.CheckRejoined(sc.State().Cluster("pg"), "pg3").Error(), "stopped")
}

func TestFailoverIsBlockedWithoutAnAllowedReplica(t *testing.T) {
	sc := startThreeMembers(t, cluster.FencingRequired)
	cmd := allowPrimaryOn(sc, "h1")
	sc.ExpectRejected(cmd, "confirm each service")
	cmd.ConfirmedLosses = []string{"pg"}
	sc.MustApply(cmd)
	must.Equal(t, sc.View().Health("pg").Cause, health.CauseNoCandidate)

	sc.Run("expire 1\ndecide")
	must.Equal(t, len(sc.State().PendingActions()), 0)
	h := sc.View().Health("pg")
	must.Equal(t, h.Status, health.Down)
	must.Contain(t, h.Reason, "pg2 is not eligible: it is in the jurisdiction h2, but data residency allows the "+
		"primary only in h1")
	must.Contain(t, health.FormatSteps(h.NextSteps), "Start or add a replica in h1")
}

func TestAnExcludedPrimaryKeepsRunning(t *testing.T) {
	sc := startThreeMembers(t, cluster.FencingRequired)
	sc.MustApply(allowPrimaryOn(sc, "h2", "h3"))
	must.Equal(t, isTagged(sc, "pg1"), false)
	must.Contain(t, sc.State().Cluster("pg").ResidencyViolations()[0].Text, "primary pg1 of pg runs in h1")

	// The primary reclaims its key after an expiry, and takes it again after a migration or a restore.
	sc.Run("expire 1\nlease 4\nmember pg pg1 role=master lease=4\nput /service/pg/leader pg1 lease=4")
	must.Equal(t, sc.State().CurrentPrimary(sc.State().Cluster("pg")), "pg1")
	sc.Run("giveup /service/pg/leader pg1\ncreate /service/pg/leader pg1 lease=4")
	must.Equal(t, sc.State().Cluster("pg").Primary, "pg1")

	sc.Run("giveup /service/pg/leader pg1\nmember pg pg1 lease=4\ncreate /service/pg/leader pg1 lease=4")
	must.Equal(t, sc.State().Cluster("pg").Primary, "", "after its demotion")
}
