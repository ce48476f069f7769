//go:build integration

package dns

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/miekg/dns"

	"quorate/dnsfailover"
	"quorate/test/ports"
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
		v, err := dnsfailover.Build(index, append(zones, dnsfailover.CatalogZone(catalog, uint32(index), zones)), nil)
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	port := ports.Port(t)
	source := new(dnsfailover.StaticSource)
	source.Set(view(1, Apex))
	master := runServer(t, dnsfailover.Config{Source: source, Transfer: dnsfailover.Transfer{
		Keys: []dnsfailover.Key{{Name: keyName, Secret: keySecret}}, Notify: []dnsfailover.Secondary{{Addr: loopback(port), Key: keyName}},
	}})
	dir := t.TempDir()
	write(t, dir, "db/.made", "") // without the directory Knot 3.2 ends with a segmentation fault at its first catalog
	conf := write(t, dir, "knot.conf", fmt.Sprintf(`
server:
    listen: 127.0.0.1@%d
    rundir: %s
    udp-workers: 1
    tcp-workers: 1
    background-workers: 1
    pidfile: %s/pid
database:
    storage: %s/db
log:
  - target: stderr
    any: info
key:
  - id: %s
    algorithm: hmac-sha256
    secret: %s
remote:
  - id: quorate
    address: 127.0.0.1@%d
    key: %s
acl:
  - id: notify
    address: 127.0.0.1
    key: %s
    action: notify
template:
  - id: member
    storage: %s
    master: quorate
    acl: notify
zone:
  - domain: %s
    storage: %s
    master: quorate
    acl: notify
    catalog-role: interpret
    catalog-template: member
`, port, dir, dir, dir, keyName, keySecret, master.Port(), keyName, keyName, dir, catalog, dir))
	knot := start(t, "knot", port, nil, "knotd", "-c", conf, "-s", dir+"/control") // it answers for h1 of our first zone
	serves := func(name string, want int) {
		t.Helper()
		var last any
		for began := time.Now(); time.Since(began) < bound; time.Sleep(50 * time.Millisecond) {
			reply, err := dns.Exchange(new(dns.Msg).SetQuestion("h1."+name, dns.TypeA), knot.addr.String())
			if err == nil && reply.Rcode == want {
				return
			}
			last = reply
		}
		t.Fatalf("%s is not answered with %s: %v", name, dns.RcodeToString[want], last)
	}
	source.Set(view(2, Apex, "second.test."))
	serves("second.test.", dns.RcodeSuccess)
	source.Set(view(3, Apex))
	serves("second.test.", dns.RcodeRefused)
}
