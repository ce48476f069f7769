package recovery_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/recovery"
)

const oneStays = `rules: [{name: one-stays, clusters: [app, db], invariant: at-site, site: north, at_least: 1}]
plans:
  - {name: move-app, clusters: [app], steps: [{id: move, kind: switchover, cluster: app}]}
  - {name: move-db, clusters: [db], steps: [{id: move, kind: switchover, cluster: db}]}
`

// stepDown makes the primary of db release its leader key, and promotes successor.
func (r *fixture) stepDown(successor, standby string) {
	key := []byte("/service/db/leader")
	r.MustApply(cluster.Txn{Req: kv.TxnRequest{
		Compare: []kv.Compare{{Key: key, Target: kv.CompareValue, Value: []byte(r.State().Cluster("db").Primary)}},
		Success: []kv.Op{{Delete: &kv.DeleteRequest{Key: key}}},
	}})
	r.promoteMember("db", successor, standby)
}

func TestTwoPlansCannotBreakOneRule(t *testing.T) {
	r := newFixture(t, oneStays)
	first := r.startExecution(recovery.StartRequest{Plan: "move-app"})
	second := r.startExecution(recovery.StartRequest{Plan: "move-db"})
	r.expectEnd(first, recovery.Completed, "sn")
	must.Contain(t, r.expectEnd(second, recovery.Stopped, "sn").Reason.String(), `rule "one-stays"`)
}

func TestAPlanDoesNotCountOnAnotherPlansMove(t *testing.T) {
	r := newFixture(t, oneStays)
	r.expectEnd(r.startExecution(recovery.StartRequest{Plan: "move-app"}), recovery.Completed, "sn")
	r.patroniStalled = true // The switchover of app back to north begins, but may still fail.
	r.run(r.startExecution(recovery.StartRequest{Plan: "move-app"}), time.Second)
	r.expectRefusal(recovery.StartRequest{Plan: "move-db"}, "rule.one-stays", "app has its primary at south")
}

func TestADirectPowerOffObeysRules(t *testing.T) {
	r := newFixture(t, oneStays)
	r.patroniStalled = true
	r.run(r.startExecution(recovery.StartRequest{Plan: "move-app"}), time.Second)
	request := cluster.Request{
		Kind:     cluster.RequestFenceOff,
		Host:     "db-n",
		By:       "anna",
		Reason:   "r",
		Override: []string{"fence.primary"},
	}
	r.MustApply(cluster.RequestCmd{Request: request, ArrivedAt: r.State().Elapsed()})
	id := r.State().Index
	r.playRound()
	must.Equal(t, r.State().Request(id).Rule, "rule.one-stays")
	must.Contain(t, r.State().Request(id).Message.String(), "app is moving its primary to south",
		"--override rule.one-stays")
}

const waitsThenFailsOver = `plans:
  - name: p
    clusters: [db]
    steps:
      - {id: wait, kind: wait, duration: 1m}
      - {id: move, kind: failover, cluster: db, on_failure: rollback}
`

func TestPlanStopsWhenItsPrimaryChanges(t *testing.T) {
	for name, tc := range map[string]struct {
		before, during func(*fixture)
		state, holders string
	}{
		"the primary restarts": {
			during: func(r *fixture) { r.stepDown("n", "s") },
			state:  recovery.Stopped, holders: "nn",
		},
		"the failed primary recovers": {
			before: func(r *fixture) {
				r.MustApply(cluster.LeaseExpire{IDs: []int64{leaseID("db", "n")}, Term: r.Term()})
			},
			during: func(r *fixture) {
				r.MustApply(cluster.LeaseGrant{ID: 77, TTL: 30}, memlog.PutTxn("/service/db/leader", "n", 77))
			},
			state: recovery.Stopped, holders: "nn",
		},
		"the wanted member takes over": {
			during: func(r *fixture) { r.stepDown("s", "n") },
			state:  recovery.Completed, holders: "ns",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFixture(t, waitsThenFailsOver)
			if tc.before != nil {
				tc.before(r)
			}
			id := r.startExecution(recovery.StartRequest{Plan: "p", Mode: recovery.ModeFailover})
			r.MustApply(r.view().DueCommands()...)
			tc.during(r)
			r.expectEnd(id, tc.state, tc.holders)
			must.Equal(t, r.State().Host("db-n").Fenced || r.State().Host("db-s").Fenced, false,
				"as whether a host is off")
		})
	}
}

