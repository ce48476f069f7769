package recovery_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

// planWithApproval returns the YAML of a plan that has an approval step with the given settings,
// followed by a switchover.
func planWithApproval(settings string) string {
	return "plans: [{name: p, clusters: [db], steps: [{id: gate, kind: approve, " + settings +
		"}, {id: move, kind: switchover, cluster: db}]}]"
}

func TestApprovalRequiresOtherUsers(t *testing.T) {
	r := newFixture(t, planWithApproval("approvers: [approver], required_approvals: 2"))
	id := r.startExecution(recovery.StartRequest{Plan: "p"})
	r.run(id, time.Minute)
	r.ExpectRejected(r.approvalCommand(id, "gate", "anna", "admin"), "a different user must approve")
	r.ExpectRejected(recovery.EndStep{Execution: id, Step: "gate", Outcome: recovery.Outcome{OK: true}},
		"without a user's approval")
	r.ExpectRejected(recovery.StartStep{Execution: id, Step: "move", Epoch: 1, Target: "s"},
		"The execution or the cluster changed")
	r.MustApply(r.approvalCommand(id, "gate", "bob", "approver"))
	r.ExpectRejected(r.approvalCommand(id, "gate", "bob", "approver"), "has already approved")
	must.Equal(t, r.run(id, time.Minute).Step("move").State, recovery.Pending)
	r.MustApply(r.approvalCommand(id, "gate", "cara", "approver"))
	r.expectEnd(id, recovery.Completed, "ns")
	must.Contain(t,
		r.expectEnd(r.startExecution(recovery.StartRequest{FailbackOf: id}), recovery.Stopped, "ns").Reason.String(),
		"0 of 2 required approvals")
	plans := parseConfig(t, planWithApproval("approvers: [bob, bbo, admin, 'oidc:eve']")).Plans
	must.Equal(t, len(r.State().UnknownApprovers(plans)), 1)
}

func TestApprovalEscalation(t *testing.T) {
	r := newFixture(t, planWithApproval("approvers: [bob, cara], escalate_after: 5m"))
	id := r.startExecution(recovery.StartRequest{Plan: "p"})
	r.RestartAfterEachEntry = false
	r.run(id, 4*time.Minute)
	r.ExpectRejectedAs(entry.CodeRefused, "approval.approver", r.approvalCommand(id, "gate", "cara", "approver"))
	r.run(id, 2*time.Minute)
	r.ExpectRejectedAs(entry.CodeRefused, "approval.approver", r.approvalCommand(id, "gate", "root", "admin"))
	r.MustApply(r.approvalCommand(id, "gate", "cara", "approver"))
	r.expectEnd(id, recovery.Completed, "ns")
}

func TestApprovalIsNeverAutomatic(t *testing.T) {
	r := newFixture(t, planWithApproval("timeout: 1m"))
	must.Contain(t,
		r.expectEnd(r.startExecution(recovery.StartRequest{Plan: "p"}), recovery.Stopped, "nn").Reason.String(),
		"timed out after 1m")
	id := r.startExecution(recovery.StartRequest{Plan: "p"})
	r.playRound()
	deny := r.approvalCommand(id, "gate", "bob")
	deny.Approval.Deny = true
	r.MustApply(deny)
	must.Contain(t, r.expectEnd(id, recovery.Stopped, "nn").Reason.String(), "denied by bob")
	newFixture(t, planWithApproval("approvers: [anna]")).expectRefusal(recovery.StartRequest{Plan: "p"},
		"approval.no-approver", "other than the requester")
}

