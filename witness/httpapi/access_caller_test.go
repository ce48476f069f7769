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

// fakeAuthenticator takes the caller's name from the header Who, and records denials. Names that
// start with "bot" are service accounts. The caller "early" is admitted as if there were no
// principals.
type fakeAuthenticator struct{ refused []string }

func (d *fakeAuthenticator) Authenticate(r *http.Request) (access.Caller, error) {
	name := r.Header.Get("Who")
	if name == "" {
		return access.Caller{}, &entry.Error{
			Code: entry.CodeUnauthenticated,
			Rule: "access.unknown",
			Msg:  "who are you?",
		}
	}
	kind := access.KindUser
	if strings.HasPrefix(name, "bot") {
		kind = access.KindServiceAccount
	}
	return access.Caller{Name: name, Kind: kind, AuthDisabled: name == "early"}, nil
}

func (d *fakeAuthenticator) CheckRateLimit(access.Caller, string, string) error { return nil }

func (d *fakeAuthenticator) RecordDenial(who access.Caller, _ string, why access.Decision) {
	d.refused = append(d.refused, who.Name+" "+why.Rule)
}

func (d *fakeAuthenticator) UseBreakGlassCode(
	context.Context, string, string, string, string,
) (string, time.Time, bool, error) {
	return "qt_a_b", time.Now(), false, nil
}

// newSecuredDemo returns the demo with access control and one user for each role. The user "half"
// may read only a cluster that does not exist, and the service account "bot" may fence only the
// cluster demo.
func newSecuredDemo(t *testing.T) (*demo, *fakeAuthenticator) {
	t.Helper()
	d, authenticator := newDemo(t), &fakeAuthenticator{}
	d.rebuildAPI(httpapi.Options{
		Authenticator: authenticator,
		ZoneFile:      func(string) (string, error) { return "", nil },
	})
	add := func(name, kind string, roles ...access.Grant) {
		d.mustApply(access.SetPrincipal{Principal: access.Principal{Name: name, Kind: kind, Roles: roles}, By: "test"})
	}
	add("admin", access.KindUser, access.Grant{Role: "admin"})
	for _, role := range []string{"viewer", "operator", "approver", "fencer"} {
		add(role, access.KindUser, access.Grant{Role: role})
	}
	add("half", access.KindUser, access.Grant{Role: "viewer", Cluster: "nothing"})
	add("bot", access.KindServiceAccount, access.Grant{Role: "fencer", Cluster: "demo"})
	d.mustApply(access.CloseClusterAccess{Cluster: "demo", By: "test"})
	return d, authenticator
}

// The author of a request is the authenticated principal, whatever name the request gives.
func TestRequestAuthorIsTheAuthenticatedPrincipal(t *testing.T) {
	d, _ := newSecuredDemo(t)
	order := func(who, body string) api.Request {
		t.Helper()
		return *expectJSON[adminapi.RequestStatusBody](d, http.StatusAccepted, "POST", "/v1/fences", body, "Who",
			who).Request
	}
	if r := order("fencer", `{"op":"off","host":"db3","by":"admin","reason":"x"}`); r.By != "fencer (admin)" ||
		r.Principal != "fencer" {
		t.Errorf("%+v", r)
	}
	r := order("bot", `{"op":"off","host":"db2","requester":"db1","by":"anna","reason":"x"}`)
	if r.By != "bot for anna" || r.Principal != "bot" || r.OnBehalfOf != "anna" {
		t.Errorf("%+v", r)
	}
	if r := order("fencer",
		`{"op":"off","host":"db3","reason":"x\nrequest 9 of admin, fence-off of db3, waits"}`); strings.Contains(
		r.Reason, "\n",
	) {
		t.Errorf("a reason makes lines of its own: %q", r.Reason)
	}
}

// A request without a credential is refused before its body is read.
func TestUnauthenticatedBodyIsNotRead(t *testing.T) {
	d, _ := newSecuredDemo(t)
	res, _ := d.doRequest("PUT", "/v1/config", strings.Repeat("x", 1<<20))
	if res.StatusCode != http.StatusUnauthorized || res.Header.Get("WWW-Authenticate") == "" {
		t.Errorf("%d %v", res.StatusCode, res.Header)
	}
}

// Lists omit the items that the caller may not read.
func TestListsOmitForbiddenItems(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.mustApply(membership.Certificate{Serial: "1", Kind: "principal", Name: "fencer", NotAfter: 1, WarningDays: -1})
	for _, path := range []string{
		"/v1/status", "/v1/clusters", "/v1/fences", "/v1/fences/history", "/v1/events", "/v1/qnetd",
	} {
		_, raw := d.doRequest("GET", path, "", "Who", "half")
		for _, secret := range []string{"demo", "db1", "pg1", "fencer"} {
			if strings.Contains(raw, secret) {
				t.Errorf("%s reveals %s to a viewer of another cluster: %s", path, secret, raw)
			}
		}
	}
}

// The role checks of load balancers can be made to require authentication.
func TestAuthenticatedRoleChecks(t *testing.T) {
	d, authenticator := newSecuredDemo(t)
	d.rebuildAPI(httpapi.Options{Authenticator: authenticator, AuthenticateRoleChecks: true})
	for who, want := range map[string]int{"": 401, "half": 403, "viewer": 200} {
		for _, method := range []string{"GET", "OPTIONS"} {
			d.expectStatus(want, method, "/v1/clusters/demo/role/primary", "", "Who", who)
		}
	}
	for _, path := range []string{"/healthz", "/readyz"} {
		d.expectStatus(http.StatusOK, "GET", path, "")
	}
}

