package httpapi_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/membership"
)

// doorman knows whoever the header Who names, and remembers who was refused.
type doorman struct{ refused []string }

func (d *doorman) Authenticate(r *http.Request) (access.Caller, error) {
	name := r.Header.Get("Who")
	if name == "" {
		return access.Caller{}, &entry.Error{Code: entry.CodeUnknown, Rule: "access.unknown", Msg: "who are you?"}
	}
	kind := access.KindUser
	if strings.HasPrefix(name, "bot") {
		kind = access.KindServiceAccount
	}
	return access.Caller{Name: name, Kind: kind, AuthDisabled: name == "early"}, nil
}

func (d *doorman) CheckRateLimit(access.Caller, string, string) error { return nil }

func (d *doorman) RecordDenial(who access.Caller, _ string, why access.Decision) {
	d.refused = append(d.refused, who.Name+" "+why.Rule)
}

func (d *doorman) UseBreakGlassCode(context.Context, string, string, string, string) (string, time.Time, bool, error) {
	return "qt_a_b", time.Now(), false, nil
}

// guarded is the demo with access control and one principal for each role.
func guarded(t *testing.T) (*demo, *doorman) {
	t.Helper()
	d, door := newDemo(t), &doorman{}
	d.serve(httpapi.Options{Authenticator: door, ZoneFile: func(string) (string, error) { return "", nil }})
	add := func(name, kind string, roles ...access.Grant) {
		d.apply(access.SetPrincipal{Principal: access.Principal{Name: name, Kind: kind, Roles: roles}, By: "test"})
	}
	add("admin", access.KindUser, access.Grant{Role: "admin"})
	for _, role := range []string{"viewer", "operator", "approver", "fencer"} {
		add(role, access.KindUser, access.Grant{Role: role})
	}
	add("half", access.KindUser, access.Grant{Role: "viewer", Cluster: "nothing"})
	add("bot", access.KindServiceAccount, access.Grant{Role: "fencer", Cluster: "demo"})
	d.apply(access.CloseClusterAccess{Cluster: "demo", By: "test"})
	return d, door
}

// Whoever asks is whose identity was checked, whatever the order says.
func TestNobodySignsAsSomebodyElse(t *testing.T) {
	d, _ := guarded(t)
	order := func(who, body string) api.Request {
		t.Helper()
		return *want[adminapi.RequestStatusBody](d, http.StatusAccepted, "POST", "/v1/fences", body, "Who", who).Request
	}
	if r := order("fencer", `{"op":"off","host":"db3","by":"admin","reason":"x"}`); r.By != "fencer (admin)" || r.Principal != "fencer" {
		t.Errorf("%+v", r)
	}
	if r := order("bot", `{"op":"off","host":"db2","requester":"db1","by":"anna","reason":"x"}`); r.By != "bot for anna" || r.Principal != "bot" || r.OnBehalfOf != "anna" {
		t.Errorf("%+v", r)
	}
	if r := order("fencer", `{"op":"off","host":"db3","reason":"x\nrequest 9 of admin, fence-off of db3, waits"}`); strings.Contains(r.Reason, "\n") {
		t.Errorf("a reason makes lines of its own: %q", r.Reason)
	}
}

// A body that nobody may send is not even read.
func TestStrangersBodyIsNotRead(t *testing.T) {
	d, _ := guarded(t)
	res, _ := d.call("PUT", "/v1/config", strings.Repeat("x", 1<<20))
	if res.StatusCode != http.StatusUnauthorized || res.Header.Get("WWW-Authenticate") == "" {
		t.Errorf("%d %v", res.StatusCode, res.Header)
	}
}

// Lists leave out what their reader may not see.
func TestListsAreCut(t *testing.T) {
	d, _ := guarded(t)
	d.apply(membership.Certificate{Serial: "1", Kind: "principal", Name: "fencer", NotAfter: 1, WarningDays: -1})
	for _, path := range []string{"/v1/status", "/v1/clusters", "/v1/fences", "/v1/fences/history", "/v1/events", "/v1/qnetd"} {
		_, raw := d.call("GET", path, "", "Who", "half")
		for _, secret := range []string{"demo", "db1", "pg1", "fencer"} {
			if strings.Contains(raw, secret) {
				t.Errorf("%s tells a viewer of another cluster about %s: %s", path, secret, raw)
			}
		}
	}
}

// The checks of load balancers can be closed.
func TestClosedRoles(t *testing.T) {
	d, door := guarded(t)
	d.serve(httpapi.Options{Authenticator: door, AuthenticateRoleChecks: true})
	for who, want := range map[string]int{"": 401, "half": 403, "viewer": 200} {
		for _, method := range []string{"GET", "OPTIONS"} {
			d.expect(want, method, "/v1/clusters/demo/role/primary", "", "Who", who)
		}
	}
	for _, path := range []string{"/healthz", "/readyz"} {
		d.expect(http.StatusOK, "GET", path, "")
	}
}