// A freeze refuses plans and direct switchovers. Only a plan can override it, subject to the
// cluster's approval policy.
func TestFreeze(t *testing.T) {
	const freeze = `freezes: [{name: holidays, during: ["2000-01-01..2027-01-05"], clusters: [db], ` +
		`reason: nobody is there}]`
	r := newFixture(t, freeze)
	r.expectRefusal(recovery.StartRequest{Plan: "db"}, "freeze.holidays", "until 2027-01-06 00:00 UTC. ",
		"Reason for the freeze: nobody is there")
	r.FreezeClocks(time.Date(2026, 12, 24, 0, 0, 0, 0, time.UTC))
	r.MustApply(entry.Noop{})
	direct := cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db", By: "anna", Reason: "x"}
	verdict, _ := witness.PreviewRequest(witness.View{State: r.State()}, direct)
	must.Equal(t, verdict.DecisiveRule, "freeze.holidays")
	direct.Override = []string{"freeze.holidays"}
	r.ExpectRejected(cluster.RequestCmd{Request: direct}, "cannot override")
	id := r.startExecution(recovery.StartRequest{Plan: "db", Override: []string{"freeze.holidays"}})
	r.ExpectEvent("rule-overridden", "was overridden by anna. The rule had reported: ")
	r.ExpectEvent("rule-overridden", `Reason for the override: "practice"`)
	r.expectEnd(id, recovery.Completed, "ns")

	cfg := r.Config()
	cfg.Clusters[1].Approval = cluster.ApprovalOverrides
	r.MustApply(witness.Configure{Config: cfg})
	id = r.startExecution(recovery.StartRequest{Plan: "db", Override: []string{"freeze.holidays"}})
	must.Equal(t, r.run(id, time.Minute).Step("check-db").State, recovery.Pending,
		"an override waits for the second person")
}

func TestFreezeAddedDuringApprovalStopsPlan(t *testing.T) {
	r := newFixture(t, planWithApproval("required_approvals: 1"))
	id := r.startExecution(recovery.StartRequest{Plan: "p"})
	r.playRound()
	r.MustApply(witness.Configure{Config: parseConfig(t, `freezes: [{name: f, during: ["2026-12-24"]}]`)},
		r.approvalCommand(id, "gate", "bob"))
	must.Contain(t, r.expectEnd(id, recovery.Stopped, "nn").Reason.String(), `freeze "f"`)
}

// Rules are checked before the start, and again before a drain begins.
func TestRules(t *testing.T) {
	r := newFixture(t, sitePlan+`rules:
  - {name: one-stays, clusters: [app, db], invariant: at-site, site: north, at_least: 1}
  - {name: db-first, clusters: [app], precondition: at-site, condition_clusters: [db]}
  - {name: close, clusters: [db], precondition: low-lag, max_lag_time: 1s}
  - {name: spare, clusters: [db], invariant: has-replica}`)
	r.expectRefusal(recovery.StartRequest{Plan: "db"}, "rule.close", "a working postgres entry in `endpoints`")
	r.standbys = []recovery.StandbyLag{{Member: "s", Measured: true, Lag: 2500 * time.Millisecond, LagBytes: 4096}}
	r.expectRefusal(recovery.StartRequest{Plan: "db"}, "rule.close", "at most 1s", "4096 bytes and 2.5s behind")
	r.standbys[0].Lag = 0
	r.expectRefusal(recovery.StartRequest{Plan: "app"}, "rule.db-first", "at south before step \"switchover-app\"",
		"db has its primary at north")
	r.expectRefusal(siteToSouth, "rule.one-stays", "requires at least 1 of 2 clusters to have the primary "+
		"at north after step "+
		"\"switchover-app\". 0 of 2 clusters would comply. Predicted state: ")
	r.expectRefusal(recovery.StartRequest{Plan: "db", Mode: recovery.ModeFailover}, "rule.spare",
		"db has no available replica")

	id := r.startExecution(recovery.StartRequest{Plan: "db"})
	r.run(id, time.Second)
	r.standbys[0].Lag = time.Minute // The lag grows while the plan waits for the old TTL to expire.
	must.Contain(t, r.expectEnd(id, recovery.Stopped, "nn").Reason.String(),
		`step drain-pool failed. Cause: rule "close"`)
}

