package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"quorate/witness"
	"quorate/witness/httpapi"
)

// doorman knows whoever the header Who names, and remembers who was refused.
type doorman struct{ refused []string }

func (d *doorman) Identify(r *http.Request) (witness.Who, error) {
	name := r.Header.Get("Who")
	if name == "" {
		return witness.Who{}, &witness.Error{Code: witness.CodeUnknown, Rule: "access.unknown", Msg: "who are you?"}
	}
	kind := witness.Person
	if strings.HasPrefix(name, "bot") {
		kind = witness.Program
	}
	return witness.Who{Name: name, Kind: kind, Open: name == "early"}, nil
}

func (d *doorman) Admit(witness.Who, string, string) error { return nil }

func (d *doorman) Refused(who witness.Who, _ string, why witness.Permit) {
	d.refused = append(d.refused, who.Name+" "+why.Rule)
}

func (d *doorman) BreakGlass(context.Context, string, string, string, string) (string, time.Time, bool, error) {
	return "qt_a_b", time.Now(), false, nil
}

// guarded is the demo with access control and one principal for each role.
func guarded(t *testing.T) (*demo, *doorman) {
	t.Helper()
	d, door := newDemo(t), &doorman{}
	d.api = httpapi.New(httpapi.Options{Backend: d.mem, Access: door, Zone: func(string) (string, error) { return "", nil }})
	d.apply(witness.LevelCmd{Level: witness.Level})
	add := func(name, kind string, roles ...witness.Grant) {
		d.apply(witness.SetPrincipal{Principal: witness.Principal{Name: name, Kind: kind, Roles: roles}, By: "test"})
	}
	add("admin", witness.Person, witness.Grant{Role: "admin"})
	for _, role := range []string{"viewer", "operator", "approver", "fencer"} {
		add(role, witness.Person, witness.Grant{Role: role})
	}
	add("half", witness.Person, witness.Grant{Role: "viewer", Cluster: "nothing"})
	add("bot", witness.Program, witness.Grant{Role: "fencer", Cluster: "demo"})
	for _, name := range []string{"demo"} {
		d.apply(witness.CloseCluster{Cluster: name, By: "test"})
	}
	return d, door
}

