package httpapi_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/membership"
)

// openStream sends a GET request over a real connection, which is closed when the test ends.
func openStream(t *testing.T, url string, header ...string) *http.Response {
	t.Helper()
	req := must.Get(http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil))(t)
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	return must.Get(http.DefaultClient.Do(req))(t)
}

// startServer serves the API on a local port, and returns its URL.
func (d *demo) startServer() (url string) {
	srv := httptest.NewServer(d.api)
	d.t.Cleanup(srv.Close)
	return srv.URL
}

// followEventStream opens an event stream. next returns the next event, and stop closes the stream.
func followEventStream(t *testing.T, url string, header ...string) (next func() *api.Event, stop func()) {
	t.Helper()
	res := openStream(t, url, header...)
	if ct := res.Header.Get("Content-Type"); res.StatusCode != http.StatusOK || ct != "text/event-stream" {
		t.Fatalf("%s: %d %s", url, res.StatusCode, ct)
	}
	lines := bufio.NewScanner(res.Body)
	next = func() *api.Event {
		t.Helper()
		for lines.Scan() {
			if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
				var ev api.Event
				must.NoError(t, json.Unmarshal([]byte(data), &ev))
				return &ev
			}
		}
		t.Fatalf("the stream ended: %v", lines.Err())
		return nil
	}
	return next, func() { _ = res.Body.Close() }
}

func TestEventStream(t *testing.T) {
	d := newDemo(t)
	url := d.startServer()
	last := d.mem.State().LastEventSeq()

	next, stop := followEventStream(t, url+"/v1/events?follow=1&since=0")
	for seq := uint64(1); seq <= last; seq++ {
		if ev := next(); ev.Seq != seq {
			t.Errorf("event %d in place %d", ev.Seq, seq)
		}
	}
	fromNow, stopToo := followEventStream(t, url+"/v1/events/stream")
	defer stopToo()
	d.expirePrimaryLease() // This event occurs while the stream is open.
	if ev := next(); ev.Kind != "lease-lost" || ev.Seq != last+1 || fromNow().Seq != ev.Seq {
		t.Errorf("got %+v", ev)
	}
	stop()

	next, stop = followEventStream(t, url+"/v1/events/stream", "Last-Event-ID", fmt.Sprint(last))
	defer stop()
	if ev := next(); ev.Seq != last+1 {
		t.Errorf("after the last id: %+v", ev)
	}
}

func TestEventStreamsAreBounded(t *testing.T) {
	d := newDemo(t)
	url := d.startServer()
	var stops []func()
	for range 256 {
		_, stop := followEventStream(t, url+"/v1/events/stream")
		stops = append(stops, stop)
	}
	got := expectJSON[httpapi.Error](d, http.StatusTooManyRequests, "GET", "/v1/events/stream", "")
	if got.Code != entry.CodeExhausted {
		t.Errorf("got %+v", got)
	}
	index := d.mem.State().Index
	res, _ := d.doRequest("POST", "/v1/fences", `{"op":"off","host":"db3","by":"x","reason":"x","wait":"1s"}`)
	if res.StatusCode != http.StatusTooManyRequests || d.mem.State().Index != index {
		t.Errorf("got status %d and %d entries for a request that cannot be awaited, want 429 and 0",
			res.StatusCode, d.mem.State().Index-index)
	}
	for _, stop := range stops {
		stop()
	}
	expectJSON[struct{}](d, http.StatusOK, "GET", "/v1/events", "") // A list needs no slot.
}

// A reader who opens many streams does not keep other callers from waiting.
func TestStreamsOfOnePrincipal(t *testing.T) {
	d, _ := newSecuredDemo(t)
	url := d.startServer()
	refused := 0
	for range 256 {
		if openStream(t, url+"/v1/events/stream", "Who", "viewer").StatusCode == http.StatusTooManyRequests {
			refused++
		}
	}
	res, raw := d.doRequest("POST", "/v1/fences", `{"op":"off","host":"db3","reason":"x","wait":"1ms"}`, "Who", "admin")
	if res.StatusCode >= 400 || refused == 0 {
		t.Errorf("want a waiting request to succeed while a reader's streams are limited, got %d %s",
			res.StatusCode, raw)
	}
}

func TestEventList(t *testing.T) {
	d := newDemo(t)
	for range 2100 { // This is more than the state keeps.
		d.mustApply(audit.Note{Kind: audit.NoteResumed, Text: "x"})
	}

	last := d.mem.State().LastEventSeq()
	for _, tc := range []struct {
		query string
		n     int
		first uint64
		gap   bool
	}{
		{"", 100, last - 99, false},
		{"?since=-3", 3, last - 2, false},
		{fmt.Sprintf("?since=%d", last-7), 7, last - 6, false},
		{fmt.Sprintf("?since=%d", last), 0, 0, false},
		{"?since=5&limit=10", 10, last - 1999, true},
		{"?since=-99999999", 1000, last - 1999, false},
	} {
		got := getJSON[adminapi.EventsBody](d, "/v1/events"+tc.query)
		startsElsewhere := len(got.Events) > 0 && got.Events[0].Seq != tc.first
		hasWrongEvents := len(got.Events) != tc.n || startsElsewhere
		if got.LastSeq != last || got.Gap != tc.gap || hasWrongEvents {
			t.Errorf("%q: last %d, gap %v, %d events", tc.query, got.LastSeq, got.Gap, len(got.Events))
		}
	}
}

// A stream that cannot deliver some events sends a gap event instead.
func TestGapsAreEvents(t *testing.T) {
	d := newDemo(t)
	url := d.startServer()
	order := expectJSON[adminapi.RequestStatusBody](d, 202, "POST", "/v1/fences",
		`{"op":"off","host":"db3","by":"a","reason":"b"}`).Request.ID
	d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "off")
	last, ofOrder := d.mem.State().LastEventSeq(), fmt.Sprint("/v1/fences/", order, "/events")
	rest := d.expectStatus(200, "GET", ofOrder, "", "Last-Event-ID", fmt.Sprint(last-1))
	if strings.Count(rest, "data: ") != 1 || !strings.Contains(rest, "request-done") {
		t.Errorf("want only the request-done event in the rest of the stream, got %s", rest)
	}
	d.expectStatus(204, "GET", ofOrder, "", "Last-Event-ID", fmt.Sprint(last))

	assertContains(t, d.expectStatus(200, "GET", "/v1/events?since=999999", ""), `"gap":true`)
	// The ID is from before a restore.
	next, stop := followEventStream(t, url+"/v1/events/stream", "Last-Event-ID", "999999")
	if ev := next(); ev.Kind != httpapi.KindGap || ev.Seq != last {
		t.Errorf("%+v", ev)
	}
	stop()
	for range 2001 {
		d.mustApply(membership.RecordChange{Op: membership.OpAdd, Name: "w2"})
	}
	assertContains(t, d.expectStatus(200, "GET", ofOrder, ""), `"kind":"gap"`)
	next, stop = followEventStream(t, url+"/v1/events/stream", "Last-Event-ID", fmt.Sprint(last))
	defer stop()
	if gap, ev := next(), next(); gap.Kind != httpapi.KindGap || gap.Seq != last+1 || ev.Seq != last+2 {
		t.Errorf("%+v, then %+v", gap, ev)
	}
}
