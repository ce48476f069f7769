package provider

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/libdns/libdns"
)

// rrset holds all records of one type at one name.
type rrset struct {
	name, typ string
	ttl       time.Duration
	values    []string // TXT values have no quotes, as in libdns.
}

// groupIntoRRsets groups records by name and type, in the order of their first appearance.
// PowerDNS, Route 53 and the RFC 2136 driver change whole record sets rather than single records.
func groupIntoRRsets(records []libdns.Record) []rrset {
	var out []rrset
	indexByKey := map[[2]string]int{}
	for _, record := range records {
		rr := record.RR()
		key := [2]string{rr.Name, rr.Type}
		i, known := indexByKey[key]
		if !known {
			i = len(out)
			indexByKey[key] = i
			out = append(out, rrset{name: rr.Name, typ: rr.Type, ttl: rr.TTL})
		}
		out[i].values = append(out[i].values, rr.Data)
	}
	return out
}

// containsRRset reports whether sets contains a set with the name and type of s. The values may
// differ.
func containsRRset(sets []rrset, s rrset) bool {
	return slices.ContainsFunc(sets, func(other rrset) bool { return other.name == s.name && other.typ == s.typ })
}

// ttlSeconds returns ttl in whole seconds, or fallback in whole seconds if ttl is 0.
func ttlSeconds(ttl, fallback time.Duration) int { return int(cmp.Or(ttl, fallback) / time.Second) }

// quoteIfTXT formats a value as in a zone file. It does not escape or split TXT values, because the
// only TXT records that this package writes are short markers in plain text.
func quoteIfTXT(typ, value string) string {
	if typ == "TXT" {
		return `"` + value + `"`
	}
	return value
}

// parseRecord builds a record for Provider.GetRecords from a relative name, a type, a value in zone
// file format, and a TTL in seconds. It attaches data to TXT and address records as their provider
// data.
func parseRecord(name, typ, value string, ttl int, data any) libdns.Record {
	rr := libdns.RR{Name: name, Type: typ, Data: value, TTL: time.Duration(ttl) * time.Second}
	switch typ {
	case "TXT":
		// A long text consists of several quoted parts.
		text := strings.ReplaceAll(strings.Trim(value, `"`), `" "`, "")
		return libdns.TXT{Name: name, TTL: rr.TTL, Text: text, ProviderData: data}
	case "A", "AAAA":
		if parsed, err := rr.Parse(); err == nil {
			if address, ok := parsed.(libdns.Address); ok {
				address.ProviderData = data
				return address
			}
		}
	}
	return rr
}

// isManagedType reports whether Provider.GetRecords returns records of the given type.
func isManagedType(typ string) bool {
	switch typ {
	case "A", "AAAA", "CNAME", "TXT":
		return true
	}
	return false
}

// relativeName returns name relative to zone and in lower case.
func relativeName(name, zone string) string { return strings.ToLower(libdns.RelativeName(name, zone)) }

// absoluteName returns the fully qualified form of a relative name, without a trailing dot.
func absoluteName(name, zone string) string { return libdns.AbsoluteName(name, zone) }

// zoneIDCache holds the IDs by which a provider identifies zones.
type zoneIDCache struct {
	configured string // The settings supply this ID. If it is empty, IDs are looked up.
	byZone     map[string]string
}

// lookUpID returns the configured or cached ID of zone. If there is neither, it calls find and
// caches the result.
func (z *zoneIDCache) lookUpID(
	ctx context.Context, zone string, find func(context.Context, string) (string, error),
) (string, error) {
	if id := cmp.Or(z.configured, z.byZone[zone]); id != "" {
		return id, nil
	}
	id, err := find(ctx, zone)
	if err == nil {
		z.byZone[zone] = id
	}
	return id, err
}
