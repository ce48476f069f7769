package access_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

func TestAuthorize(t *testing.T) {
	everything := access.Target{}
	crm, pay := access.Target{Cluster: "crm"}, access.Target{Cluster: "pay"}
	on := func(name, requester string) access.Target { return access.Target{Host: name, Requester: requester} }
	for _, tc := range []struct {
		// roles is a comma-separated list. A leading "program" makes the caller a service account.
		roles  string
		may    access.Permission
		target access.Target
		// rule is the rule that denies access, or "" if access is allowed.
		rule string
	}{
		{"viewer", access.PermissionRead, everything, ""},
		{"viewer", access.PermissionSwitchover, crm, "access.role"},
		{"viewer cluster=crm", access.PermissionRead, crm, ""},
		{"viewer cluster=crm", access.PermissionRead, pay, "access.scope"},
		{"viewer cluster=crm", access.PermissionRead, everything, "access.scope"},
		{"viewer cluster=crm", access.PermissionRead, access.Target{AllowPartial: true}, ""},
		{"viewer cluster=crm", access.PermissionRead, on("n1", ""), ""},
		{"viewer cluster=crm", access.PermissionRead, on("s1", ""), "access.scope"},
		{"viewer cluster=crm", access.PermissionRead, on("lone", ""), "access.scope"},
		{"viewer cluster=crm", access.PermissionRead, on("nowhere", ""), "access.scope"},
		{"viewer", access.PermissionRead, on("nowhere", ""), ""},
		{"viewer site=north", access.PermissionRead, crm, ""},
		{"viewer site=north", access.PermissionRead, on("s1", ""), "access.scope"},
		{"viewer site=south", access.PermissionRead, on("lone", ""), ""},
		{"viewer tier=gold", access.PermissionRead, pay, ""},
		{"viewer tier=gold", access.PermissionRead, on("n1", ""), "access.scope"},
		{"viewer cluster=crm site=south", access.PermissionRead, on("n1", ""), "access.scope"},
		{"operator", access.PermissionSwitchover, crm, ""},
		{"operator", access.PermissionSwitchover, pay, ""},
		{"operator", access.PermissionFence, on("n1", ""), "access.role"},
		{"operator", access.PermissionConfigure, everything, "access.role"},
		{"operator,viewer", access.PermissionApprove, crm, "access.role"},
		{"approver cluster=crm", access.PermissionApprove, on("n1", ""), ""},
		{"approver cluster=crm", access.PermissionApprove, on("s1", ""), "access.scope"},
		{"program,approver", access.PermissionApprove, on("n1", ""), "access.user-required"},
		{"program,admin", access.PermissionConfirmOff, on("n1", ""), "access.user-required"},
		{"fencer", access.PermissionFence, on("n1", ""), ""},
		// The tier allows only admins to fence.
		{"fencer", access.PermissionFence, on("s1", ""), "access.scope"},
		{"admin", access.PermissionFence, on("s1", ""), ""},
		{"fencer", access.PermissionConfirmOff, on("n1", ""), ""},
		{"fencer cluster=crm", access.PermissionFence, on("n1", "n2"), ""},
		{"fencer cluster=crm", access.PermissionFence, on("n1", "pg-n2"), ""},
		{"fencer cluster=crm", access.PermissionFence, on("n1", "s1"), "access.requester"},
		{"fencer cluster=crm", access.PermissionFence, on("n1", "nowhere"), "access.requester"},
		{"program,fencer cluster=crm", access.PermissionFence, on("n1", ""), "access.vote"},
		{"program,fencer cluster=crm", access.PermissionFence, on("n1", "n2"), ""},
		{"program,fencer cluster=crm as=n2", access.PermissionFence, on("n1", "n2"), ""},
		{"program,fencer cluster=crm as=n2", access.PermissionFence, on("n2", "n1"), "access.requester"},
		{"fencer cluster=crm as=n2", access.PermissionFence, on("n1", ""), "access.vote"},
		{"program,fencer", access.PermissionFence, on("lone", ""), ""},
		{"program,admin", access.PermissionFence, on("n1", ""), ""},
		{"cluster:crm", access.PermissionKeys, crm, ""},
		{"cluster:crm", access.PermissionKeys, pay, "access.scope"},
		{"cluster:crm", access.PermissionRead, crm, ""},
		{"cluster:crm", access.PermissionFence, on("n1", "n2"), "access.role"},
		{"admin cluster=crm", access.PermissionSwitchover, crm, ""},
		{"admin cluster=crm", access.PermissionConfigure, everything, "access.scope"},
		{"admin cluster=crm", access.PermissionAccess, everything, "access.scope"},
		{"admin cluster=crm", access.PermissionWitnesses, access.Target{Witness: "w4"}, "access.scope"},
		{"admin", access.PermissionAccess, everything, ""},
		{"", access.PermissionRead, crm, "access.role"},
	} {
		t.Run(tc.roles+" "+string(tc.may)+" "+tc.target.String()+" "+tc.target.Requester, func(t *testing.T) {
			l := memlog.NewTwoSites(t)
			kind, list := access.KindUser, strings.Split(tc.roles, ",")
			if list[0] == "program" {
				kind, list = access.KindServiceAccount, list[1:]
			} else if tc.roles == "" {
				list = nil
			}
			l.MustApply(l.SetPrincipalCommand("x", kind, list...))
			got := l.State().Authorize(access.Caller{Name: "x", Kind: kind}, tc.may, tc.target)
			isDeniedByOtherRule := !got.Allowed && got.Rule != tc.rule
			if got.Allowed != (tc.rule == "") || isDeniedByOtherRule || got.Reason == "" {
				t.Errorf("%+v, want rule %q", got, tc.rule)
			}
		})
	}
}

