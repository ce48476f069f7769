package ask_test

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"quorate/test/must"
	"quorate/witness/cluster/ask"
)

// The leader has lost its power, and the other one has no quorum at first.
func TestASilentWitnessDoesNotHoldUpTheRace(t *testing.T) {
	var asked atomic.Int32
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer silent.Close()
	electing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if asked.Add(1) == 1 {
			http.Error(w, `{"code": "no-quorum"}`, http.StatusServiceUnavailable)
		}
	}))
	defer electing.Close()
	w := must.Get(ask.New([]string{silent.URL, electing.URL}, ask.Identity{}, ask.Manner{Hedge: time.Millisecond, Again: 50 * time.Millisecond}))(t)
	must.Get(w.Race(t.Context(), http.MethodGet, "/", nil, 0))(t)
}
