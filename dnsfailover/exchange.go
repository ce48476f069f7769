package dnsfailover

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// FormatRecords writes static records as text that [ParseRecords] reads: sorted, names
// relative to the zone, the most frequent TTL said once.
func FormatRecords(zone string, records []RRset) string {
	apex := fqdn(zone)
	sets := slices.Clone(records)
	slices.SortStableFunc(sets, func(a, b RRset) int { return cmp.Or(compareNames(a.Name, b.Name), cmp.Compare(a.Type, b.Type)) })
	uses := map[uint32]int{}
	usual := uint32(DefaultStaticTTL)
	for _, rs := range sets {
		if uses[rs.TTL]++; uses[rs.TTL] > uses[usual] {
			usual = rs.TTL
		}
	}
	width := 0
	for _, rs := range sets {
		width = max(width, len(relative(rs.Name, apex)))
	}
	var b strings.Builder
	if usual != DefaultStaticTTL {
		fmt.Fprintf(&b, "$TTL %d\n", usual)
	}
	for _, rs := range sets {
		for _, value := range rs.Values {
			fmt.Fprintf(&b, "%-*s ", width, relative(rs.Name, apex))
			if rs.TTL != usual {
				fmt.Fprintf(&b, "%d ", rs.TTL)
			}
			fmt.Fprintf(&b, "%s %s\n", typeName(rs.Type), strings.TrimSpace(value))
		}
	}
	return b.String()
}

func relative(name, apex string) string {
	if name == apex {
		return "@"
	}
	if rest, ok := strings.CutPrefix(name, "$"); ok {
		name = `\036` + rest // it is no directive
	}
	return strings.TrimSuffix(name, "."+apex)
}

// ImportZone takes the static records out of a zone file of another name server. What the
// witnesses make themselves is left out, and each such line is noted: the SOA and NS records
// of the apex, the addresses of declared name servers, and DNSSEC records.
func ImportZone(zone ZoneSpec, text string) (records []RRset, notes, faults []RecordError) {
	r := newRecordReader(zone)
	if r.zone != nil {
		r.foreign = r.zone.made
	}
	r.read(text)
	records, faults = r.finish()
	return records, r.notes, faults
}

// made says why a record of a zone file is made by the witnesses; "" if it is not.
func (z *Zone) made(rr dns.RR) string {
	name := rr.Header().Name
	switch typ := rr.Header().Rrtype; typ {
	case dns.TypeSOA:
		return "the witnesses generate the SOA record and its serial number"
	case dns.TypeNS:
		if name == z.Name {
			return "the name servers come from the zone configuration"
		}
	case dns.TypeA, dns.TypeAAAA:
		if slices.ContainsFunc(z.NS, func(ns NameServer) bool { return ns.Name == name }) {
			return "the addresses of name servers come from the zone configuration"
		}
	case dns.TypeRRSIG, dns.TypeNSEC, dns.TypeNSEC3, dns.TypeNSEC3PARAM, dns.TypeDNSKEY, dns.TypeCDS, dns.TypeCDNSKEY, 65534:
		return "the witnesses generate DNSSEC records with their own keys" // 65534: BIND's private type, about its signing
	}
	return ""
}