// For every operation of the OpenAPI document: which roles pass. One that is not
// in this table, or not in that of the API, fails.
func TestEveryOperation(t *testing.T) {
	all := []string{"admin", "approver", "fencer", "half", "operator", "viewer"}
	read, admin := []string{"admin", "approver", "fencer", "operator", "viewer"}, []string{"admin"}
	const why = `"reason":"x"`
	table := map[string]struct {
		path, body string
		pass       []string // nobody's name is needed if it is nil
	}{
		"status":            {"/v1/status", "", all},
		"list-members":      {"/v1/members", "", all},
		"drift":             {"/v1/drift", "", read},
		"hardware":          {"/v1/hardware", "", read},
		"put-update":        {"/v1/update", "x", admin},
		"get-appliance":     {"/v1/appliance", "", read},
		"set-appliance":     {"/v1/appliance", `{"settings":{}}`, admin},
		"confirm-appliance": {"/v1/appliance/confirm", `{"id":"x"}`, admin},
		"install-update":    {"/v1/update", "", admin},
		"add-member":        {"/v1/members", `{"name":"w4","peer":"x:1"}`, admin},
		"remove-member":     {"/v1/members/w4", "", admin},
		"backup-status":     {"/v1/backup", "", read},
		"make-backup":       {"/v1/backup", "", admin},
		"replace-member":    {"/v1/members/w4/replace", `{"name":"w5","peer":"x:1"}`, admin},
		"set-vote":          {"/v1/members/w4/vote", `{"vote":true}`, admin},
		"update-member":     {"/v1/members/w4/address", `{"peer":"10.0.0.4:7400"}`, admin},
		"check-members":     {"/v1/members/check", "", read},
		"move-leader":       {"/v1/leader", `{}`, admin},
		"list-clusters":     {"/v1/clusters", "", all},
		"get-cluster":       {"/v1/clusters/demo", "", read},
		"explain-cluster":   {"/v1/clusters/demo/explain", "", read},
		"cluster-history":   {"/v1/clusters/demo/history", "", read},
		"switchover":        {"/v1/clusters/demo/switchover", `{` + why + `}`, []string{"admin", "operator"}},
		"prepare-cluster":   {"/v1/clusters/demo/prepare", `{"state":"clear",` + why + `}`, []string{"admin", "operator"}},
		"cluster-role":      {"/v1/clusters/demo/role/primary", "", nil},
		"member-role":       {"/v1/clusters/demo/role/primary/pg1", "", nil},
		"list-fences":       {"/v1/fences", "", all},
		"get-fence":         {"/v1/fences/99999", "", read},
		"follow-fence":      {"/v1/fences/99999/events", "", read},
		"fence-history":     {"/v1/fences/history", "", all},
		"fence-test":        {"/v1/hosts/db1/fence-test", "", []string{"admin", "fencer", "operator"}},
		"fence":             {"/v1/fences", `{"op":"off","host":"db3",` + why + `}`, []string{"admin", "fencer"}},
		"confirm-off":       {"/v1/hosts/db1/confirm-off", `{` + why + `}`, []string{"admin", "fencer"}},
		"get-request":       {"/v1/requests/99999", "", read},
		"approve":           {"/v1/requests/99999/approve", `{` + why + `}`, []string{"admin", "approver"}},
		"deny":              {"/v1/requests/99999/deny", `{` + why + `}`, []string{"admin", "approver"}},
		"get-config":        {"/v1/config", "", read},
		"put-config":        {"/v1/config?dry_run=1", "sites: []", admin},
		"patch-config":      {"/v1/config?dry_run=1", "sites: []", admin},
		"delete-config":     {"/v1/config?dry_run=1&name=site/nosuch", "", admin},
		"validate-config":   {"/v1/config/validate", "sites: []", read},
		"get-secrets":       {"/v1/secrets", "", read},
		"rotate-secrets":    {"/v1/secrets/rotate", `{` + why + `}`, admin},
		"list-events":       {"/v1/events", "", all},
		"follow-events":     {"/v1/events/stream", "", all},
		"audit":             {"/v1/audit", "", all},
		"audit-keys":        {"/v1/audit/keys", "", all},
		"audit-export":      {"/v1/audit/export", "", read},
		"epoch-token":       {"/v1/clusters/demo/token?member=pg1&nonce=0123456789abcdef", "", admin},
		"list-zones":        {"/v1/dns", "", all},
		"show-zone":         {"/v1/dns/example.org", "", read},
		"list-zone-keys":    {"/v1/zone-keys", "", all},
		"order-zone-key":    {"/v1/zone-keys/a.test", `{"seen":true}`, admin},
		"propagation":       {"/v1/propagation", "", read},
		"list-foreign":      {"/v1/foreign", "", all},
		"list-pools":        {"/v1/pools", "", read},
		"order-pool":        {"/v1/pools/web", `{"state":"clear",` + why + `}`, []string{"admin", "operator"}},
		"trace-name":        {"/v1/trace?name=a.test", "", read},
		"qnetd":             {"/v1/qnetd", "", all},
		"list-access":       {"/v1/access", "", read},

		"invite":            {"/v1/invites", `{}`, admin},
		"join":              {"/v1/join", `{"secret":"00000000000000000000000000000000","name":"w9","address":"a","peer":"a:1","request":""}`, nil},
		"issue-certificate": {"/v1/certificates", `{"name":"eve","request":""}`, admin},
		"list-certificates": {"/v1/certificates", "", read},

		"whoami":         {"/v1/access/me", "", all},
		"set-principal":  {"/v1/access/principals/eve", `{"kind":"person","roles":[],"base":99}`, admin},
		"drop-principal": {"/v1/access/principals/eve", "", admin},
		"new-token":      {"/v1/access/principals/eve/tokens", `{}`, admin},
		"revoke-token":   {"/v1/access/tokens/eve", "", admin},
		"new-glass":      {"/v1/access/break-glass", `{"count":1}`, admin},
		"break-glass":    {"/v1/access/break-glass/use", `{"code":"x","by":"anna",` + why + `}`, nil},
		"review-access":  {"/v1/access/review", `{"principals":["eve"],` + why + `}`, admin},
		"close-cluster":  {"/v1/access/close/eve", `{` + why + `}`, admin},
	}
	d, door := guarded(t)
	_, spec := d.call("GET", "/openapi.json", "", "Who", "viewer")
	var doc struct {
		Paths map[string]map[string]struct{ OperationID string }
	}
	if err := json.Unmarshal([]byte(spec), &doc); err != nil || len(doc.Paths) < 30 {
		t.Fatalf("%d paths, %v", len(doc.Paths), err)
	}
	for path, methods := range doc.Paths {
		for method, op := range methods {
			tc, known := table[op.OperationID]
			if !known {
				t.Errorf("%s %s (%s): say in operations.go what it needs, and in this table who passes", method, path, op.OperationID)
				continue
			}
			method = strings.ToUpper(method)
			for _, name := range append([]string{""}, all...) {
				ctx, cancel := context.WithCancel(t.Context())
				cancel() // streams end at once
				res, body := d.callCtx(ctx, method, tc.path, tc.body, "Who", name)
				door.refused = nil
				passed := res.StatusCode != http.StatusForbidden && res.StatusCode != http.StatusUnauthorized
				if want := tc.pass == nil || slices.Contains(tc.pass, name); passed != want {
					t.Errorf("%s as %q: %d %s", op.OperationID, name, res.StatusCode, body)
				}
				if name == "" && tc.pass != nil && res.StatusCode != http.StatusUnauthorized {
					t.Errorf("%s without a name: %d", op.OperationID, res.StatusCode)
				}
			}
		}
	}
}

