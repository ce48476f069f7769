package dnsfailover

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// typesByName lists the record types that exist at each name of a zone.
type typesByName map[string][]uint16

func newTypesByName(sets []RRset) typesByName {
	types := make(typesByName, len(sets))
	for i := range sets {
		types[sets[i].Name] = append(types[sets[i].Name], sets[i].Type)
	}
	return types
}

func (t typesByName) hasType(name string, typ uint16) bool { return slices.Contains(t[name], typ) }

// checkPlacement returns an error if rs conflicts with the types at its name or above it. No other
// type may share a name with a CNAME, a DS record needs a delegation, and nothing may lie below a
// DNAME. A delegated name may have only NS, DS and address records, and the names below it only
// address records.
func (t typesByName) checkPlacement(apex string, rs *RRset) error {
	var errs []error
	for _, typ := range t[rs.Name] {
		if typ != rs.Type && typ == dns.TypeCNAME {
			errs = append(errs,
				fmt.Errorf("a CNAME cannot coexist with other records (%s) at the same name", typeName(rs.Type)))
		}
	}
	if rs.Type == dns.TypeDS && !t.hasType(rs.Name, dns.TypeNS) {
		errs = append(errs, errors.New("a DS record requires a delegation, but there is no NS record at this name"))
	}
	address := rs.Type == dns.TypeA || rs.Type == dns.TypeAAAA
	isDelegated := rs.Name != apex && t.hasType(rs.Name, dns.TypeNS)
	isAllowedAtDelegation := address || rs.Type == dns.TypeNS || rs.Type == dns.TypeDS
	if isDelegated && !isAllowedAtDelegation {
		errs = append(errs, errors.New("the name is delegated to other name servers. Only NS, DS and glue (A, AAAA) "+
			"records are allowed at a delegated name"))
	}
	for name := rs.Name; name != apex && isWithin(name, apex); {
		name = parentName(name)
		switch {
		case t.hasType(name, dns.TypeDNAME):
			errs = append(errs,
				fmt.Errorf("no records are allowed below %s, which has a DNAME (RFC 6672 section 2.4)", name))
		case name != apex && t.hasType(name, dns.TypeNS) && !address:
			errs = append(errs, fmt.Errorf("%s is delegated to other name servers. "+
				"Only glue (A, AAAA) records are allowed below it", name))
		}
	}
	return errors.Join(errs...)
}

// checkAlias returns an error if an NS, DS, DNAME or CNAME set is not allowed at its name, or has
// too many values.
func checkAlias(zone *Zone, rs *RRset) error {
	wild := strings.HasPrefix(rs.Name, "*.")
	switch {
	case rs.Type == dns.TypeNS && rs.Name == zone.Name:
		return errors.New("the SOA and NS records at the apex are generated from the zone configuration. " +
			"Remove this record")
	case rs.Type == dns.TypeDS && rs.Name == zone.Name:
		return errors.New("the DS record of a zone belongs in its parent zone")
	case rs.Type == dns.TypeCNAME && rs.Name == zone.Name:
		return errors.New("a CNAME is not allowed at the zone apex")
	case wild && rs.Type != dns.TypeCNAME: // See RFC 4592 sections 4.2 and 4.4.
		return fmt.Errorf("a wildcard cannot have %s records", typeName(rs.Type))
	case len(rs.Values) > 1 && (rs.Type == dns.TypeCNAME || rs.Type == dns.TypeDNAME):
		return fmt.Errorf("a %s must have exactly one value", typeName(rs.Type))
	}
	return nil
}

// CompatibleRecords returns those written sets, which come from dynamic updates, that can coexist
// with the declared sets, which come from the configuration. The configuration may be newer, and it
// takes precedence. The result is nil if the zone is invalid.
func CompatibleRecords(spec ZoneSpec, declared, written []RRset) []RRset {
	spec.Records, spec.Keys = nil, nil
	// Only the zone's own settings are needed here. The Raft log index that is passed to buildZone
	// affects only the serial, so any value will do.
	zone, _ := buildZone(1, &spec)
	if zone == nil {
		return nil
	}
	types := newTypesByName(declared)
	// conflictsWithDeclared reports whether rs would duplicate a declared alias, or would make a
	// declared set invalid. It adds the type of rs to types only for the duration of the check.
	conflictsWithDeclared := func(rs *RRset) bool {
		if rs.Type != dns.TypeCNAME && rs.Type != dns.TypeDNAME && rs.Type != dns.TypeNS {
			return false
		}
		before := types[rs.Name]
		types[rs.Name] = append(slices.Clip(before), rs.Type)
		defer func() { types[rs.Name] = before }()
		if slices.Contains(before, rs.Type) && rs.Type != dns.TypeNS {
			return true
		}
		return slices.ContainsFunc(declared, func(d RRset) bool {
			return isWithin(d.Name, rs.Name) && types.checkPlacement(zone.Name, &d) != nil
		})
	}
	kept := slices.DeleteFunc(slices.Clone(written), func(rs RRset) bool {
		return checkStatic(zone, &rs) != nil || conflictsWithDeclared(&rs)
	})
	// Repeat until nothing changes, because dropping one set can invalidate another. For example, a
	// DS record needs its NS records.
	for {
		types := newTypesByName(slices.Concat(declared, kept))
		left := slices.DeleteFunc(slices.Clone(kept), func(rs RRset) bool {
			return types.checkPlacement(zone.Name, &rs) != nil
		})
		if len(left) == len(kept) {
			return kept
		}
		kept = left
	}
}
