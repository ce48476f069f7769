package dnsfailover

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// typesByName are the types that stand at each name of a zone.
type typesByName map[string][]uint16

func newTypesByName(sets []RRset) typesByName {
	types := make(typesByName, len(sets))
	for i := range sets {
		types[sets[i].Name] = append(types[sets[i].Name], sets[i].Type)
	}
	return types
}

func (t typesByName) has(name string, typ uint16) bool { return slices.Contains(t[name], typ) }

// misplaced reports why a set cannot stand at its name beside, or below, the others.
func (t typesByName) misplaced(apex string, rs *RRset) error {
	var faults []error
	for _, typ := range t[rs.Name] {
		if typ != rs.Type && typ == dns.TypeCNAME {
			faults = append(faults, fmt.Errorf("a CNAME cannot coexist with other records (%s) at the same name", typeName(rs.Type)))
		}
	}
	if rs.Type == dns.TypeDS && !t.has(rs.Name, dns.TypeNS) {
		faults = append(faults, errors.New("a DS record requires a delegation, but there is no NS record at this name"))
	}
	address := rs.Type == dns.TypeA || rs.Type == dns.TypeAAAA
	if rs.Name != apex && t.has(rs.Name, dns.TypeNS) && !address && rs.Type != dns.TypeNS && rs.Type != dns.TypeDS {
		faults = append(faults, errors.New("the name is delegated to other name servers. Only NS, DS and glue (A, AAAA) records are allowed here"))
	}
	for name := rs.Name; name != apex && within(name, apex); {
		name = parent(name)
		switch {
		case t.has(name, dns.TypeDNAME):
			faults = append(faults, fmt.Errorf("no records are allowed below %s, which has a DNAME (RFC 6672 section 2.4)", name))
		case name != apex && t.has(name, dns.TypeNS) && !address:
			faults = append(faults, fmt.Errorf("%s is delegated to other name servers. Only glue (A, AAAA) records are allowed below it", name))
		}
	}
	return errors.Join(faults...)
}

// checkAlias reports why a set that leads elsewhere cannot stand at its name.
func checkAlias(zone *Zone, rs *RRset) error {
	wild := strings.HasPrefix(rs.Name, "*.")
	switch {
	case rs.Type == dns.TypeNS && rs.Name == zone.Name:
		return errors.New("the SOA and NS records at the apex are generated from the zone configuration. Remove this record")
	case rs.Type == dns.TypeDS && rs.Name == zone.Name:
		return errors.New("the DS record of a zone belongs in its parent zone")
	case rs.Type == dns.TypeCNAME && rs.Name == zone.Name:
		return errors.New("a CNAME is not allowed at the zone apex")
	case wild && rs.Type != dns.TypeCNAME: // RFC 4592 sections 4.2 and 4.4
		return fmt.Errorf("a wildcard cannot have %s records", typeName(rs.Type))
	case len(rs.Values) > 1 && (rs.Type == dns.TypeCNAME || rs.Type == dns.TypeDNAME):
		return fmt.Errorf("a %s must have exactly one value", typeName(rs.Type))
	}
	return nil
}

// CompatibleRecords returns the written sets of a zone that can stand beside the declared ones, which may be newer.
func CompatibleRecords(spec ZoneSpec, declared, written []RRset) []RRset {
	spec.Records, spec.Keys = nil, nil
	zone, _ := buildZone(1, &spec)
	if zone == nil {
		return nil
	}
	types := newTypesByName(declared)
	harms := func(rs *RRset) bool { // a declared set
		if rs.Type != dns.TypeCNAME && rs.Type != dns.TypeDNAME && rs.Type != dns.TypeNS {
			return false
		}
		before := types[rs.Name]
		types[rs.Name] = append(slices.Clip(before), rs.Type)
		defer func() { types[rs.Name] = before }()
		return slices.Contains(before, rs.Type) && rs.Type != dns.TypeNS || slices.ContainsFunc(declared, func(d RRset) bool {
			return within(d.Name, rs.Name) && types.misplaced(zone.Name, &d) != nil
		})
	}
	kept := slices.DeleteFunc(slices.Clone(written), func(rs RRset) bool { return checkStatic(zone, &rs) != nil || harms(&rs) })
	for { // what goes may take others along, as NS records do a DS record
		types := newTypesByName(slices.Concat(declared, kept))
		left := slices.DeleteFunc(slices.Clone(kept), func(rs RRset) bool { return types.misplaced(zone.Name, &rs) != nil })
		if len(left) == len(kept) {
			return kept
		}
		kept = left
	}
}