func TestValidateReturnsAllErrors(t *testing.T) {
	memlog.ExpectValidationErrors(t, parseConfig(t, `plans:
  - {name: db, clusters: [nope]}
  - name: p
    clusters: [app, db]
    target_duration: 1m
    steps:
      - {id: a, kind: switchover, cluster: app, to: west, needs: [z]}
      - {id: hold, kind: drain, cluster: db, endpoint: pool, action: begin}
      - {id: ask, kind: approve, approvers: [bob, viewer], required_approvals: 3, on_failure: continue}
      - {id: rest, kind: wait, duration: 2m, host: db-n}
      - {id: b, kind: switchover, cluster: db}
      - {id: c, kind: failover, cluster: db, needs: [start]}
      - {id: free, kind: drain, cluster: db, endpoint: pool, action: end, needs: [b], when: [planned]}
      - {id: off, kind: fence, host: db-s, action: "off"}
      - {id: z, kind: hook, endpoint: pager}
      - {id: z, kind: dance}
rules: [{name: r, clusters: [db], invariant: at-site}, {name: s, clusters: [db], precondition: low-lag}]
freezes: [{name: f, during: [soon]}]`),
		`"db" is already used by a cluster`, `cluster "nope" is not configured`, `"west" is not valid`,
		`no earlier step has the ID "z"`, "role viewer cannot approve",
		"approvals. The number must be between", "would then proceed without approval", "host cannot be used in a step",
		`endpoint "pager" is not configured`, `step "z" is defined twice`, `"dance" is not one of`,
		"exceeds its target_duration of 1m0s", `step "ask" could run while clients are blocked by the drain`,
		"the RTO of cluster db is 30s",
		`drain "hold" is never ended`, "runs in mode `failover`",
		`cluster "app" depends on "db"`, "at the same time", `most hosts of cluster "db" powered off`,
		"requires `site`", "`low-lag` requires", "freezes[0].during[0]")
	cfg := parseConfig(t, "")
	cfg.Clusters[1].DependsOn = []string{"app"}
	memlog.ExpectValidationErrors(t, cfg, "depends on itself")
}

// Operators write a plan by editing the generated one, so that plan must be a valid configuration.
func TestGeneratedPlanCanBeDeclared(t *testing.T) {
	cfg := parseConfig(t, sitePlan)
	cfg.Plans[0] = *recovery.ResolvePlan(&cfg, "site")
	must.Equal(t, len(cfg.Validate(nil)), 0, cfg.Validate(nil))
}

// The hash of an execution must equal that of its dry run even if the best standby has changed.
// Under write load, standbys overtake each other constantly.
func TestHashIgnoresBestStandby(t *testing.T) {
	r, cfg := newFixture(t, ""), parseConfig(t, "")
	third := cfg.Hosts[1]
	third.Name, third.Addresses = "db-t", []string{"10.0.0.5"}
	cfg.Hosts, cfg.Clusters[1].Members = append(cfg.Hosts, third), append(cfg.Clusters[1].Members,
		cluster.MemberSpec{Name: "t", Host: "db-t"})
	r.MustApply(witness.Configure{Config: cfg},
		memlog.PutTxn("/service/db/members/t", `{"role":"replica","state":"running"}`, 0))
	build := func(to, late string) *recovery.Execution {
		r.standbys = []recovery.StandbyLag{{Member: late, Measured: true, LagBytes: 64}}
		e, _ := r.view().BuildExecution(recovery.StartRequest{Plan: "db", To: to, Who: anna})
		return e
	}
	shown, started := build("south", "s"), build("south", "t")
	must.Equal(t, shown.Targets[0].To+started.Targets[0].To, "ts")
	must.Equal(t, started.Hash, shown.Hash)
	must.Equal(t, build("s", "t").Hash == shown.Hash, false, "different options must change the hash")
}
