package dnsfailover

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// FormatRecords returns static records as text that [ParseRecords] can read. The records are
// sorted, their names are relative to the zone, and the most frequent TTL is stated only once.
func FormatRecords(zone string, records []RRset) string {
	apex := fqdn(zone)
	sets := slices.Clone(records)
	slices.SortStableFunc(sets, func(a, b RRset) int {
		if order := compareNames(a.Name, b.Name); order != 0 {
			return order
		}
		return cmp.Compare(a.Type, b.Type)
	})
	uses := map[uint32]int{}
	usual := uint32(DefaultStaticTTL)
	for _, rs := range sets {
		if uses[rs.TTL]++; uses[rs.TTL] > uses[usual] {
			usual = rs.TTL
		}
	}
	width := 0
	for _, rs := range sets {
		width = max(width, len(relativeOwner(rs.Name, apex)))
	}
	var b strings.Builder
	if usual != DefaultStaticTTL {
		fmt.Fprintf(&b, "$TTL %d\n", usual)
	}
	for _, rs := range sets {
		for _, value := range rs.Values {
			fmt.Fprintf(&b, "%-*s ", width, relativeOwner(rs.Name, apex))
			if rs.TTL != usual {
				fmt.Fprintf(&b, "%d ", rs.TTL)
			}
			fmt.Fprintf(&b, "%s %s\n", typeName(rs.Type), strings.TrimSpace(value))
		}
	}
	return b.String()
}

// relativeOwner returns name relative to apex, as a zone file writes it. The apex itself is "@".
func relativeOwner(name, apex string) string {
	if name == apex {
		return "@"
	}
	if rest, ok := strings.CutPrefix(name, "$"); ok {
		name = `\036` + rest // An unescaped $ would start a directive.
	}
	return strings.TrimSuffix(name, "."+apex)
}

// ImportZone extracts the static records from the zone file of another name server. It skips the
// records that the witnesses generate, and returns a note for each of them. These are the SOA and
// NS records of the apex, the addresses of configured name servers, and DNSSEC records.
func ImportZone(zone ZoneSpec, text string) (records []RRset, notes, errs []RecordError) {
	r := newRecordReader(zone)
	if r.zone != nil {
		r.checkImport = r.zone.checkImportable
	}
	r.readText(text)
	records, errs = r.validateSets()
	return records, r.notes, errs
}

// checkImportable returns an error with the reason if the witnesses generate rr themselves, so that
// an import must skip it.
func (z *Zone) checkImportable(rr dns.RR) error {
	name := rr.Header().Name
	switch typ := rr.Header().Rrtype; typ {
	case dns.TypeSOA:
		return errors.New("the witnesses generate the SOA record and its serial number")
	case dns.TypeNS:
		if name == z.Name {
			return errors.New("the witnesses generate the zone's NS records from its `ns` setting")
		}
	case dns.TypeA, dns.TypeAAAA:
		if slices.ContainsFunc(z.NS, func(ns NameServer) bool { return ns.Name == name }) {
			return errors.New("the witnesses generate the addresses of name servers from the zone's `ns` setting")
		}
	case dns.TypeRRSIG, dns.TypeNSEC, dns.TypeNSEC3, dns.TypeNSEC3PARAM, dns.TypeDNSKEY, dns.TypeCDS, dns.TypeCDNSKEY,
		65534:
		// BIND keeps its signing state in the private type 65534.
		return errors.New("the witnesses generate DNSSEC records with their own keys")
	}
	return nil
}
