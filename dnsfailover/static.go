package dnsfailover

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// CheckZone returns every fault of a zone but those of its records. Build serves it even so, as far as
// it can; this is the check to make before it is accepted.
func CheckZone(spec ZoneSpec) []error {
	spec.Records, spec.Keys = nil, nil
	_, faults := buildZone(1, &spec)
	for _, ns := range spec.NS {
		for _, addr := range ns.Addrs {
			if addr.IsUnspecified() {
				faults = append(faults, fmt.Errorf("zone %s: name server %s has the wildcard address %s. Use an address that resolvers can reach", spec.Name, ns.Name, addr))
			}
		}
	}
	return faults
}

// adminName turns user@domain into the form of an SOA RNAME (RFC 1035 section 8).
func adminName(admin, apex string) string {
	user, domain, ok := strings.Cut(admin, "@")
	switch {
	case admin == "":
		return "hostmaster." + apex
	case ok:
		return fqdn(strings.ReplaceAll(user, ".", "\\.") + "." + domain)
	}
	return absolute(admin, apex)
}

// staticSets normalises the static records of a zone. Those with a fault are left
// out and reported. What ParseRecords has read has been looked at.
func staticSets(zone *Zone, records []RRset) ([]RRset, []error) {
	sets := make([]RRset, 0, len(records))
	var faults []error
	report := func(rs *RRset, fault error) {
		faults = append(faults, fmt.Errorf("zone %s: record %s %s is not served: %w", zone.Name, rs.Name, typeName(rs.Type), fault))
	}
	types := make(typesByName, len(records))
	for i := range records {
		rs := records[i]
		if rs.rrs == nil {
			rs.Name = absolute(rs.Name, zone.Name)
			rs.TTL = cmp.Or(rs.TTL, zone.TTL)
			fault := checkStatic(zone, &rs)
			if types.has(rs.Name, rs.Type) {
				fault = errors.Join(fault, errors.New("the record is defined twice. Put all values into one record"))
			}
			if fault != nil {
				report(&rs, fault)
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
			if fault := types.misplaced(zone.Name, rs); fault != nil {
				report(rs, fault)
				continue
			}
		}
		kept = append(kept, *rs)
	}
	return kept, faults
}

// checkStatic reports what is wrong with a set for itself.
func checkStatic(zone *Zone, rs *RRset) error {
	faults := []error{checkOwner(rs.Name)}
	if !within(rs.Name, zone.Name) {
		faults = append(faults, errors.New("the name is outside the zone"))
	}
	if rs.Managed {
		faults = append(faults, errors.New("this record comes from the zone configuration, but is marked as generated for a cluster or a pool"))
	}
	if rs.TTL > 1<<31-1 {
		faults = append(faults, fmt.Errorf("TTL %d exceeds the limit of 2147483647 (RFC 2181 section 8)", rs.TTL))
	}
	faults = append(faults, checkType(zone, rs))
	if len(rs.Values) == 0 {
		faults = append(faults, errors.New("the record has no values"))
	}
	rrs := rs.rrs
	if rrs == nil {
		var err error
		rrs, err = parseValues(zone.Name, rs.Name, rs.Type, rs.TTL, rs.Values)
		faults = append(faults, err)
	}
	if size := wireSize(rs.Name, rrs); size > dns.MaxMsgSize-1024 {
		faults = append(faults, fmt.Errorf("the values need %d bytes, which does not fit into one DNS response", size))
	}
	return errors.Join(faults...)
}

func checkType(zone *Zone, rs *RRset) error {
	switch rs.Type {
	case dns.TypeSOA:
		return errors.New("the SOA and NS records at the apex are generated from the zone configuration. Remove this record")
	case dns.TypeRRSIG, dns.TypeNSEC, dns.TypeNSEC3, dns.TypeNSEC3PARAM, dns.TypeDNSKEY, dns.TypeCDS, dns.TypeCDNSKEY:
		return errors.New("DNSSEC records cannot be configured because they are generated from the keys of the zone")
	case dns.TypeNS, dns.TypeDS, dns.TypeDNAME, dns.TypeCNAME:
		if err := checkAlias(zone, rs); err != nil {
			return err
		}
	}
	// RFC 6895 section 3.1: 0 and OPT are not data, 128 to 255 are meta types.
	if rs.Type == 0 || rs.Type == dns.TypeOPT || rs.Type >= 128 && rs.Type <= 255 {
		return errors.New("this record type cannot be stored in a zone")
	}
	if rs.Type == dns.TypeA || rs.Type == dns.TypeAAAA || rs.Type == dns.TypeCNAME {
		inside := func(ns NameServer) bool { return ns.Name == rs.Name }
		if slices.ContainsFunc(zone.NS, inside) {
			return errors.New("the address of a name server must be set in the `ns` list of the zone, not as a separate record")
		}
	}
	return nil
}

// wireSize returns the bytes of rrs on the wire, uncompressed.
func wireSize(name string, rrs []dns.RR) int {
	m := dns.Msg{Question: []dns.Question{{Name: name}}, Answer: rrs}
	return m.Len()
}
