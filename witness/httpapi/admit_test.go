package httpapi_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"quorate/witness"
	"quorate/witness/httpapi"
)

func TestUndecidedCallIsRefused(t *testing.T) {
	d, _ := guarded(t)
	d.api.Undecided("GET /v1/new")
	if res, raw := d.call("GET", "/v1/new", "", "Who", "admin"); res.StatusCode != http.StatusForbidden {
		t.Errorf("%d %s", res.StatusCode, raw)
	}
}

// This witness has applied its log up to somewhere before the first principal.
func TestHalfwayBeforeTheLogWasRead(t *testing.T) {
	d, door := guarded(t)
	for _, c := range []struct {
		method, path, body string
		replayed           error
	}{
		{"GET", "/v1/config", "", witness.ErrNoQuorum},
		{"POST", "/v1/fences", `{"op":"off","host":"db3","by":"x","reason":"x"}`, nil},
		{"PUT", "/v1/access/principals/eve", `{"kind":"person","roles":[{"role":"admin"}]}`, nil},
	} {
		index := d.mem.State().Index
		d.api = httpapi.New(httpapi.Options{Backend: &slow{d.mem, newDemo(t).mem.State()}, Access: door, Replayed: func(context.Context) error { return c.replayed }})
		if res, raw := d.call(c.method, c.path, c.body, "Who", "early"); res.StatusCode != http.StatusServiceUnavailable || d.mem.State().Index != index {
			t.Errorf("%s: %d %s", c.path, res.StatusCode, raw)
		}
	}
}

func TestOrdersWaitInPlacesOfTheirOwn(t *testing.T) {
	d, _ := guarded(t)
	srv := httptest.NewServer(d.api)
	defer srv.Close()
	for i := range 256 {
		r, _ := http.NewRequest("GET", srv.URL+"/v1/events/stream", nil)
		r.Header.Set("Who", []string{"viewer", "half", "approver", "fencer"}[i%4])
		res, err := srv.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
	}
	if res, raw := d.call("POST", "/v1/fences", `{"op":"off","host":"db3","reason":"x","wait":"1ms"}`, "Who", "fencer"); res.StatusCode >= 400 {
		t.Errorf("%d %s", res.StatusCode, raw)
	}
}

func TestRoleCheckTellsStrangersNoReason(t *testing.T) {
	d, _ := guarded(t)
	why := d.mem.View().Health("demo").Why
	for who, told := range map[string]bool{"": false, "half": false, "viewer": true} {
		if _, raw := d.call("GET", "/v1/clusters/demo/role/primary", "", "Who", who); strings.Contains(raw, why) != told {
			t.Errorf("%q: %s", who, raw)
		}
	}
}