// A leader may decide to begin a step just before the permission is revoked.
func TestStepIsCheckedAgainInTheLog(t *testing.T) {
	r := newFixture(t, oneStays)
	id := r.startExecution(recovery.StartRequest{Plan: "move-db"})
	begin := r.view().DueCommands()
	r.MustApply(r.SetPrincipalCommand("anna", access.KindUser, "viewer"))
	r.Do(begin[0])
	must.Contain(t, r.expectEnd(id, recovery.Stopped, "nn").Reason.String(), "is no longer authorized",
		"anna no longer has the switchover permission")
}

func TestRollbackUsesTheRightsOfItsOperator(t *testing.T) {
	const plan = "plans: [{name: p, clusters: [db], steps: [{id: move, kind: switchover, cluster: db}, {id: wait, " +
		"kind: wait, duration: 1h}]}]"
	for revoked, want := range map[string][2]string{
		"anna": {recovery.RolledBack, "nn"},
		"dora": {recovery.Stopped, "ns"},
	} {
		r := newFixture(t, plan)
		r.MustApply(r.SetPrincipalCommand("dora", access.KindUser, "operator"))
		id := r.startExecution(recovery.StartRequest{Plan: "p"})
		r.run(id, time.Minute)
		r.MustApply(recovery.Abort{
			Execution: id,
			Rollback:  true,
			By:        "dora",
			Reason:    "r",
			Operator:  &recovery.Operator{Principal: "dora"},
		})
		r.MustApply(r.SetPrincipalCommand(revoked, access.KindUser, "viewer"))
		r.expectEnd(id, want[0], want[1])
	}
}

func TestRollbackObeysFreezesAndRules(t *testing.T) {
	const plans = `rules: [{name: one-stays, clusters: [app, db], invariant: at-site, site: south, at_least: 1}]
plans:
  - {name: move-app, clusters: [app], steps: [{id: move, kind: switchover, cluster: app}]}
  - {name: p, clusters: [db], steps: [{id: move, kind: switchover, cluster: db}, {id: wait, kind: wait, duration: 1h}]}
`
	const freeze = `freezes: [{name: year-end, during: ["2020-01-01..2099-12-31"], clusters: [db], reason: test}]`
	for want, prepare := range map[string]func(*fixture){
		`rule "one-stays"`: func(*fixture) {},
		"year-end": func(r *fixture) {
			r.MustApply(witness.Configure{Config: parseConfig(t, plans[strings.Index(plans, "plans:"):]+freeze)})
		},
	} {
		r := newFixture(t, plans)
		id := r.startExecution(recovery.StartRequest{Plan: "p"})
		r.run(id, time.Minute)
		prepare(r)
		r.MustApply(recovery.Abort{
			Execution: id,
			Rollback:  true,
			By:        "anna",
			Reason:    "r",
			Operator:  &recovery.Operator{Principal: "anna"},
		})
		must.Contain(t, r.expectEnd(id, recovery.Stopped, "ns").Remediation.String(), want)
	}
}

func TestOverridingARuleNeedsAllOfItsClusters(t *testing.T) {
	r := newFixture(t, oneStays)
	r.MustApply(r.SetPrincipalCommand("anna", access.KindUser, "operator cluster=db"))
	e, err := r.view().BuildExecution(recovery.StartRequest{
		Plan:     "move-db",
		Override: []string{"rule.one-stays"},
		Who:      anna,
	})
	if err != nil {
		t.Fatal(err)
	}
	r.ExpectRejected(recovery.StartCommand{Execution: *e}, "app")

	r.MustApply(r.SetPrincipalCommand("anna", access.KindUser, "fencer cluster=db"))
	request := cluster.Request{Kind: cluster.RequestFenceOff, Host: "db-s", By: "anna", Principal: "anna", Reason: "r"}
	r.MustApply(cluster.RequestCmd{Request: request})
	request.Override = []string{"rule.one-stays"}
	r.ExpectRejected(cluster.RequestCmd{Request: request}, "app")
}

func TestDryRunIsOutdatedWhenAFailedPrimaryRecovers(t *testing.T) {
	r := newFixture(t, waitsThenFailsOver)
	request := recovery.StartRequest{Plan: "p", Mode: recovery.ModeFailover, Who: anna}
	r.MustApply(cluster.LeaseExpire{IDs: []int64{leaseID("db", "n")}, Term: r.Term()})
	seen, _ := r.view().BuildExecution(request)
	r.MustApply(cluster.LeaseGrant{ID: 77, TTL: 30}, memlog.PutTxn("/service/db/leader", "n", 77))
	current, _ := r.view().BuildExecution(request)
	if current.Hash == seen.Hash {
		t.Error("the dry run is still valid, so the plan would power off a healthy primary")
	}
}
