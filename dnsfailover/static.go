package dnsfailover

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// CheckZone returns all errors of a zone, except for those of its records. It is meant to run
// before a configuration is accepted, because Build serves as much of an invalid zone as it can.
func CheckZone(spec ZoneSpec) []error {
	spec.Records, spec.Keys = nil, nil
	_, errs := buildZone(1, &spec)
	for _, ns := range spec.NS {
		for _, addr := range ns.Addrs {
			if addr.IsUnspecified() {
				errs = append(errs, fmt.Errorf("zone %s: name server %s has the wildcard address %s. "+
					"Use an address that resolvers can reach", spec.Name, ns.Name, addr))
			}
		}
	}
	return errs
}

// adminName returns the SOA RNAME (RFC 1035 section 8) for admin, which is user@domain or a domain
// name. If admin is empty, it returns hostmaster.<apex>.
func adminName(admin, apex string) string {
	user, domain, ok := strings.Cut(admin, "@")
	switch {
	case admin == "":
		return "hostmaster." + apex
	case ok:
		return fqdn(strings.ReplaceAll(user, ".", "\\.") + "." + domain)
	}
	return absoluteName(admin, apex)
}

// staticSets normalizes the static (configured) records of a zone. It omits invalid records, and
// returns an error for each. Sets from ParseRecords, which have rrs filled in, are already
// validated and are not checked again.
func staticSets(zone *Zone, records []RRset) ([]RRset, []error) {
	sets := make([]RRset, 0, len(records))
	var errs []error
	report := func(rs *RRset, err error) {
		errs = append(errs,
			fmt.Errorf("zone %s: record %s %s cannot be served: %w", zone.Name, rs.Name, typeName(rs.Type), err))
	}
	types := make(typesByName, len(records))
	for i := range records {
		rs := records[i]
		if rs.rrs == nil {
			rs.Name = absoluteName(rs.Name, zone.Name)
			rs.TTL = cmp.Or(rs.TTL, zone.TTL)
			err := checkStatic(zone, &rs)
			if types.hasType(rs.Name, rs.Type) {
				err = errors.Join(err, errors.New("the record is defined twice. Put all values into one record"))
			}
			if err != nil {
				report(&rs, err)
				continue
			}
		}
		types[rs.Name] = append(types[rs.Name], rs.Type)
		sets = append(sets, rs)
	}
	kept := sets[:0]
	for i := range sets {
		rs := &sets[i]
		if rs.rrs == nil {
			if err := types.checkPlacement(zone.Name, rs); err != nil {
				report(rs, err)
				continue
			}
		}
		kept = append(kept, *rs)
	}
	return kept, errs
}

// checkStatic returns the errors of one static set on its own: in its name, TTL, type, values and
// size. It does not check for conflicts with other sets.
func checkStatic(zone *Zone, rs *RRset) error {
	errs := []error{checkOwner(rs.Name)}
	if !isWithin(rs.Name, zone.Name) {
		errs = append(errs, errors.New("the name is outside the zone"))
	}
	if rs.Managed {
		errs = append(errs, errors.New(
			"internal error. A configured record is marked as generated. Report this as a bug",
		))
	}
	if rs.TTL > 1<<31-1 {
		errs = append(errs, fmt.Errorf("TTL %d exceeds the limit of 2147483647 (RFC 2181 section 8)", rs.TTL))
	}
	errs = append(errs, checkType(zone, rs))
	if len(rs.Values) == 0 {
		errs = append(errs, errors.New("the record has no values"))
	}
	rrs := rs.rrs
	if rrs == nil {
		var err error
		rrs, err = parseValues(zone.Name, rs.Name, rs.Type, rs.TTL, rs.Values)
		errs = append(errs, err)
	}
	if size := wireSize(rs.Name, rrs); size > dns.MaxMsgSize-1024 {
		errs = append(errs, fmt.Errorf("the record's values need %d bytes, which is too large for one DNS "+
			"response", size))
	}
	return errors.Join(errs...)
}

// checkType returns an error if a set of this type may not be configured at its name. That applies
// to generated types (SOA and DNSSEC), meta types, invalid aliases and delegations, and addresses
// of the zone's name servers.
func checkType(zone *Zone, rs *RRset) error {
	switch rs.Type {
	case dns.TypeSOA:
		return errors.New("the SOA and NS records at the apex are generated from the zone configuration. " +
			"Remove this record")
	case dns.TypeRRSIG, dns.TypeNSEC, dns.TypeNSEC3, dns.TypeNSEC3PARAM, dns.TypeDNSKEY, dns.TypeCDS, dns.TypeCDNSKEY:
		return errors.New("DNSSEC records cannot be configured because they are generated from the keys of the zone")
	case dns.TypeNS, dns.TypeDS, dns.TypeDNAME, dns.TypeCNAME:
		if err := checkAlias(zone, rs); err != nil {
			return err
		}
	}
	if isMetaType(rs.Type) {
		return errors.New("this record type cannot be stored in a zone")
	}
	if rs.Type == dns.TypeA || rs.Type == dns.TypeAAAA || rs.Type == dns.TypeCNAME {
		inside := func(ns NameServer) bool { return ns.Name == rs.Name }
		if slices.ContainsFunc(zone.NS, inside) {
			return errors.New(
				"this name belongs to a name server of the zone. Remove the record, and set the server's address in " +
					"the zone's `ns` list",
			)
		}
	}
	return nil
}

// wireSize returns the size in bytes of an uncompressed reply that answers name with rrs.
func wireSize(name string, rrs []dns.RR) int {
	m := dns.Msg{Question: []dns.Question{{Name: name}}, Answer: rrs}
	return m.Len()
}
