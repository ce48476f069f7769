//go:build integration

package webui

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/webui"
)

// stubWitness serves the web UI with an event stream that has only heartbeats. It produces failures
// that are hard to cause in a real witness.
type stubWitness struct {
	*httptest.Server
	// streamDelay is the time before the first message of a stream, in nanoseconds.
	streamDelay atomic.Int64
	// isBroken ends the streams and truncates the session. brokenSessions counts those responses.
	isBroken       atomic.Bool
	brokenSessions atomic.Int64
}

func startStubWitness(t *testing.T) *stubWitness {
	s, mux := &stubWitness{}, http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		file := webui.Files()[r.URL.Path]
		w.Header().Set("Content-Type", file.ContentType)
		_, _ = w.Write(file.Bytes)
	})
	mux.HandleFunc("/v1/session", func(w http.ResponseWriter, _ *http.Request) {
		if s.isBroken.Load() {
			s.brokenSessions.Add(1)
			fmt.Fprint(w, `{"node":`)
			return
		}
		fmt.Fprint(w, `{"node": "w1", "name": "anna", "auth_method": "token", "permissions": {"fence": ["db"]}}`)
	})
	mux.HandleFunc("/v1/live", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		retry.Sleep(r.Context(), time.Duration(s.streamDelay.Load()))
		for r.Context().Err() == nil && !s.isBroken.Load() {
			heartbeat, _ := json.Marshal(api.LiveEvent{Meta: api.Meta{Node: "w1"}, Time: time.Now()})
			fmt.Fprintf(w, "data: %s\n\n", heartbeat)
			_ = http.NewResponseController(w).Flush()
			retry.Sleep(r.Context(), 200*time.Millisecond)
		}
	})
	s.Server = httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return s
}

// TestReconnect checks that the warning about a lost connection ends when the witness responds.
func TestReconnect(t *testing.T) {
	t.Parallel()
	laptop := lab.LocalHost(t)
	w := startStubWitness(t)
	forEachBrowser(t, laptop, func(t *testing.T, b *browser) {
		w.streamDelay.Store(int64(10 * time.Second)) // The web UI warns after 6 seconds.
		b.open(w.URL)
		b.waitForText("Connection lost")
		b.waitUntilGone("Connection lost")
		w.streamDelay.Store(0)

		for _, screen := range []string{"/", "/no-such-page"} {
			w.brokenSessions.Store(0)
			w.isBroken.Store(true)
			b.waitForText("Connection lost")
			must.NoError(t, b.evaluate(fmt.Sprintf("location.hash = %q", screen), nil))
			lab.Wait(t, lab.DefaultTimeout, "attempts to reconnect", func(context.Context) error {
				return lab.ErrorUnless(w.brokenSessions.Load() > 2, "the page has stopped trying")
			})
			w.isBroken.Store(false)
			b.waitUntilGone("Connection lost")
		}
	})
}
