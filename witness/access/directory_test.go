package access_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// TestLastAdmin checks that an enabled, unscoped admin must always remain.
func TestLastAdmin(t *testing.T) {
	l := memlog.NewTwoSites(t)
	l.ExpectRejectedAs(entry.CodeRefused, "access.last-admin", l.SetPrincipalCommand("root", access.KindUser, "viewer"))
	disabled := l.SetPrincipalCommand("root", access.KindUser, "admin")
	disabled.Principal.Disabled = true
	l.ExpectRejectedAs(entry.CodeRefused, "access.last-admin", disabled)
	l.ExpectRejectedAs(entry.CodeRefused, "access.last-admin", access.RemovePrincipal{Name: "root", By: "root"})
	l.MustApply(l.SetPrincipalCommand("half", access.KindUser, "admin cluster=crm"))
	l.ExpectRejectedAs(entry.CodeRefused, "access.last-admin", access.RemovePrincipal{Name: "root", By: "root"})
	l.MustApply(l.SetPrincipalCommand("anna", access.KindUser, "admin"))
	l.MustApply(access.RemovePrincipal{Name: "root", By: "anna"})

	first := memlog.NewBootstrapped(t)
	first.ExpectRejectedAs(entry.CodeRefused, "access.last-admin",
		first.SetPrincipalCommand("anna", access.KindUser, "viewer"))
}

func TestInvalidPrincipals(t *testing.T) {
	l := memlog.NewTwoSites(t)
	bob := l.SetPrincipalCommand("bob", access.KindUser, "viewer")
	bob.Principal.Certificates, bob.Principal.Logins = []string{"robert"}, []string{"bob@example.org"}
	l.MustApply(bob)
	for name, edit := range map[string]func(*access.Principal){
		"name":                func(p *access.Principal) { p.Name = "a b" },
		"reserved":            func(p *access.Principal) { p.Name = "break-glass" },
		"anonymous":           func(p *access.Principal) { p.Name = "anonymous" },
		"kind":                func(p *access.Principal) { p.Kind = "witness" },
		"role":                func(p *access.Principal) { p.Roles = []access.Grant{{Role: "root"}} },
		"role of a witness":   func(p *access.Principal) { p.Roles = []access.Grant{{Role: "witness"}} },
		"no cluster":          func(p *access.Principal) { p.Roles = []access.Grant{{Role: "cluster:"}} },
		"owner of a user":     func(p *access.Principal) { p.Owner = "bob" },
		"unknown owner":       func(p *access.Principal) { p.Kind, p.Owner = access.KindServiceAccount, "eve" },
		"other's certificate": func(p *access.Principal) { p.Certificates = []string{"robert"} },
		"other's name":        func(p *access.Principal) { p.Certificates = []string{"bob"} },
		"other's alias":       func(p *access.Principal) { p.Name = "robert" },
		"other's login":       func(p *access.Principal) { p.Logins = []string{"bob@example.org"} },
		"as of a viewer":      func(p *access.Principal) { p.Roles = []access.Grant{{Role: "viewer", As: "n1"}} },
	} {
		cmd := l.SetPrincipalCommand("eva", access.KindUser, "viewer")
		edit(&cmd.Principal)
		if err := l.ExpectRejected(cmd); err.Code != entry.CodeInvalid {
			t.Errorf("%s: %v", name, err)
		}
	}
	l.ExpectRejectedAs(entry.CodeConflict, "", bob) // The command's base version is outdated.
}

// TestOpenClusters checks that a cluster that exists when the first principal is created allows
// anonymous access until its exemption is removed.
func TestOpenClusters(t *testing.T) {
	l := memlog.NewTwoSites(t)
	old := memlog.NewBootstrapped(t)
	old.MustApply(witness.Configure{Config: *l.State().Config})
	if caller, ok := old.State().AnonymousCaller(); !ok || !caller.AuthDisabled {
		t.Errorf("got %+v (%v) before any principal is configured, want access control to be disabled", caller, ok)
	}
	old.ExpectRejectedAs(entry.CodeConflict, "", access.CloseClusterAccess{Cluster: "crm", By: "root"},
		"Create an admin")
	old.MustApply(old.SetPrincipalCommand("root", access.KindUser, "admin"))
	caller, ok := old.State().AnonymousCaller()
	if !ok || caller.AuthDisabled {
		t.Fatalf("%+v %v", caller, ok)
	}
	check := func(may access.Permission, target access.Target, want bool) {
		t.Helper()
		if got := old.State().Authorize(caller, may, target); got.Allowed != want {
			t.Errorf("%s of %s: %+v", may, target, got)
		}
	}
	check(access.PermissionKeys, access.Target{Cluster: "crm"}, true)
	check(access.PermissionFence, access.Target{Host: "n1", Requester: "n2"}, true)
	check(access.PermissionFence, access.Target{Host: "n1"}, false)
	check(access.PermissionSwitchover, access.Target{Cluster: "crm"}, false)
	check(access.PermissionConfigure, access.Target{}, false)
	old.MustApply(access.CloseClusterAccess{Cluster: "crm", By: "root"})
	old.ExpectRejectedAs(entry.CodeConflict, "", access.CloseClusterAccess{Cluster: "crm", By: "root"}, "already")
	old.ExpectRejectedAs(entry.CodeNotFound, "", access.CloseClusterAccess{Cluster: "none", By: "root"}, "not found")
	caller, _ = old.State().AnonymousCaller()
	check(access.PermissionKeys, access.Target{Cluster: "crm"}, false)
	old.MustApply(access.CloseClusterAccess{Cluster: "pay", By: "root"})
	if _, ok := old.State().AnonymousCaller(); ok {
		t.Error("anonymous access is allowed although all ports require authentication")
	}
	if _, ok := l.State().AnonymousCaller(); ok {
		t.Error("clusters that came after the first principal are open")
	}
}