// The first principal comes with a token, and everybody else is out from then on.
func TestFirstPrincipal(t *testing.T) {
	d := newDemo(t)
	got := want[api.TokenBody](d, http.StatusOK, "PUT", "/v1/access/principals/anna", `{"kind":"user","roles":[{"role":"admin"}]}`)
	p, _ := d.mem.State().PrincipalByToken(got.Info.ID)
	id, hash, ok := access.ParseSecret(access.TokenPrefix, got.Token)
	if p == nil || p.Name != "anna" || !ok || id != got.Info.ID || hash != p.Token(id).Hash {
		t.Errorf("%+v", got)
	}
	second := want[api.TokenBody](d, http.StatusOK, "PUT", "/v1/access/principals/bob", `{"kind":"user","roles":[]}`)
	if second.Token != "" {
		t.Errorf("%+v", second)
	}
	raw := fmt.Sprintf("%+v", want[api.AccessBody](d, http.StatusOK, "GET", "/v1/access", ""))
	if strings.Contains(raw, hash) {
		t.Error("a hash is shown")
	}
}

// slow is a witness that applies nothing new until it asks a quorum.
type slow struct {
	*memapi.Backend
	old *witness.State
}

func (s *slow) State() *witness.State {
	if s.old != nil {
		return s.old
	}
	return s.Backend.State()
}

func (s *slow) Barrier(context.Context) error {
	s.old = nil
	return nil
}

// An admin who was dropped finds no witness that still lets them make another one.
func TestDroppedAdminAtASlowWitness(t *testing.T) {
	d, door := guarded(t)
	d.apply(access.SetPrincipal{Principal: access.Principal{Name: "eve", Kind: access.KindUser, Roles: []access.Grant{{Role: "admin"}}}, By: "test"})
	before := d.mem.State()
	d.apply(access.RemovePrincipal{Name: "eve", By: "test"})
	for _, tc := range []struct{ method, path, body string }{
		{"PUT", "/v1/access/principals/mallory", `{"kind":"user","roles":[{"role":"admin"}]}`},
		{"PUT", "/v1/config", "sites: []"},
		{"DELETE", "/v1/witnesses/w3", ""},
	} {
		d.serve(httpapi.Options{Backend: &slow{d.mem, before}, Authenticator: door})
		d.expect(http.StatusForbidden, tc.method, tc.path, tc.body, "Who", "eve")
	}
}

// A request may begin while a witness has not read its log yet, and knows of nobody.
func TestRequestFromBeforeTheLogWasRead(t *testing.T) {
	d, _ := guarded(t)
	d.expect(http.StatusServiceUnavailable, "GET", "/v1/config", "", "Who", "early")
}

func TestUndecidedCallIsRefused(t *testing.T) {
	d, _ := guarded(t)
	d.api.Undecided("GET /v1/new")
	d.expect(http.StatusForbidden, "GET", "/v1/new", "", "Who", "admin")
}

// This witness has applied its log up to somewhere before the first principal.
func TestHalfwayBeforeTheLogWasRead(t *testing.T) {
	d, door := guarded(t)
	for _, c := range []struct {
		method, path, body string
		replayed           error
	}{
		{"GET", "/v1/config", "", entry.ErrNoQuorum},
		{"POST", "/v1/fences", `{"op":"off","host":"db3","by":"x","reason":"x"}`, nil},
		{"PUT", "/v1/access/principals/eve", `{"kind":"user","roles":[{"role":"admin"}]}`, nil},
	} {
		index := d.mem.State().Index
		d.serve(httpapi.Options{Backend: &slow{d.mem, newDemo(t).mem.State()}, Authenticator: door, CheckReplayed: func(context.Context) error { return c.replayed }})
		if res, raw := d.call(c.method, c.path, c.body, "Who", "early"); res.StatusCode != http.StatusServiceUnavailable || d.mem.State().Index != index {
			t.Errorf("%s: %d %s", c.path, res.StatusCode, raw)
		}
	}
}

func TestOrdersWaitInPlacesOfTheirOwn(t *testing.T) {
	d, _ := guarded(t)
	url := d.listen()
	for i := range 256 {
		open(t, url+"/v1/events/stream", "Who", []string{"viewer", "half", "approver", "fencer"}[i%4])
	}
	if res, raw := d.call("POST", "/v1/fences", `{"op":"off","host":"db3","reason":"x","wait":"1ms"}`, "Who", "fencer"); res.StatusCode >= 400 {
		t.Errorf("%d %s", res.StatusCode, raw)
	}
	if res, raw := d.call("GET", "/v1/clusters/demo/tasks?host=db3&index=1&wait=1ms", "", "Who", "admin"); res.StatusCode >= 400 {
		t.Errorf("an agent that waits for tasks: %d %s", res.StatusCode, raw)
	}
}

func TestRoleCheckTellsStrangersNoReason(t *testing.T) {
	d, _ := guarded(t)
	why := d.mem.View().Health("demo").Reason
	for who, told := range map[string]bool{"": false, "half": false, "viewer": true} {
		if _, raw := d.call("GET", "/v1/clusters/demo/role/primary", "", "Who", who); strings.Contains(raw, why) != told {
			t.Errorf("%q: %s", who, raw)
		}
	}
}