// Whoever asks is whose identity was checked, whatever the order says.
func TestNobodySignsAsSomebodyElse(t *testing.T) {
	d, _ := guarded(t)
	order := func(who, body string) witness.Request {
		t.Helper()
		res, raw := d.call("POST", "/v1/fences", body, "Who", who)
		var out httpapi.RequestBody
		if json.Unmarshal([]byte(raw), &out) != nil || out.Request == nil {
			t.Fatalf("%d %s", res.StatusCode, raw)
		}
		return *out.Request
	}
	if r := order("fencer", `{"op":"off","host":"db3","by":"admin","reason":"x"}`); r.By != "fencer (admin)" || r.Principal != "fencer" {
		t.Errorf("%+v", r)
	}
	if r := order("bot", `{"op":"off","host":"db2","requester":"db1","by":"anna","reason":"x"}`); r.By != "bot for anna" || r.Principal != "bot" || r.For != "anna" {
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
	d.apply(witness.Certificate{Serial: "1", Kind: "principal", Name: "fencer", Until: 1, Left: -1})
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
	d.api = httpapi.New(httpapi.Options{Backend: d.mem, Access: door, ClosedRoles: true})
	for who, want := range map[string]int{"": 401, "half": 403, "viewer": 200} {
		for _, method := range []string{"GET", "OPTIONS"} {
			if res, raw := d.call(method, "/v1/clusters/demo/role/primary", "", "Who", who); res.StatusCode != want {
				t.Errorf("%s as %q: %d, want %d: %s", method, who, res.StatusCode, want, raw)
			}
		}
	}
	for _, path := range []string{"/healthz", "/readyz"} {
		if res, _ := d.call("GET", path, ""); res.StatusCode != http.StatusOK {
			t.Errorf("%s: %d", path, res.StatusCode)
		}
	}
}

// The first principal comes with a token, and everybody else is out from then on.
func TestFirstPrincipal(t *testing.T) {
	d := newDemo(t)
	d.apply(witness.LevelCmd{Level: witness.Level})
	got := want[httpapi.TokenBody](d, http.StatusOK, "PUT", "/v1/access/principals/anna", `{"kind":"person","roles":[{"role":"admin"}]}`)
	p, _ := d.mem.State().PrincipalOfToken(got.Info.ID)
	id, hash, ok := witness.ParseSecret(witness.TokenPrefix, got.Token)
	if p == nil || p.Name != "anna" || !ok || id != got.Info.ID || hash != p.Token(id).Hash {
		t.Errorf("%+v", got)
	}
	second := want[httpapi.TokenBody](d, http.StatusOK, "PUT", "/v1/access/principals/bob", `{"kind":"person","roles":[]}`)
	if second.Token != "" {
		t.Errorf("%+v", second)
	}
	raw := fmt.Sprintf("%+v", want[httpapi.AccessBody](d, http.StatusOK, "GET", "/v1/access", ""))
	if strings.Contains(raw, hash) {
		t.Error("a hash is shown")
	}
}

// slow is a witness that applies nothing new until it asks a quorum.
type slow struct {
	*httpapi.Memory
	old *witness.State
}

func (s *slow) State() *witness.State {
	if s.old != nil {
		return s.old
	}
	return s.Memory.State()
}

func (s *slow) Barrier(context.Context) error {
	s.old = nil
	return nil
}

// An admin who was dropped finds no witness that still lets them make another one.
func TestDroppedAdminAtASlowWitness(t *testing.T) {
	d, door := guarded(t)
	d.apply(witness.SetPrincipal{Principal: witness.Principal{Name: "eve", Kind: witness.Person, Roles: []witness.Grant{{Role: "admin"}}}, By: "test"})
	before := d.mem.State()
	d.apply(witness.DropPrincipal{Name: "eve", By: "test"})
	for _, tc := range []struct{ method, path, body string }{
		{"PUT", "/v1/access/principals/mallory", `{"kind":"person","roles":[{"role":"admin"}]}`},
		{"PUT", "/v1/config", "sites: []"},
		{"DELETE", "/v1/members/w3", ""},
	} {
		d.api = httpapi.New(httpapi.Options{Backend: &slow{d.mem, before}, Access: door})
		if res, raw := d.call(tc.method, tc.path, tc.body, "Who", "eve"); res.StatusCode != http.StatusForbidden {
			t.Errorf("%s %s: %d %s", tc.method, tc.path, res.StatusCode, raw)
		}
	}
}

// A request may begin while a witness has not read its log yet, and knows of nobody.
func TestRequestFromBeforeTheLogWasRead(t *testing.T) {
	d, _ := guarded(t)
	r, w := httptest.NewRequest("GET", "/v1/config", nil), httptest.NewRecorder()
	r.Header.Set("Who", "early")
	if d.api.ServeHTTP(w, r); w.Code != http.StatusServiceUnavailable {
		t.Errorf("status %d", w.Code)
	}
}
