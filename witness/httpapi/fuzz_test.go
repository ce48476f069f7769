package httpapi_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/witness/httpapi"
)

// FuzzRequests sends two arbitrary requests to the API. Neither may panic or end in an internal
// error, and a response that claims to be JSON must be valid.
func FuzzRequests(f *testing.F) {
	for _, r := range [][3]string{
		{"GET", "/v1/status?consistent=1", ""},
		{"GET", "/v1/clusters/demo/explain", ""},
		{"GET", "/v1/clusters/demo/role/replica?lag=100", ""},
		{"GET", "/v1/events?since=-5&limit=2", ""},
		{"GET", "/v1/fences/history?host=db1", ""},
		{"GET", "/v1/dns/db.example.org", ""},
		{
			"POST",
			"/v1/fences",
			`{"op":"off","host":"db3","by":"a","reason":"b","key":"k","override":["fence.rate"],"timeout":"5s"}`,
		},
		{"POST", "/v1/fences?wait=1ms", `{"op":"reboot","host":"db1","by":"a","reason":"b","dry_run":true}`},
		{"POST", "/v1/hosts/db1/confirm-off", `{"by":"a","reason":"b"}`},
		{"POST", "/v1/clusters/demo/switchover", `{"to":"pg2","by":"a","reason":"b"}`},
		{
			"PUT",
			"/v1/config?by=a",
			"hosts:\n- {name: db1, addresses: [10.0.0.1]}\nclusters:\n" +
				"- {name: demo, kind: patroni, fencing: none, members: [{name: pg1, host: db1}]}\n",
		},
		{"POST", "/v1/config/validate", `{"zones":[{"name":"x.org"}]}`},
		{"PUT", "/v1/access/principals/eve", `{"kind":"user","roles":[{"role":"admin"}]}`},
		{"POST", "/v1/access/principals/eve/tokens", `{"ttl":"1h"}`},
		{"POST", "/v1/witnesses", `{"name":"w4","peer":"x:1"}`},
		{"DELETE", "/v1/witnesses/w3", ""},
	} {
		f.Add(r[0], r[1], r[2], "GET", "/v1/status", "")
	}
	backend := &swappableBackend{memapi.NewThreeWitnesses(7001)}
	api := httpapi.New(httpapi.Options{Backend: backend, ZoneFile: func(string) (string, error) { return "", nil }})
	f.Fuzz(func(t *testing.T, method, path, body, method2, path2, body2 string) {
		backend.Backend = newDemo(t).mem
		fuzzOneRequest(t, api, method, path, body)
		fuzzOneRequest(t, api, method2, path2, body2)
	})
}

// fuzzOneRequest sends one request, and checks that it causes no panic, internal error or invalid
// JSON.
func fuzzOneRequest(t *testing.T, api http.Handler, method, path, body string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond) // The timeout ends streams.
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://w1"+path, strings.NewReader(body))
	if err != nil || !strings.HasPrefix(path, "/") {
		return // No server would pass such a request to the handler.
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	rec := httptest.NewRecorder()
	defer func() {
		if p := recover(); p != nil {
			if err, ok := p.(error); !ok || !errors.Is(err, http.ErrAbortHandler) {
				t.Errorf("%s %q %q", method, path, body)
				panic(p)
			}
		}
	}()
	api.ServeHTTP(rec, req)
	if rec.Code == http.StatusInternalServerError {
		t.Errorf("%s %q %q: %s", method, path, body, rec.Body)
	}
	if rec.Header().Get("Content-Type") == "application/json" && rec.Body.Len() > 0 && !json.Valid(rec.Body.Bytes()) {
		t.Errorf("%s %q %q: no JSON: %s", method, path, body, rec.Body)
	}
}