// TestAuthorizeKindsOfCaller checks unknown callers, restricted and revoked tokens, identity
// provider users, and witnesses.
func TestAuthorizeKindsOfCaller(t *testing.T) {
	l := memlog.NewTwoSites(t)
	l.MustApply(l.SetPrincipalCommand("anna", access.KindUser, "admin"))
	token := func(id string, roles ...access.Grant) access.AddToken {
		return access.AddToken{
			Principal: "anna",
			Token:     access.Token{ID: id, Hash: strings.Repeat("a", 64), CreatedBy: "root", Roles: roles},
		}
	}
	l.MustApply(token("narrow", access.Grant{Role: "viewer", Cluster: "crm"}))
	l.MustApply(membership.RecordChange{Op: membership.OpRemove, Name: "w5"})
	crm, pay := access.Target{Cluster: "crm"}, access.Target{Cluster: "pay"}
	for name, tc := range map[string]struct {
		who    access.Caller
		may    access.Permission
		target access.Target
		rule   string
	}{
		"no principal": {access.Caller{}, access.PermissionRead, crm, "access.unknown"},
		"not configured": {
			access.Caller{Name: "eve", Kind: access.KindUser},
			access.PermissionRead,
			crm,
			"access.unknown",
		},
		"narrow token": {
			access.Caller{Name: "anna", Kind: access.KindUser, TokenID: "narrow"},
			access.PermissionRead,
			crm,
			"",
		},
		"narrow token elsewhere": {
			access.Caller{Name: "anna", Kind: access.KindUser, TokenID: "narrow"},
			access.PermissionRead,
			pay,
			"access.token",
		},
		"narrow token, writes": {
			access.Caller{Name: "anna", Kind: access.KindUser, TokenID: "narrow"},
			access.PermissionSwitchover,
			crm,
			"access.token",
		},
		"revoked token": {
			access.Caller{Name: "anna", Kind: access.KindUser, TokenID: "gone"},
			access.PermissionRead,
			crm,
			"access.token",
		},
		"roles of a configured principal": {
			access.Caller{
				Name:    "anna",
				Kind:    access.KindUser,
				TokenID: "narrow",
				Roles:   []access.Grant{{Role: "admin"}},
			},
			access.PermissionSwitchover,
			crm,
			"access.token",
		},
		"by groups": {
			access.Caller{Name: "oidc:eve", Kind: access.KindUser, Roles: []access.Grant{{Role: "viewer"}}},
			access.PermissionRead,
			crm,
			"",
		},
		"witness reads": {
			access.Caller{Name: "witness:w4", Kind: access.KindWitness},
			access.PermissionRead,
			access.Target{},
			"",
		},
		"removed witness reads": {
			access.Caller{Name: "witness:w5", Kind: access.KindWitness},
			access.PermissionRead,
			access.Target{AllowPartial: true},
			"access.witness",
		},
		"removed witness leaves": {
			access.Caller{Name: "witness:w5", Kind: access.KindWitness},
			access.PermissionWitnesses,
			access.Target{Witness: "w5"},
			"",
		},
		"witness joins": {
			access.Caller{Name: "witness:w4", Kind: access.KindWitness},
			access.PermissionWitnesses,
			access.Target{Witness: "w4"},
			"",
		},
		"witness expels": {
			access.Caller{Name: "witness:w4", Kind: access.KindWitness},
			access.PermissionWitnesses,
			access.Target{Witness: "w1"},
			"access.witness",
		},
		"witness leads": {
			access.Caller{Name: "witness:w4", Kind: access.KindWitness},
			access.PermissionWitnesses,
			access.Target{},
			"access.witness",
		},
		"witness fences": {
			access.Caller{Name: "witness:w4", Kind: access.KindWitness},
			access.PermissionFence,
			access.Target{Host: "n1"},
			"access.witness",
		},
		"witness configures": {
			access.Caller{Name: "witness:w4", Kind: access.KindWitness},
			access.PermissionConfigure,
			access.Target{},
			"access.witness",
		},
	} {
		if got := l.State().Authorize(tc.who, tc.may, tc.target); got.Allowed != (tc.rule == "") ||
			!got.Allowed && got.Rule != tc.rule {
			t.Errorf("%s: %+v, want %q", name, got, tc.rule)
		}
	}
}

