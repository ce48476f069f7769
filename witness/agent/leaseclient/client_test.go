package leaseclient

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

// The wait for an overloaded witness must leave enough time to renew the shortest lease at another one.
func TestExtraWaitFollowsShortestTTL(t *testing.T) {
	var ttl atomic.Int64
	witness := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"lease": "db", "ttl": %d}`, ttl.Load())
	}))
	defer witness.Close()
	c := must.Get(New(Config{Witnesses: []string{witness.URL}}))(t)
	must.Equal(t, c.renewalBackoff(0).MaxExtraWait, 0, "before the first response")
	for _, step := range []struct {
		ttl  int64
		want time.Duration
	}{{10, 2 * time.Second}, {2, 400 * time.Millisecond}, {0, 400 * time.Millisecond}, {30, 400 * time.Millisecond}} {
		ttl.Store(step.ttl)
		must.Get(c.Call(t.Context(), "db", "renew", api.ReleaseRequest{}))(t)
		must.Equal(t, c.renewalBackoff(0).MaxExtraWait, step.want, "after a response with the TTL", step.ttl)
	}
}
