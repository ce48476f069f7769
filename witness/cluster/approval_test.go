package cluster_test

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// A user must not approve their own request, whichever identity they use.
func TestSelfApprovalIsRejected(t *testing.T) {
	for name, tc := range map[string]struct {
		asks, agrees       string
		asksFor, agreesFor string
		ok                 bool
	}{
		"oneself":                {asks: "anna", agrees: "anna"},
		"by a program of theirs": {asks: "bot", agrees: "anna"},
		"a service account requests for the approver": {asks: "chat", asksFor: "anna@laptop", agrees: "anna"},
		"by the identity provider":                    {asks: "anna", agrees: "oidc:Anna@example.org"},
		"by breaking the glass":                       {asks: "anna", agrees: "break-glass", agreesFor: "anna"},
		"break-glass, other name":                     {asks: "anna", agrees: "break-glass", agreesFor: "bob"},
		"break-glass requests":                        {asks: "break-glass", asksFor: "bob", agrees: "anna"},
		"similar addresses": {
			asks:   "oidc:ann@a.example",
			agrees: "oidc:ann@b.example",
			ok:     true,
		},
		"another user":           {asks: "anna", agrees: "bob", ok: true},
		"bob for anna's program": {asks: "bot", agrees: "bob", ok: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := memlog.NewTwoSites(t)
			l.MustApply(l.SetPrincipalCommand("anna", access.KindUser, "admin"))
			l.MustApply(l.SetPrincipalCommand("bob", access.KindUser, "approver"))
			bot := l.SetPrincipalCommand("bot", access.KindServiceAccount, "admin")
			bot.Principal.Owner = "anna"
			l.MustApply(bot)
			l.MustApply(l.SetPrincipalCommand("chat", access.KindServiceAccount, "admin"))
			hash := strings.Repeat("c", 64)
			l.MustApply(access.SetBreakGlassCodes{Codes: []access.BreakGlassCode{{ID: "g1", Hash: hash}}, By: "anna"})
			l.MustApply(access.UseBreakGlassCode{
				ID:     "g1",
				By:     "x",
				Reason: "y",
				Token:  access.Token{ID: "s1", Hash: hash, ExpiresAt: 1, CreatedBy: "x"},
			})
			l.MustApply(cluster.RequestCmd{Request: cluster.Request{
				Kind:       cluster.RequestFenceOff,
				Host:       "s1",
				By:         "x",
				Reason:     "y",
				Principal:  tc.asks,
				OnBehalfOf: tc.asksFor,
				// Users of the identity provider get their roles from the credential.
				Credential: entry.Credential{Roles: []string{"admin"}},
			}})
			id := l.State().Index
			plan := witness.Decide(l.View())
			if plan == nil || !plan.AwaitApproval {
				t.Fatalf("the tier requires a second approver, but the plan is %+v", plan)
			}
			l.MustApply(cluster.DecisionCmd{Decision: *plan})
			err := l.Do(cluster.Approve{
				Request:    id,
				By:         "somebody",
				Principal:  tc.agrees,
				OnBehalfOf: tc.agreesFor,
				Reason:     "looks right",
			}).Err
			if (err == nil) != tc.ok || err != nil && err.Rule != "approval.two-person" {
				t.Errorf("agreed: %v, want %v", err, tc.ok)
			}
		})
	}
}

// Naming the primary as the requester exempts only a service account from approval, because any
// user could name it.
func TestNamingARequesterDoesNotBypassApproval(t *testing.T) {
	l := memlog.NewTwoSites(t)
	cfg := l.Config()
	cfg.Clusters[0].Approval = cluster.ApprovalTwoPerson
	l.MustApply(witness.Configure{Config: cfg})
	l.MustApply(l.SetPrincipalCommand("anna", access.KindUser, "fencer"))
	l.MustApply(l.SetPrincipalCommand("pacemaker", access.KindServiceAccount, "fencer cluster=crm"))
	l.MustApply(cluster.LeaseGrant{ID: 1, TTL: 30})
	l.MustApply(memlog.PutTxn("/service/crm/members/pg-n1", `{"role":"master"}`, 1),
		memlog.CreateTxn("/service/crm/leader", "pg-n1", 1))
	for name, waits := range map[string]bool{"anna": true, "pacemaker": false} {
		ver, err := witness.PreviewRequest(l.View(), cluster.Request{
			Kind:      cluster.RequestFenceOff,
			Host:      "n2",
			By:        name,
			Reason:    "y",
			Principal: name,
			Requester: "n1",
		})
		isAccepted := err == nil && ver.Decision != nil && !ver.Decision.Refuse
		if !isAccepted || ver.Decision.AwaitApproval != waits {
			t.Errorf("%s: %v, %+v", name, err, ver.Decision)
		}
	}
}

// A mistyped approval policy must be refused, because it would otherwise mean no approval.
func TestApprovalOfCorosyncClusters(t *testing.T) {
	cfg := witness.Config{
		Hosts: []host.Host{{Name: "n1", Addresses: []string{"10.0.0.1"}}},
		Clusters: []cluster.ClusterSpec{
			{
				Name:     "ha",
				Kind:     corosync.Name,
				Approval: "two-persons",
				Members:  []cluster.MemberSpec{{Name: "n1", Host: "n1", NodeID: 1}},
			},
		},
	}
	memlog.ExpectOneValidationError(t, cfg, "clusters[0].approval: ")
	now := memlog.NewEmpty(t)
	now.MustApply(entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	now.ExpectRejected(witness.Configure{Config: cfg})
}

// A request cannot be approved after its author has lost access, because it would then rely on one
// user alone.
func TestApprovalIsRejectedAfterTheAuthorLosesAccess(t *testing.T) {
	for name, out := range map[string]func(l *memlog.Log){
		"dropped":       func(l *memlog.Log) { l.MustApply(access.RemovePrincipal{Name: "eve", By: "root"}) },
		"without roles": func(l *memlog.Log) { l.MustApply(l.SetPrincipalCommand("eve", access.KindUser)) },
		"disabled": func(l *memlog.Log) {
			eve := l.SetPrincipalCommand("eve", access.KindUser, "admin")
			eve.Principal.Disabled = true
			l.MustApply(eve)
		},
	} {
		l := memlog.NewTwoSites(t)
		l.MustApply(l.SetPrincipalCommand("eve", access.KindUser, "admin"))
		l.MustApply(cluster.RequestCmd{
			Request: cluster.Request{
				Kind:      cluster.RequestConfirmOff,
				Host:      "s1",
				By:        "eve",
				Reason:    "y",
				Principal: "eve",
			},
		})
		id := l.State().Index
		if r := l.State().Request(id); r.Status != cluster.StatusAwaitingApproval {
			t.Fatalf("%+v", r)
		}
		out(l)
		err := l.Do(cluster.Approve{Request: id, By: "root", Principal: "root", Reason: "looks right"}).Err
		if err == nil || l.State().Request(id).IsOpen() || l.State().Host("s1").Fenced {
			t.Errorf("%s: %v, %+v", name, err, l.State().Request(id))
		}
	}
}

// A negative approval timeout of a tier is rejected.
func TestApprovalTimeOfATier(t *testing.T) {
	memlog.ExpectOneValidationError(t, witness.Config{Tiers: []witness.Tier{{Name: "gold", ApprovalTimeout: -1}}},
		"tiers[0].approval_timeout: ")
}