// TestRefusalNamesTheRoles checks that a denial names the roles that have the permission.
func TestRefusalNamesTheRoles(t *testing.T) {
	s := witness.New()
	p := s.Authorize(access.Caller{Name: "bob", Kind: access.KindUser, Roles: []access.Grant{{Role: "viewer"}}},
		access.PermissionSwitchover, access.Target{})
	want := "bob does not have the switchover permission. This requires a role such as admin or operator. " +
		"Current roles: viewer"
	if p.Allowed || p.Reason != want {
		t.Errorf("%+v, not %q", p, want)
	}
}

// assertWritablePrefixes checks that a caller may write exactly the keys below the given prefixes.
func assertWritablePrefixes(l *memlog.Log, caller access.Caller, want ...string) {
	l.T.Helper()
	if got, all := l.State().WritableKeyPrefixes(caller); all || !slices.Equal(slices.Compact(got), want) {
		l.T.Errorf("%+v may use %v, or all: %t; want %v", caller, got, all, want)
	}
}

// TestKeyAccessOfAScopedToken checks that a token that is restricted to one cluster gives access to
// no other keys, and to that cluster's keys only if its principal has access too.
func TestKeyAccessOfAScopedToken(t *testing.T) {
	for role, want := range map[string][]string{
		"admin":       {"/service/crm/"},
		"cluster:crm": {"/service/crm/"},
		"cluster:pay": nil,
	} {
		l := memlog.NewTwoSites(t)
		l.MustApply(l.SetPrincipalCommand("patroni", access.KindServiceAccount, role))
		l.MustApply(access.AddToken{
			Principal: "patroni",
			Token: access.Token{
				ID:        "t",
				Hash:      strings.Repeat("a", 64),
				CreatedBy: "root",
				Roles:     []access.Grant{{Role: "cluster:crm"}},
			},
		})
		assertWritablePrefixes(l, access.Caller{Name: "patroni", Kind: access.KindServiceAccount, TokenID: "t"},
			want...)
	}
}

// TestRoleOfAScope checks that the Patroni scope of a configured cluster does not count as a
// cluster name. A role for that name must not give access to the cluster's keys, which would let
// its holder take the primary's place.
func TestRoleOfAScope(t *testing.T) {
	l := memlog.NewTwoSites(t)
	cfg := l.Config()
	cfg.Clusters[0].Scope, cfg.Clusters[1].Namespace = "main", "/service/web"
	cfg.Clusters[0].Name, cfg.Clusters[1].Name = "orders", "shop"
	l.MustApply(witness.Configure{Config: cfg})
	for _, scope := range []string{"main", "web"} {
		l.MustApply(l.SetPrincipalCommand("patroni-"+scope, access.KindServiceAccount, "cluster:"+scope))
		assertWritablePrefixes(l, access.Caller{Name: "patroni-" + scope, Kind: access.KindServiceAccount})
	}
}

// TestClusterNameThatDiffersFromScopeNeedsConfirmation configures a running database under a name
// that differs from its Patroni scope. The existing role would lose access to the keys, so the
// change must need confirmation.
func TestClusterNameThatDiffersFromScopeNeedsConfirmation(t *testing.T) {
	l := memlog.NewTwoSites(t)
	l.MustApply(l.SetPrincipalCommand("patroni", access.KindServiceAccount, "cluster:demo"))
	l.MustApply(cluster.LeaseGrant{ID: 1, TTL: 30})
	l.MustApply(memlog.CreateTxn("/service/demo/leader", "pg1", 1))
	cfg := l.Config()
	cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
		Name:        "shop",
		Kind:        patroni.Name,
		Members:     []cluster.MemberSpec{{Name: "pg1", Host: "lone"}},
		PatroniSpec: cluster.PatroniSpec{Scope: "demo"},
	})
	l.ExpectRejectedAs(entry.CodeRefused, api.RuleConfigConfirm, witness.Configure{Config: cfg})
	l.MustApply(l.SetPrincipalCommand("patroni", access.KindServiceAccount, "cluster:demo", "cluster:shop"))
	l.MustApply(witness.Configure{Config: cfg})
	caller := access.Caller{Name: "patroni", Kind: access.KindServiceAccount}
	if got, _ := l.State().WritableKeyPrefixes(caller); !slices.Equal(got, []string{"/service/demo/"}) {
		t.Errorf("patroni may use %v", got)
	}
}

// TestRefusedKey checks the advice that ExplainKeyDenial gives for each kind of key.
func TestRefusedKey(t *testing.T) {
	l := memlog.NewTwoSites(t)
	for key, part := range map[string]string{
		"/service/crm/leader": "witnessctl access grant patroni cluster:crm",
		"/db/new/": "keys under /db/new/ belong to no configured Patroni cluster. " +
			"Use `witnessctl cluster adopt`",
		"odd": "only an admin can use",
	} {
		if got := l.State().ExplainKeyDenial("patroni", key); got.Allowed || !strings.Contains(got.Reason, part) {
			t.Errorf("%s: %+v, want %q", key, got, part)
		}
	}
}
