package cluster_test

import (
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// planPowerOff submits a power-off request, lets the leader accept it, and returns its ID. No
// device receives a command.
func planPowerOff(l *memlog.Log, r cluster.Request) uint64 {
	l.T.Helper()
	r.Kind = cluster.RequestFenceOff
	r.Reason = "test"
	r.By = "anna"
	if r.Requester != "" {
		r.By = "robot"
	}
	r.Principal = r.By
	l.AdvanceTo(l.Now().Add(1))
	l.MustApply(cluster.RequestCmd{Request: r, ArrivedAt: l.Now()})
	id := l.State().Index
	l.MustApply(cluster.DecisionCmd{Decision: *witness.Decide(l.View())})
	must.Equal(l.T, l.State().Request(id).Status, cluster.StatusRunning, l.State().Request(id).Message)
	return id
}

// crmWithStandby returns a log with the primary pg-n1, the standby pg-n2, and the principals anna
// and robot.
func crmWithStandby(t *testing.T) *memlog.Log {
	l := crmLedFrom(t, "")
	l.MustApply(l.SetPrincipalCommand("anna", access.KindUser, "admin"),
		l.SetPrincipalCommand("robot", access.KindServiceAccount, "fencer"))
	l.MustApply(memlog.PutTxn(crmMembers+"pg-n2", `{"role":"replica","state":"running"}`, 2))
	return l
}

func TestRequesterMustStillHoldTheVoteAtTheStart(t *testing.T) {
	l := crmWithStandby(t)
	id := planPowerOff(l, cluster.Request{Host: "n2", Requester: "n1"})
	l.MustApply(deleteLeader("pg-n1"), memlog.CreateTxn(crmLeader, "pg-n2", 2))

	l.ExpectRejectedAs(entry.CodeConflict, "", cluster.StartAction{Action: l.State().Request(id).Action})
	must.Equal(t, l.State().Request(id).Rule, "fence.vote")
}

func TestJoinedRequestDoesNotInheritAnOverride(t *testing.T) {
	overrides := []string{"fence.primary"}
	for name, tc := range map[string]struct {
		override []string
		status   string
	}{
		"without the override":   {nil, cluster.StatusRefused},
		"with the same override": {overrides, cluster.StatusRunning},
	} {
		t.Run(name, func(t *testing.T) {
			l := crmWithStandby(t)
			first := planPowerOff(l, cluster.Request{Host: "n1", Override: overrides})
			second := planPowerOff(l, cluster.Request{Host: "n1", Override: tc.override})
			l.MustApply(cluster.CancelRequest{Request: first, By: "anna", Reason: "test"})
			if plan := witness.Decide(l.View()); plan != nil {
				l.MustApply(cluster.DecisionCmd{Decision: *plan})
			}

			must.Equal(t, l.State().Request(second).Status, tc.status)
			must.Equal(t, l.State().PendingPowerOff("n1") != nil, tc.status == cluster.StatusRunning)
		})
	}
}

func TestOnlyAFewRequestsOfAPrincipalWaitForApproval(t *testing.T) {
	l := crmWithStandby(t)
	cfg := l.Config()
	for i := range cfg.Clusters {
		cfg.Clusters[i].Approval = cluster.ApprovalTwoPerson
	}
	l.MustApply(l.SetPrincipalCommand("bob", access.KindUser, "admin"), witness.Configure{Config: cfg})
	powerOffBy := func(name string) cluster.RequestCmd {
		r := cluster.Request{Kind: cluster.RequestFenceOff, Host: "n2", By: name, Principal: name, Reason: "test"}
		return cluster.RequestCmd{Request: r}
	}
	for range 20 {
		l.MustApply(powerOffBy("anna"))
	}
	l.ExpectRejectedAs(entry.CodeRefused, "quota.approvals", powerOffBy("anna"))
	l.MustApply(powerOffBy("bob"))
}