// TestUnconfiguredClusterKeepsAnonymousAccess checks that creating the first principal does not
// lock out a database that runs without being configured.
func TestUnconfiguredClusterKeepsAnonymousAccess(t *testing.T) {
	l := memlog.NewBootstrapped(t)
	l.MustApply(cluster.LeaseGrant{ID: 1, TTL: 30})
	l.MustApply(memlog.CreateTxn("/service/demo/leader", "pg1", 1))
	l.MustApply(l.SetPrincipalCommand("root", access.KindUser, "admin"))
	caller, ok := l.State().AnonymousCaller()
	if got, _ := l.State().WritableKeyPrefixes(caller); !ok || !slices.Equal(got, []string{"/service/demo/"}) {
		t.Errorf("programs without a principal may use %v, %v", got, ok)
	}
}

// TestAccessReport checks that 10,000 failed logins become one event with that count, and that a
// report that is proposed twice counts once.
func TestAccessReport(t *testing.T) {
	l := memlog.NewTwoSites(t)
	r := access.ActivityReport{
		Witness: "w1",
		BootID:  7,
		Seq:     1,
		Hour:    500,
		Logins:  []access.LoginRecord{{Principal: "root", AuthMethod: "certificate", Address: "10.0.0.9"}},
		Denials: []access.DenialRecord{
			{
				Kind:      access.DenialLogin,
				Count:     10000,
				Addresses: []access.AddressCount{{Address: "10.9.9.9", Count: 10000}},
				Reason:    "the token is wrong",
			},
		},
	}
	l.MustApply(r)
	hasDenialEvent := len(l.LastEvents) == 2 &&
		strings.Contains(l.LastEvents[1].Text(), "10000 logins from 10.9.9.9. Cause:")
	if !hasDenialEvent || l.State().Principal("root").LastUsedHour != 500 {
		t.Errorf("events %+v", l.LastEvents)
	}
	l.MustApply(r)
	if len(l.LastEvents) != 0 {
		t.Errorf("counted twice: %+v", l.LastEvents)
	}
	r.Seq = 2
	l.MustApply(r)
	if len(l.LastEvents) != 2 {
		t.Errorf("the next report: %+v", l.LastEvents)
	}
}

// TestAccessSnapshot checks that tokens and break-glass codes survive a snapshot.
func TestAccessSnapshot(t *testing.T) {
	l := memlog.NewTwoSites(t)
	l.MustApply(access.AddToken{
		Principal: "root",
		Token:     access.Token{ID: "t1", Hash: strings.Repeat("b", 64), CreatedBy: "root"},
	})
	l.MustApply(access.SetBreakGlassCodes{
		Codes: []access.BreakGlassCode{{ID: "g1", Hash: strings.Repeat("c", 64)}},
		By:    "root",
	})
	l.MustApply(access.ActivityReport{Witness: "w1", BootID: 7, Seq: 1})
	back := memlog.RoundTripState(t, l.State())
	if p, tok := back.PrincipalByToken("t1"); p == nil || tok == nil || p.Name != "root" {
		t.Errorf("%+v %+v", p, tok)
	}
	if n := len(back.BreakGlassCodes()); n != 1 {
		t.Errorf("got %d break-glass codes, want 1", n)
	}
}

// TestBreakGlass checks that a break-glass code raises an alert, gives admin access, and works only
// once.
func TestBreakGlass(t *testing.T) {
	l := memlog.NewTwoSites(t)
	l.MustApply(access.SetBreakGlassCodes{
		Codes: []access.BreakGlassCode{
			{ID: "g1", Hash: strings.Repeat("c", 64)},
			{ID: "g2", Hash: strings.Repeat("d", 64)},
		},
		By: "root",
	})
	use := access.UseBreakGlassCode{
		ID:      "g1",
		By:      "anna",
		Reason:  "the provider is down",
		Witness: "w2",
		Address: "10.0.0.9",
		Token:   access.Token{ID: "s1", Hash: strings.Repeat("e", 64), ExpiresAt: 99, CreatedBy: "anna"},
	}
	l.MustApply(use)
	if len(l.LastEvents) != 1 || l.LastEvents[0].Severity != entry.SeverityAlert {
		t.Errorf("%+v", l.LastEvents)
	}
	caller := access.Caller{Name: access.BreakGlassName, Kind: access.KindUser, TokenID: "s1"}
	if got := l.State().Authorize(caller, access.PermissionConfigure, access.Target{}); !got.Allowed {
		t.Errorf("%+v", got)
	}
	l.ExpectRejectedAs(entry.CodeRefused, "access.break-glass", use)
	// A break-glass session does not count as a remaining admin.
	l.ExpectRejectedAs(entry.CodeRefused, "access.last-admin", access.RemovePrincipal{Name: "root", By: "x"})
}
