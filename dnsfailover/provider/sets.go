package provider

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/libdns/libdns"
)

// set is all records of one type at one name.
type set struct {
	name, typ string
	ttl       time.Duration
	values    []string // as libdns has them: the text of a TXT record without quotes
}

// setsOf groups records, in their order.
func setsOf(records []libdns.Record) []set {
	var out []set
	at := map[[2]string]int{}
	for _, record := range records {
		rr := record.RR()
		key := [2]string{rr.Name, rr.Type}
		i, known := at[key]
		if !known {
			i = len(out)
			at[key], out = i, append(out, set{name: rr.Name, typ: rr.Type, ttl: rr.TTL})
		}
		out[i].values = append(out[i].values, rr.Data)
	}
	return out
}

func has(sets []set, s set) bool {
	return slices.ContainsFunc(sets, func(other set) bool { return other.name == s.name && other.typ == s.typ })
}

func ttlOr(ttl, usual time.Duration) int { return int(cmp.Or(ttl, usual) / time.Second) }

// quoted writes a value as zone files have it; markers are short and plain.
func quoted(typ, value string) string {
	if typ == "TXT" {
		return `"` + value + `"`
	}
	return value
}

// record makes what Find returns of a type, a relative name and a value as zone files have it.
func record(name, typ, value string, ttl int, data any) libdns.Record {
	rr := libdns.RR{Name: name, Type: typ, Data: value, TTL: time.Duration(ttl) * time.Second}
	switch typ {
	case "TXT":
		text := strings.ReplaceAll(strings.Trim(value, `"`), `" "`, "") // long ones come in parts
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

// wanted says whether Find returns records of a type.
func wanted(typ string) bool { return typ == "A" || typ == "AAAA" || typ == "CNAME" || typ == "TXT" }

// relative is the name of a record in its zone, as libdns has it.
func relative(name, zone string) string { return strings.ToLower(libdns.RelativeName(name, zone)) }

// absolute is the whole name, without a final dot.
func absolute(name, zone string) string { return libdns.AbsoluteName(name, zone) }

// zoneIDs are the names that a provider itself has for zones.
type zoneIDs struct {
	set   string // as declared; "" = look them up
	known map[string]string
}

func (z *zoneIDs) id(ctx context.Context, zone string, find func(context.Context, string) (string, error)) (string, error) {
	if id := cmp.Or(z.set, z.known[zone]); id != "" {
		return id, nil
	}
	id, err := find(ctx, zone)
	if err == nil {
		z.known[zone] = id
	}
	return id, err
}