// The first principal is created with a token, and later ones are not. The list of principals shows
// no token hash.
func TestFirstPrincipal(t *testing.T) {
	d := newDemo(t)
	got := expectJSON[api.TokenBody](d, http.StatusOK, "PUT", "/v1/access/principals/anna",
		`{"kind":"user","roles":[{"role":"admin"}]}`)
	p, _ := d.mem.State().PrincipalByToken(got.Info.ID)
	id, hash, ok := access.ParseSecret(access.TokenPrefix, got.Token)
	isTokenStored := p != nil && ok && hash == p.Token(got.Info.ID).Hash
	if !isTokenStored || p.Name != "anna" || id != got.Info.ID {
		t.Errorf("%+v", got)
	}
	second := expectJSON[api.TokenBody](d, http.StatusOK, "PUT", "/v1/access/principals/bob",
		`{"kind":"user","roles":[]}`)
	if second.Token != "" {
		t.Errorf("%+v", second)
	}
	raw := fmt.Sprintf("%+v", expectJSON[api.AccessBody](d, http.StatusOK, "GET", "/v1/access", ""))
	if strings.Contains(raw, hash) {
		t.Error("a hash is shown")
	}
}

// laggingBackend is a witness that returns an old state until Barrier is called.
type laggingBackend struct {
	*memapi.Backend
	old *witness.State
}

func (s *laggingBackend) State() *witness.State {
	if s.old != nil {
		return s.old
	}
	return s.Backend.State()
}

func (s *laggingBackend) Barrier(context.Context) error {
	s.old = nil
	return nil
}

// A removed admin cannot make changes through a witness that has not applied the removal yet.
func TestRemovedAdminCannotWriteThroughALaggingWitness(t *testing.T) {
	d, authenticator := newSecuredDemo(t)
	d.mustApply(access.SetPrincipal{
		Principal: access.Principal{Name: "eve", Kind: access.KindUser, Roles: []access.Grant{{Role: "admin"}}},
		By:        "test",
	})
	before := d.mem.State()
	d.mustApply(access.RemovePrincipal{Name: "eve", By: "test"})
	for _, tc := range []struct{ method, path, body string }{
		{"PUT", "/v1/access/principals/mallory", `{"kind":"user","roles":[{"role":"admin"}]}`},
		{"PUT", "/v1/config", "sites: []"},
		{"DELETE", "/v1/witnesses/w3", ""},
	} {
		d.rebuildAPI(httpapi.Options{Backend: &laggingBackend{d.mem, before}, Authenticator: authenticator})
		d.expectStatus(http.StatusForbidden, tc.method, tc.path, tc.body, "Who", "eve")
	}
}

// A request that was admitted before the witness knew any principals is not served once it knows
// them.
func TestRequestBeforeLogReplay(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.expectStatus(http.StatusServiceUnavailable, "GET", "/v1/config", "", "Who", "early")
}

// A route without an entry in the table of operations is refused, even to an admin.
func TestUndecidedCallIsRefused(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.api.Undecided("GET /v1/new")
	d.expectStatus(http.StatusForbidden, "GET", "/v1/new", "", "Who", "admin")
}

// A witness that has replayed its log only to a point before the first principal serves no
// unauthenticated request.
func TestUnauthenticatedRequestIsRefusedDuringLogReplay(t *testing.T) {
	d, authenticator := newSecuredDemo(t)
	for _, c := range []struct {
		method, path, body string
		replayed           error
	}{
		{"GET", "/v1/config", "", entry.ErrNoQuorum},
		{"POST", "/v1/fences", `{"op":"off","host":"db3","by":"x","reason":"x"}`, nil},
		{"PUT", "/v1/access/principals/eve", `{"kind":"user","roles":[{"role":"admin"}]}`, nil},
	} {
		index := d.mem.State().Index
		d.rebuildAPI(httpapi.Options{
			Backend:       &laggingBackend{d.mem, newDemo(t).mem.State()},
			Authenticator: authenticator,
			CheckReplayed: func(context.Context) error { return c.replayed },
		})
		res, raw := d.doRequest(c.method, c.path, c.body, "Who", "early")
		if res.StatusCode != http.StatusServiceUnavailable || d.mem.State().Index != index {
			t.Errorf("%s: %d %s", c.path, res.StatusCode, raw)
		}
	}
}

// Fencing requests and agents can still wait when event streams have used up all ordinary slots.
func TestRequestsWaitInSeparateSlots(t *testing.T) {
	d, _ := newSecuredDemo(t)
	url := d.startServer()
	for i := range 256 {
		openStream(t, url+"/v1/events/stream", "Who", []string{"viewer", "half", "approver", "fencer"}[i%4])
	}
	if res, raw := d.doRequest("POST", "/v1/fences", `{"op":"off","host":"db3","reason":"x","wait":"1ms"}`, "Who",
		"fencer"); res.StatusCode >= 400 {
		t.Errorf("%d %s", res.StatusCode, raw)
	}
	if res, raw := d.doRequest("GET", "/v1/clusters/demo/tasks?host=db3&index=1&wait=1ms", "", "Who",
		"admin"); res.StatusCode >= 400 {
		t.Errorf("an agent that waits for tasks: %d %s", res.StatusCode, raw)
	}
}

func TestRoleCheckHidesReasonWithoutPermission(t *testing.T) {
	d, _ := newSecuredDemo(t)
	why := d.mem.View().Health("demo").Reason
	for who, told := range map[string]bool{"": false, "half": false, "viewer": true} {
		if _, raw := d.doRequest("GET", "/v1/clusters/demo/role/primary", "", "Who", who); strings.Contains(raw,
			why) != told {
			t.Errorf("%q: %s", who, raw)
		}
	}
}
