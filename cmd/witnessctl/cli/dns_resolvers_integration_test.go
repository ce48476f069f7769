//go:build integration

package cli

import (
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// TestResolversOfAllKinds tests Unbound in four configurations: the default, with prefetching, with
// a minimum TTL, and with serving of expired records.
func TestResolversOfAllKinds(t *testing.T) {
	source := new(dnsfailover.StaticSource)
	source.Set(must.Get(dnsfailover.Build(1, []dnsfailover.ZoneSpec{{
		Name:    "ttl.test",
		NS:      []dnsfailover.NameServer{{Name: "ns", Addrs: []netip.Addr{netip.MustParseAddr("127.0.0.1")}}},
		Records: []dnsfailover.RRset{{Name: "www", Type: dns.TypeA, TTL: 5, Values: []string{"192.0.2.1"}}},
	}}, nil))(t))
	server := must.Get(dnsfailover.NewServer(dnsfailover.Config{Addrs: []string{"127.0.0.1:0"}, Source: source}))(t)
	must.Run(t, server.Run)
	<-server.Ready()
	var wg sync.WaitGroup
	for settings, want := range map[string]string{
		"":                  "honors",
		"prefetch: yes":     "honors",
		"cache-min-ttl: 30": "raises the TTL",
		// Unbound returns an expired record immediately, with a TTL of 30 s, even though the
		// upstream server is healthy.
		"serve-expired: yes": "raises the TTL",
	} {
		resolver := startUnbound(t, server.Addrs()[0], settings)
		wg.Go(func() {
			answer := authoritativeAnswer{name: "www.ttl.test", ttl: 5, queryType: dns.TypeA}
			r := testResolver(t.Context(), answer, resolver, 13*time.Second)
			if !strings.Contains(r.Result, want) {
				t.Errorf("%q: %s, want %s", settings, r.Result, want)
			}
		})
	}
	wg.Wait()
}

// startUnbound starts an Unbound resolver with extra settings, waits until it resolves the test
// name, and returns its address.
func startUnbound(t *testing.T, upstream netip.AddrPort, settings string) string {
	t.Helper()
	port := ports.Port(t)
	addr := fmt.Sprint("127.0.0.1:", port)
	lab.StartUnbound(t, port, "ttl.test", upstream.String(), "module-config: iterator\n"+settings, nil)
	lab.WaitFor(t, time.Minute, "unbound with "+settings, func() bool {
		reply, err := dns.Exchange(new(dns.Msg).SetQuestion("www.ttl.test.", dns.TypeA), addr)
		return err == nil && len(reply.Answer) == 1
	})
	return addr
}
