package provider

import (
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// newLossyHandler wraps api so that one in ten requests is lost, and one in ten is executed but its
// response is lost. In both cases the client gets the status 502.
func newLossyHandler(rnd *rand.Rand, api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch rnd.IntN(10) {
		case 0:
		case 1:
			api.ServeHTTP(httptest.NewRecorder(), r)
		default:
			api.ServeHTTP(w, r)
			return
		}
		w.WriteHeader(http.StatusBadGateway)
	})
}

// Repeated writes must reach the wanted addresses although requests and responses are lost, and
// must leave other records unchanged.
func TestWriteThroughFaults(t *testing.T) {
	t.Parallel()
	for seed := range uint64(50) {
		api := &fakeCloudflare{t: t, minTTL: 30, records: []fakeCloudflareRecord{
			{ID: "a", Type: "MX", Name: "db.corp.example", Content: "mail.corp.example", TTL: 300},
			{ID: "b", Type: "A", Name: "db.corp.example", Content: "203.0.113.1", TTL: 300},
		}}
		through := func(h http.Handler) Target {
			p := openWithServer(t, "cloudflare", h, map[string]string{"token": secret})
			return Target{Provider: p, Zone: "corp.example", Record: "db", VerifyLeader: assumeLeader}
		}
		unreliable, reliable := through(newLossyHandler(rand.New(rand.NewPCG(seed, 1)), api)), through(api)
		for i, want := range [][]string{{"192.0.2.1", "2001:db8::1"}, {"192.0.2.2"}, {}, {"2001:db8::3"}} {
			entry := uint64(i + 1)
			for range 200 {
				if _, err := unreliable.Write(t.Context(), entry, want); err == nil {
					break
				}
			}
			if now := must.Get(reliable.readState(t.Context()))(t); !slices.Equal(now.addresses, want) ||
				now.entry != entry {
				t.Fatalf("seed %d: %+v, want %v", seed, now, want)
			}
		}
		must.Equal(t, api.records[0].Type, "MX", "seed", seed)
	}
}
