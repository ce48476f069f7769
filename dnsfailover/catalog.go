package dnsfailover

import (
	"fmt"
	"hash/fnv"

	"github.com/miekg/dns"
)

// CatalogZone returns a catalog zone (RFC 9432) that lists zones. A secondary that reads the
// catalog needs no configuration for a new zone. The caller must increase serial whenever the list
// changes.
func CatalogZone(name string, serial uint32, zones []ZoneSpec) ZoneSpec {
	out := ZoneSpec{
		// RFC 9432 section 4.1: the name server is not meant to be queried.
		Name: name, Serial: serial, TTL: DefaultNSTTL, NS: []NameServer{{Name: "invalid."}},
		Records: []RRset{{Name: "version", Type: dns.TypeTXT, Values: []string{`"2"`}}},
	}
	for _, z := range zones {
		id := fnv.New64a() // RFC 9432 section 4.1 allows any label that stays the same for a zone.
		_, _ = id.Write([]byte(fqdn(z.Name)))
		memberName := fmt.Sprintf("%016x.zones", id.Sum64())
		out.Records = append(out.Records, RRset{Name: memberName, Type: dns.TypePTR, Values: []string{fqdn(z.Name)}})
	}
	return out
}
