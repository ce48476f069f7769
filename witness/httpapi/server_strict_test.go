package httpapi_test

import (
	"bytes"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/httpapi"
)

// Anything in a request that the API would otherwise ignore or guess at is refused.
func TestUnknownOrAmbiguousInputIsRefused(t *testing.T) {
	d := newDemo(t)
	const off = `{"op":"off","host":"db3","by":"a","reason":"b"`
	index := d.mem.State().Index
	// The items are the expected message, the method, the path, the body and the headers.
	for _, tc := range [][]string{
		{
			"body.dry_run: the field is given more than once",
			"POST",
			"/v1/fences",
			off + `,"dry_run":true,"dry_run":false}`,
		},
		{"body.Host: unexpected", "POST", "/v1/fences", off + `,"Host":"db2"}`},
		{"body.dry_run: null", "POST", "/v1/fences", off + `,"dry_run":null}`},
		{
			"body.roles[0].ROLE: unexpected",
			"PUT",
			"/v1/access/principals/a",
			`{"kind":"user","roles":[{"role":"viewer","ROLE":"admin"}]}`,
		},
		{
			`YAML 1.1 (as in Ansible) reads an unquoted off as false. Write "off"`,
			"POST",
			"/v1/fences",
			`{"op":false,"host":"db3","by":"a","reason":"b"}`,
		},
		{
			"query.dry_run: unknown query parameter; body.op: expected value to be one of",
			"POST",
			"/v1/fences?dry_run=1",
			`{"op":"x","host":"db3","reason":"b"}`,
		},
		{
			"query.dry_run: the value is given more than once",
			"PUT",
			"/v1/config?confirm=demo&dry_run=0&dry_run=1",
			"sites: []",
		},
		{"query.dry_run: the value is empty", "PUT", "/v1/config?confirm=demo&dry_run", "sites: []"},
		{"query: invalid semicolon", "PUT", "/v1/config?confirm=demo&by=a;dry_run=1", "sites: []"},
		{
			"body: this operation accepts no request body",
			"DELETE",
			"/v1/config?name=cluster/demo&confirm=demo",
			`{"dry_run":true}`,
		},
		{`wait: "90" must be a duration`, "POST", "/v1/fences", off + `,"dry_run":true,"wait":"90"}`},
		{`ds_ttl: "90" must be a duration`, "POST", "/v1/zone-keys/db.example.org", `{"ds_ttl":"90"}`},
		{
			"query.cursor: expected string to be the value of the field 'next' from a previous response",
			"GET",
			"/v1/requests?cursor=zz",
			"",
		},
		{"query.member: unknown", "GET", "/v1/clusters/demo/role/primary/pg1?member=pg2", ""},
		{"query.wait: waiting for a change requires the `index` parameter", "GET", "/v1/clusters?wait=1s", ""},
		{"header.If-Match: this operation does not", "POST", "/v1/fences", off + "}", "If-Match", `"1"`},
		{
			"header.Idempotency-Key: this operation does not",
			"POST",
			"/v1/access/break-glass",
			`{"count":1}`,
			"Idempotency-Key",
			"k",
		},
		{"header.Idempotency-Key: the value is empty", "POST", "/v1/fences", off + "}", "Idempotency-Key", ""},
		{"header.Quorate-Dry-Run: unknown", "POST", "/v1/fences", off + "}", "Quorate-Dry-Run", "1"},
	} {
		assertContains(t, expectJSON[httpapi.Problem](d, http.StatusBadRequest, tc[1], tc[2], tc[3], tc[4:]...).Detail,
			tc[0])
	}
	d.expectStatus(http.StatusNotFound, "GET", "/v1/fences//history", "")
	if d.mem.State().Index != index {
		t.Error("something was done")
	}
}

