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

// TestCatalog checks that Knot discovers Quorate's zones through a catalog zone. Knot must
// automatically serve a zone that is added later, and drop it when it is removed.
func TestCatalog(t *testing.T) {
	const catalog = "catalog.test."
	buildView := func(index uint64, names ...string) *dnsfailover.View {
		t.Helper()
		var zones []dnsfailover.ZoneSpec
		for _, name := range names {
			zones = append(zones, dnsfailover.ZoneSpec{
				Name: name,
				NS: []dnsfailover.NameServer{
					{Name: "ns1." + name, Addrs: []netip.Addr{netip.MustParseAddr("127.0.0.1")}},
				},
				Records: []dnsfailover.RRset{{Name: "h1." + name, Type: dns.TypeA, Values: []string{"192.0.2.11"}}},
			})
		}
		catalogZone := dnsfailover.CatalogZone(catalog, uint32(index), zones)
		return must.Get(dnsfailover.Build(index, append(zones, catalogZone), nil))(t)
	}
	port := ports.Port(t)
	source := new(dnsfailover.StaticSource)
	source.Set(buildView(1, Apex))
	master := runServer(t, dnsfailover.Config{Source: source, Transfer: dnsfailover.TransferConfig{
		Keys:   []dnsfailover.TSIGKey{{Name: keyName, Secret: keySecret}},
		Notify: []dnsfailover.Secondary{{Addr: loopbackAddr(port), Key: keyName}},
	}})
	knot := waitUntilServing(t, "knot", port, lab.StartKnot(t, port, knotSecondaryConfig(master)+`template:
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
`, nil)) // The call returns when Knot answers for h1 in the first zone.
	waitRcode := func(name string, want int) {
		t.Helper()
		knot.waitForReply(t, waitTimeout, "h1."+name, dns.TypeA, func(reply *dns.Msg) bool {
			return reply.Rcode == want
		})
	}
	source.Set(buildView(2, Apex, "second.test."))
	waitRcode("second.test.", dns.RcodeSuccess)
	source.Set(buildView(3, Apex))
	waitRcode("second.test.", dns.RcodeRefused)
}
