package httpapi_test

import (
	"bufio"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access/authn"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/webui"
)

// openLiveStream opens the stream of some reads. next returns the body and the status of the next
// response to one of them.
func (d *demo) openLiveStream(header []string, reads ...string) (next func(read string) (string, int)) {
	res := openStream(d.t, d.startServer()+"/v1/live?"+url.Values{"read": reads}.Encode(), header...)
	d.t.Cleanup(func() { _ = res.Body.Close() })
	lines := bufio.NewScanner(res.Body)
	return func(read string) (string, int) {
		d.t.Helper()
		for i := 0; i < 60 && lines.Scan(); i++ {
			var ev api.LiveEvent
			if json.Unmarshal([]byte(strings.TrimPrefix(lines.Text(), "data: ")), &ev) == nil && ev.Read == read {
				return string(must.Get(json.Marshal(ev.Body))(d.t)), ev.Status
			}
		}
		d.t.Fatalf("nothing came of %q: %v", read, lines.Err())
		return "", 0
	}
}

func TestLiveSendsEachAnswerAndThenItsChanges(t *testing.T) {
	d := newDemo(t)
	const (
		one      = "/v1/clusters/demo"
		filtered = "/v1/clusters?health=failover,down"
		zone     = "/v1/dns/db.example.org"
		absent   = "/v1/clusters/none"
	)
	next := d.openLiveStream(nil, one, filtered, zone, absent)
	for _, want := range [][2]string{
		{one, `"status":"partial"`},
		{filtered, `"clusters":[]`},
		{zone, `"$ORIGIN`},
		{absent, `"code":"not-found"`},
	} {
		body, _ := next(want[0])
		must.Contain(t, body, want[1])
	}
	d.expirePrimaryLease()
	body, _ := next(filtered)
	must.Contain(t, body, `"status":"failover"`)
	next("") // A heartbeat arrives while nothing changes.
}

func TestLiveTakesPlainReadsOnly(t *testing.T) {
	d := newDemo(t)
	for _, read := range []string{
		"/metrics", "/v1/live?read=/v1/status", "/v1/events/stream", "/v1/events?follow=1", "/v1/status?index=1",
		"/v1/../metrics", "/v1/backup/", "/v1/leader", "/v1/session/callback", "/v1/session/provider",
		"http://other/v1/status",
	} {
		must.Contain(t, d.expectStatus(http.StatusBadRequest, "GET", "/v1/live?read="+url.QueryEscape(read), ""),
			"Use only GET endpoints that return an ETag header")
	}
}

func TestLiveUsesTheCallersPermissions(t *testing.T) {
	d, _ := newSecuredDemo(t)
	_, status := d.openLiveStream([]string{"Who", "bot"}, "/v1/access")("/v1/access")
	must.Equal(t, status, http.StatusForbidden)
}

// The reads of a stream are rate-limited, and do not use up the limit for the caller's other
// requests.
func TestLiveReadsAreRateLimited(t *testing.T) {
	d, token := newDemoWithSessions(t)
	d.rebuildAPI(httpapi.Options{
		Authenticator: authn.New(authn.Options{
			Node:      d.mem.Witness("w1"),
			Log:       slog.New(slog.DiscardHandler),
			RateLimit: 0.001,
			Burst:     2,
		}),
	})
	as := []string{"Authorization", "Bearer " + token}
	_, status := d.openLiveStream(as, "/v1/status", "/v1/witnesses", "/v1/clusters")("/v1/clusters")
	must.Equal(t, status, http.StatusTooManyRequests)
	d.expectStatus(200, "POST", "/v1/clusters/demo/prepare", prepareBody, as...)
}

func TestThePageIsServedUnderItsPolicy(t *testing.T) {
	d := newDemo(t)
	res, body := d.doRequest("GET", "/", "")
	must.Contain(t, body, "<title>Quorate</title>")
	must.Equal(t, res.Header.Get("Content-Security-Policy"), webui.ContentSecurityPolicy)
	d.expectStatus(http.StatusNotModified, "GET", "/", "", "If-None-Match", res.Header.Get("ETag"))
	d.expectStatus(http.StatusNotFound, "GET", "/page/none.js", "")

	size := 0
	for path := range webui.Files() {
		size += len(d.expectStatus(http.StatusOK, "GET", path, "", "Accept-Encoding", "gzip"))
	}
	if t.Logf("%d files, %d bytes as they are sent", len(webui.Files()), size); size > 250_000 {
		t.Error("the web UI exceeds its limit of 250,000 bytes")
	}
}