func TestProblemHeaders(t *testing.T) {
	d := newDemo(t)
	loseQuorum(d)
	for _, tc := range [][4]string{
		{"DELETE", "/v1/fences", "Allow", "GET, HEAD, POST"},
		{"GET", "/v1/status?consistent=1", "Retry-After", "1"},
		{"GET", "/v1/clusters/nope", "Retry-After", ""},
	} {
		res, _ := d.doRequest(tc[0], tc[1], "")
		if res.Header.Get(tc[2]) != tc[3] || res.Header.Get("Content-Type") != "application/problem+json" {
			t.Errorf("%v: %v", tc, res.Header)
		}
		p := expectJSON[httpapi.Problem](d, res.StatusCode, tc[0], tc[1], "")
		assertContains(t, d.expectStatus(http.StatusOK, "GET", p.Type, ""), p.Title)
	}
}

func TestPanicReturnsAnErrorAndRecordsAnEvent(t *testing.T) {
	d, authenticator := newSecuredDemo(t)
	d.rebuildAPI(httpapi.Options{Authenticator: authenticator, Hardware: func() hw.Report { panic("a fault") }})
	assertContains(t,
		d.expectStatus(http.StatusInternalServerError, "GET", "/v1/hardware", "", "Who", "viewer", "X-Request-Id",
			"r1"), `"code":"internal"`, "#r1")
	if !slices.Equal(authenticator.refused, []string{"viewer " + access.RulePanic}) {
		t.Fatal(authenticator.refused)
	}
	d.mustApply(access.ActivityReport{
		Witness: "w1",
		Denials: []access.DenialRecord{{Principal: "viewer", Rule: access.RulePanic, Count: 1}},
	})
	assertContains(t,
		d.expectStatus(http.StatusOK, "GET", "/v1/events?kind=api-panic&level=alert", "", "Who", "viewer"),
		"1 request from viewer caused an internal error on w1")
}

func TestRequestIDAndTrace(t *testing.T) {
	const trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	d, authenticator := newSecuredDemo(t)
	var journal bytes.Buffer
	d.rebuildAPI(httpapi.Options{Authenticator: authenticator, Log: slog.New(slog.NewTextHandler(&journal, nil))})
	res, _ := d.doRequest("POST", "/v1/fences", rebootBody, "Who", "fencer", "X-Request-Id", "job-7", "traceparent",
		trace)
	for _, where := range []string{
		res.Header.Get("X-Request-Id") + res.Header.Get("traceparent"),
		journal.String(),
		d.expectStatus(200, "GET", "/v1/events?since=-1", "", "Who", "viewer"),
	} {
		assertContains(t, where, "job-7", trace)
	}
	res, _ = d.doRequest("POST", "/v1/fences", rebootBody, "Who", "fencer", "X-Request-Id", "a b", "traceparent", "x")
	id := res.Header.Get("X-Request-Id")
	isNewIDLogged := len(id) >= 20 && strings.Contains(journal.String(), id)
	if res.StatusCode != 202 || !isNewIDLogged || res.Header.Get("traceparent") != "" {
		t.Errorf("%d %v", res.StatusCode, res.Header)
	}
}

// CORS allows only reads, and only from the configured origins.
func TestOrigins(t *testing.T) {
	const page = "https://status.example.org"
	d, authenticator := newSecuredDemo(t)
	d.rebuildAPI(httpapi.Options{Authenticator: authenticator, CORSOrigins: []string{page}})
	for _, tc := range []struct {
		origin, method, asks string
		status               int
		shared               bool
	}{
		{page, "OPTIONS", "GET", 204, true},
		{page, "GET", "", 200, true},
		{page, "OPTIONS", "POST", 405, false},
		{page, "POST", "", 403, false},
		{page + ".test", "GET", "", 200, false},
	} {
		req, rec := httptest.NewRequest(tc.method, "/v1/fences", nil), httptest.NewRecorder()
		req.Header = http.Header{"Who": {"admin"}, "Origin": {tc.origin}, "Access-Control-Request-Method": {tc.asks}}
		if d.api.ServeHTTP(rec, req); rec.Code != tc.status ||
			(rec.Header().Get("Access-Control-Allow-Origin") != "") != tc.shared {
			t.Errorf("%+v: %d %v", tc, rec.Code, rec.Header())
		}
	}
}
