//go:build integration

package bgp

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/test/routing/routerlab"
	"github.com/quorate/quorate/witness/api"
)

// TestBenchAgainstDNS measures the time from a promotion to the first write of a client. One client uses
// a caching resolver, and one behind each router uses the service address. All measure the same
// switchovers.
func TestBenchAgainstDNS(t *testing.T) {
	const interval, maxRatio = 10 * time.Millisecond, 0.1
	runs := lab.BenchRuns(t)
	if !lab.BenchPartEnabled("bgp") {
		t.Skip("the part bgp is not selected")
	}
	f := newFixture(t, options{ttl: 10 * time.Second, noClients: true})
	resolver := routerlab.StartResolver(t, f.Lab, f.Witnesses.Client, f.Witnesses.Hosts(), pairs.LeaseName)
	byName := routerlab.StartClient(t, "dns", interval, resolver.Resolve(func(address string) routerlab.WriteFunc {
		return routerlab.WriteToRedis(f.Witnesses.Client, address)
	}))
	byAddress := lab.Map(f.routers, func(r *routerlab.Router) *routerlab.Client {
		write := routerlab.WriteToRedis(r.Client, routerlab.ServiceIPv4)
		return routerlab.StartClient(t, string(r.Software()), interval, write)
	})

	milliseconds := map[*routerlab.Client][]float64{}
	for _, age := range routerlab.RandomCacheAges(runs) {
		next := f.Heal(t).Peer
		resolver.WaitCacheAge(t, age)
		f.switchTo(t, next)
		promoted := f.readLastPromotion(t)
		for _, c := range append(byAddress, byName) {
			elapsed := c.WaitWrite(t, promoted, next.Name).Sub(promoted)
			milliseconds[c] = append(milliseconds[c], 1000*elapsed.Seconds())
		}
	}
	for _, c := range byAddress {
		note := fmt.Sprintf("from the promotion to the first write, through %s and through Unbound with a TTL of %s",
			c, routerlab.DNSTTL)
		result := lab.MedianResult("bgp-"+c.String()+"-vs-dns", "ms", note, milliseconds[c], milliseconds[byName])
		result.Publish(t)
		t.Logf("%s: %.0f, DNS: %.0f", c, result.OursSamples, result.PeerSamples)
		if result.Ours > maxRatio*result.Peer {
			t.Errorf("BGP with %s takes more than %g times as long as DNS", c, maxRatio)
		}
	}
}

// readLastPromotion returns the time at which the witnesses chose the current primary. The database is
// promoted after that, so the measured times include its promotion.
func (f *fixture) readLastPromotion(t *testing.T) time.Time {
	var body struct{ Events []api.Event }
	must.NoError(t, f.Witnesses.Get(t.Context(), "/v1/events?consistent=true&kind=promoted", &body))
	return body.Events[len(body.Events)-1].Time
}
