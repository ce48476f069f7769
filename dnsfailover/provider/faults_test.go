package provider

import (
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/libdns/libdns"
)

// lossy does what it is asked, or not, and often says that it failed.
func lossy(rnd *rand.Rand, api http.Handler) http.Handler {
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

// Whatever becomes of single requests: a name that is written again and again has its addresses in the end,
// no others, and what belongs to others stays.
func TestWriteThroughFaults(t *testing.T) {
	t.Parallel()
	for seed := range uint64(50) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		ocean := &fakeOcean{t: t, last: 9, records: []fakeOceanRecord{{1, "MX", "db", "mail", 1800}, {2, "A", "db", "203.0.113.1", 1800}}}
		hetzner := &fakeHetzner{t: t, sets: []fakeHetznerSet{{"db", "A", 300, []fakeHetznerValue{{"203.0.113.1"}}}, {"db", "MX", 300, []fakeHetznerValue{{"10 mail"}}}}}
		for driver, api := range map[string]http.Handler{"digitalocean": ocean, "hetzner": hetzner} {
			if driver == "hetzner" && seed%50 != 0 { // its actions take their time
				continue
			}
			p := open(t, driver, lossy(rnd, api), map[string]string{"token": secret})
			target := Target{Provider: p, Zone: "corp.example", Record: "db", Lead: leads}
			for entry, want := range [][]string{{"192.0.2.1", "2001:db8::1"}, {"192.0.2.2"}, {}, {"2001:db8::3"}} {
				var err error
				for range 200 {
					if _, err = target.Write(t.Context(), uint64(entry+1), want); err == nil {
						break
					}
				}
				calm := Target{Provider: open(t, driver, api, map[string]string{"token": secret}), Zone: "corp.example", Record: "db"}
				now, lerr := calm.look(t.Context())
				if err != nil || lerr != nil {
					t.Fatalf("seed %d, %s: %v, %v", seed, driver, err, lerr)
				}
				marks := only(now.records, func(r libdns.Record) bool { return r.RR().Type == "TXT" })
				if !slices.Equal(now.addresses, want) || now.entry != uint64(entry+1) || len(marks) > 2 {
					t.Fatalf("seed %d, %s: %+v, want %v", seed, driver, now, want)
				}
			}
		}
		if ocean.records[0].Type != "MX" || hetzner.at("db", "MX") < 0 {
			t.Fatalf("seed %d: others' records are gone", seed)
		}
	}
}
