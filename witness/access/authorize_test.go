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
	"github.com/quorate/quorate/witness/member"
)

func TestAuthorize(t *testing.T) {
	everything := access.Target{}
	crm, pay := access.Target{Cluster: "crm"}, access.Target{Cluster: "pay"}
	on := func(name, requester string) access.Target { return access.Target{Host: name, Requester: requester} }
	for _, tc := range []struct {
		roles  string // separated by commas; a program if it begins with "program"
		may    access.Permission
		target access.Target
		rule   string // "" = allowed
	}{
		{"viewer", access.MayRead, everything, ""},
		{"viewer", access.MaySwitch, crm, "access.role"},
		{"viewer cluster=crm", access.MayRead, crm, ""},
		{"viewer cluster=crm", access.MayRead, pay, "access.scope"},
		{"viewer cluster=crm", access.MayRead, everything, "access.scope"},
		{"viewer cluster=crm", access.MayRead, access.Target{Part: true}, ""},
		{"viewer cluster=crm", access.MayRead, on("n1", ""), ""},
		{"viewer cluster=crm", access.MayRead, on("s1", ""), "access.scope"},
		{"viewer cluster=crm", access.MayRead, on("lone", ""), "access.scope"},
		{"viewer cluster=crm", access.MayRead, on("nowhere", ""), "access.scope"},
		{"viewer", access.MayRead, on("nowhere", ""), ""},
		{"viewer site=north", access.MayRead, crm, ""},
		{"viewer site=north", access.MayRead, on("s1", ""), "access.scope"},
		{"viewer site=south", access.MayRead, on("lone", ""), ""},
		{"viewer tier=gold", access.MayRead, pay, ""},
		{"viewer tier=gold", access.MayRead, on("n1", ""), "access.scope"},
		{"viewer cluster=crm site=south", access.MayRead, on("n1", ""), "access.scope"},
		{"operator", access.MaySwitch, crm, ""},
		{"operator", access.MaySwitch, pay, ""},
		{"operator", access.MayFence, on("n1", ""), "access.role"},
		{"operator", access.MayConfigure, everything, "access.role"},
		{"operator,viewer", access.MayApprove, crm, "access.role"},
		{"approver cluster=crm", access.MayApprove, on("n1", ""), ""},
		{"approver cluster=crm", access.MayApprove, on("s1", ""), "access.scope"},
		{"program,approver", access.MayApprove, on("n1", ""), "access.user-required"},
		{"program,admin", access.MayConfirm, on("n1", ""), "access.user-required"},
		{"fencer", access.MayFence, on("n1", ""), ""},
		{"fencer", access.MayFence, on("s1", ""), "access.scope"}, // the tier is for admins
		{"admin", access.MayFence, on("s1", ""), ""},
		{"fencer", access.MayConfirm, on("n1", ""), ""},
		{"fencer cluster=crm", access.MayFence, on("n1", "n2"), ""},
		{"fencer cluster=crm", access.MayFence, on("n1", "pg-n2"), ""},
		{"fencer cluster=crm", access.MayFence, on("n1", "s1"), "access.requester"},
		{"fencer cluster=crm", access.MayFence, on("n1", "nowhere"), "access.requester"},
		{"program,fencer cluster=crm", access.MayFence, on("n1", ""), "access.vote"},
		{"program,fencer cluster=crm", access.MayFence, on("n1", "n2"), ""},
		{"program,fencer cluster=crm as=n2", access.MayFence, on("n1", "n2"), ""},
		{"program,fencer cluster=crm as=n2", access.MayFence, on("n2", "n1"), "access.requester"},
		{"fencer cluster=crm as=n2", access.MayFence, on("n1", ""), "access.vote"},
		{"program,fencer", access.MayFence, on("lone", ""), ""},
		{"program,admin", access.MayFence, on("n1", ""), ""},
		{"cluster:crm", access.MayUseKeys, crm, ""},
		{"cluster:crm", access.MayUseKeys, pay, "access.scope"},
		{"cluster:crm", access.MayRead, crm, ""},
		{"cluster:crm", access.MayFence, on("n1", "n2"), "access.role"},
		{"admin cluster=crm", access.MaySwitch, crm, ""},
		{"admin cluster=crm", access.MayConfigure, everything, "access.scope"},
		{"admin cluster=crm", access.MayGiveAccess, everything, "access.scope"},
		{"admin cluster=crm", access.MayWitnesses, access.Target{Witness: "w4"}, "access.scope"},
		{"admin", access.MayGiveAccess, everything, ""},
		{"", access.MayRead, crm, "access.role"},
	} {
		t.Run(tc.roles+" "+string(tc.may)+" "+tc.target.String()+" "+tc.target.Requester, func(t *testing.T) {
			l := memlog.TwoSites(t)
			kind, list := access.Person, strings.Split(tc.roles, ",")
			if list[0] == "program" {
				kind, list = access.Program, list[1:]
			} else if tc.roles == "" {
				list = nil
			}
			l.Must(l.Principal("x", kind, list...))
			got := l.State().Authorize(access.Who{Name: "x", Kind: kind}, tc.may, tc.target)
			if got.OK != (tc.rule == "") || !got.OK && got.Rule != tc.rule || got.Text == "" {
				t.Errorf("%+v, want rule %q", got, tc.rule)
			}
		})
	}
}

