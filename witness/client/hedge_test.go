package client_test

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/client"
)

// The leader has lost power and never responds, and the other witness has no quorum at first.
func TestUnresponsiveWitnessDoesNotBlockHedgedRequest(t *testing.T) {
	var asked atomic.Int32
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		<-r.Context().Done()
	}))
	defer silent.Close()
	electing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if asked.Add(1) == 1 {
			http.Error(w, `{"code": "no-quorum"}`, http.StatusServiceUnavailable)
		}
	}))
	defer electing.Close()
	w := must.Get(client.New([]string{silent.URL, electing.URL}, client.Identity{}, client.Options{
		HedgeDelay:    time.Millisecond,
		RetryInterval: 50 * time.Millisecond,
	}))(t)
	must.Get(w.DoHedged(t.Context(), http.MethodGet, "/", nil, 0))(t)
}
