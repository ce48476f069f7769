//go:build integration

package dns

import (
	"net/netip"
	"testing"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// TestCatalog lets Knot find our zones in a catalog: one that is declared later comes by itself,
// and goes when it is gone.
func TestCatalog(t *testing.T) {
	const catalog = "catalog.test."
	view := func(index uint64, names ...string) *dnsfailover.View {
		t.Helper()
		var zones []dnsfailover.ZoneSpec
		for _, name := range names {
			zones = append(zones, dnsfailover.ZoneSpec{
				Name: name, NS: []dnsfailover.NameServer{{Name: "ns1." + name, Addrs: []netip.Addr{netip.MustParseAddr("127.0.0.1")}}},
				Records: []dnsfailover.RRset{{Name: "h1." + name, Type: dns.TypeA, Values: []string{"192.0.2.11"}}},
			})
		}
		v := must.Get(dnsfailover.Build(index, append(zones, dnsfailover.CatalogZone(catalog, uint32(index), zones)), nil))(t)
		return v
	}
	port := ports.Port(t)
	source := new(dnsfailover.StaticSource)
	source.Set(view(1, Apex))
	master := runServer(t, dnsfailover.Config{Source: source, Transfer: dnsfailover.TransferConfig{
		Keys: []dnsfailover.TSIGKey{{Name: keyName, Secret: keySecret}}, Notify: []dnsfailover.Secondary{{Addr: loopback(port), Key: keyName}},
	}})
	knot := answering(t, "knot", port, lab.StartKnot(t, port, knotFollows(master)+`template:
  - id: member
    storage: DIR
    master: quorate
    acl: notify
zone:
  - domain: `+catalog+`
    storage: DIR
    master: quorate
    acl: notify
    catalog-role: interpret
    catalog-template: member
`, nil)) // it answers for h1 of our first zone
	serves := func(name string, want int) {
		t.Helper()
		knot.wait(t, bound, "h1."+name, dns.TypeA, func(reply *dns.Msg) bool { return reply.Rcode == want })
	}
	source.Set(view(2, Apex, "second.test."))
	serves("second.test.", dns.RcodeSuccess)
	source.Set(view(3, Apex))
	serves("second.test.", dns.RcodeRefused)
}