func TestAuthorizeStrangers(t *testing.T) {
	l := memlog.TwoSites(t)
	l.Must(l.Principal("anna", access.Person, "admin"))
	token := func(id string, roles ...access.Grant) access.AddToken {
		return access.AddToken{Principal: "anna", Token: access.Token{ID: id, Hash: strings.Repeat("a", 64), By: "root", Roles: roles}}
	}
	l.Must(token("narrow", access.Grant{Role: "viewer", Cluster: "crm"}))
	l.Must(member.MemberCmd{Op: member.MemberRemove, Name: "w5"})
	crm, pay := access.Target{Cluster: "crm"}, access.Target{Cluster: "pay"}
	for name, tc := range map[string]struct {
		who    access.Who
		may    access.Permission
		target access.Target
		rule   string
	}{
		"nobody":                 {access.Who{}, access.MayRead, crm, "access.unknown"},
		"not declared":           {access.Who{Name: "eve", Kind: access.Person}, access.MayRead, crm, "access.unknown"},
		"narrow token":           {access.Who{Name: "anna", Kind: access.Person, Token: "narrow"}, access.MayRead, crm, ""},
		"narrow token elsewhere": {access.Who{Name: "anna", Kind: access.Person, Token: "narrow"}, access.MayRead, pay, "access.token"},
		"narrow token, writes":   {access.Who{Name: "anna", Kind: access.Person, Token: "narrow"}, access.MaySwitch, crm, "access.token"},
		"revoked token":          {access.Who{Name: "anna", Kind: access.Person, Token: "gone"}, access.MayRead, crm, "access.token"},
		"roles of a declared one": {
			access.Who{Name: "anna", Kind: access.Person, Token: "narrow", Roles: []access.Grant{{Role: "admin"}}}, access.MaySwitch, crm, "access.token",
		},
		"by groups":              {access.Who{Name: "oidc:eve", Kind: access.Person, Roles: []access.Grant{{Role: "viewer"}}}, access.MayRead, crm, ""},
		"witness reads":          {access.Who{Name: "witness:w4", Kind: access.Machine}, access.MayRead, access.Target{}, ""},
		"removed witness reads":  {access.Who{Name: "witness:w5", Kind: access.Machine}, access.MayRead, access.Target{Part: true}, "access.witness"},
		"removed witness leaves": {access.Who{Name: "witness:w5", Kind: access.Machine}, access.MayWitnesses, access.Target{Witness: "w5"}, ""},
		"witness joins":          {access.Who{Name: "witness:w4", Kind: access.Machine}, access.MayWitnesses, access.Target{Witness: "w4"}, ""},
		"witness expels":         {access.Who{Name: "witness:w4", Kind: access.Machine}, access.MayWitnesses, access.Target{Witness: "w1"}, "access.witness"},
		"witness leads":          {access.Who{Name: "witness:w4", Kind: access.Machine}, access.MayWitnesses, access.Target{}, "access.witness"},
		"witness fences":         {access.Who{Name: "witness:w4", Kind: access.Machine}, access.MayFence, access.Target{Host: "n1"}, "access.witness"},
		"witness configures":     {access.Who{Name: "witness:w4", Kind: access.Machine}, access.MayConfigure, access.Target{}, "access.witness"},
	} {
		if got := l.State().Authorize(tc.who, tc.may, tc.target); got.OK != (tc.rule == "") || !got.OK && got.Rule != tc.rule {
			t.Errorf("%s: %+v, want %q", name, got, tc.rule)
		}
	}
}

// Who may not do something is told which role may.
func TestRefusalNamesTheRoles(t *testing.T) {
	s := witness.New()
	p := s.Authorize(access.Who{Name: "bob", Kind: access.Person, Roles: []access.Grant{{Role: "viewer"}}}, access.MaySwitch, access.Target{})
	if want := "bob does not have the switchover permission. This requires a role such as admin or operator. Current roles: viewer"; p.OK || p.Text != want {
		t.Errorf("%+v, not %q", p, want)
	}
}

// opens wants a program to be let at the keys below these prefixes, and at no others.
func opens(l *memlog.Log, who access.Who, want ...string) {
	l.T.Helper()
	if got, all := l.State().KeysOf(who); all || !slices.Equal(slices.Compact(got), want) {
		l.T.Errorf("%+v may use %v, or all: %t; want %v", who, got, all, want)
	}
}

// A token for the keys of one cluster opens them, whatever its principal may do
// beside that, and no others.
func TestKeysOfANarrowToken(t *testing.T) {
	for role, want := range map[string][]string{"admin": {"/service/crm/"}, "cluster:crm": {"/service/crm/"}, "cluster:pay": nil} {
		l := memlog.TwoSites(t)
		l.Must(l.Principal("patroni", access.Program, role))
		l.Must(access.AddToken{Principal: "patroni", Token: access.Token{ID: "t", Hash: strings.Repeat("a", 64), By: "root", Roles: []access.Grant{{Role: "cluster:crm"}}}})
		opens(l, access.Who{Name: "patroni", Kind: access.Program, Token: "t"}, want...)
	}
}

// TestRoleOfAScope: the scope of a declared cluster is no name of a cluster. A role
// for that name must not open the keys, or take the place, of a holder there.
func TestRoleOfAScope(t *testing.T) {
	l := memlog.TwoSites(t)
	cfg := l.Config()
	cfg.Clusters[0].Scope, cfg.Clusters[1].Namespace = "main", "/service/web"
	cfg.Clusters[0].Name, cfg.Clusters[1].Name = "orders", "shop"
	l.Must(witness.Configure{Config: cfg})
	for _, scope := range []string{"main", "web"} {
		l.Must(l.Principal("patroni-"+scope, access.Program, "cluster:"+scope))
		opens(l, access.Who{Name: "patroni-" + scope, Kind: access.Program})
	}
}

// TestDeclaredByAnotherName: whoever declares a running database by another name than
// its scope closes its keys to the role that it has, and is told before.
func TestDeclaredByAnotherName(t *testing.T) {
	l := memlog.TwoSites(t)
	l.Must(l.Principal("patroni", access.Program, "cluster:demo"))
	l.Must(cluster.LeaseGrant{ID: 1, TTL: 30})
	l.Must(memlog.Create("/service/demo/leader", "pg1", 1))
	cfg := l.Config()
	cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
		Name:        "shop",
		Kind:        patroni.Name,
		Members:     []cluster.MemberSpec{{Name: "pg1", Host: "lone"}},
		PatroniSpec: cluster.PatroniSpec{Scope: "demo"},
	})
	l.RefusedAs(entry.CodeRefused, api.RuleConfirm, witness.Configure{Config: cfg})
	l.Must(l.Principal("patroni", access.Program, "cluster:demo", "cluster:shop"))
	l.Must(witness.Configure{Config: cfg})
	if got, _ := l.State().KeysOf(access.Who{Name: "patroni", Kind: access.Program}); !slices.Equal(got, []string{"/service/demo/"}) {
		t.Errorf("patroni may use %v", got)
	}
}

func TestRefusedKey(t *testing.T) {
	l := memlog.TwoSites(t)
	for key, part := range map[string]string{
		"/service/crm/leader": "witnessctl access grant patroni cluster:crm",
		"/db/new/":            "keys /db/new/ belong to no configured Patroni cluster. Use `witnessctl cluster adopt`",
		"odd":                 "only an admin can use",
	} {
		if got := l.State().RefusedKey("patroni", key); got.OK || !strings.Contains(got.Text, part) {
			t.Errorf("%s: %+v, want %q", key, got, part)
		}
	}
}
