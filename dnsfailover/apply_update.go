package dnsfailover

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// ApplyUpdate applies the changes of a dynamic update (RFC 2136) to the written records, which come
// from earlier updates. The declared records come from the configuration and cannot be changed. It
// returns the new written records and a readable summary of the changes.
//
// The error wraps ErrRefused if the update deletes a declared record, or adds an SOA record or an
// NS record of the apex.
func ApplyUpdate(zone string, declared, written []RRset, changes []dns.RR) (next []RRset, summary string, err error) {
	applier := updateApplier{apex: fqdn(zone), declared: declared}
	for _, rs := range written {
		// rrs holds the parsed records of a set. They are changed here, and Values is rebuilt from
		// them at the end.
		rs.rrs = slices.Clone(rs.rrs)
		applier.sets = append(applier.sets, rs)
	}
	for _, rr := range changes {
		name, typ := fqdn(rr.Header().Name), rr.Header().Rrtype
		// The class selects the operation: IN adds a record, ANY deletes a set, and NONE deletes a
		// record.
		isGenerated := typ == dns.TypeSOA || typ == dns.TypeNS && name == applier.apex
		switch {
		case rr.Header().Class == dns.ClassINET && isGenerated:
			err = fmt.Errorf(
				"%w: the SOA and NS records are generated from the zone configuration and cannot be updated",
				ErrRefused,
			)
		case rr.Header().Class == dns.ClassINET:
			applier.addRecord(rr)
		case isGenerated:
			// Deletions of these records are ignored (RFC 2136 section 3.4.2).
		case rr.Header().Class == dns.ClassANY:
			err = applier.removeRecords(name, typ, nil)
		default:
			err = applier.removeRecords(name, typ, rr)
		}
		if err != nil {
			return nil, "", err
		}
	}
	applier.sets = slices.DeleteFunc(applier.sets, func(rs RRset) bool { return len(rs.rrs) == 0 })
	for i := range applier.sets {
		rs := &applier.sets[i]
		rs.Values = nil
		for _, rr := range rs.rrs {
			rr.Header().Ttl = rs.TTL
			rs.Values = append(rs.Values, formatRdata(rr))
		}
	}
	return applier.sets, strings.Join(applier.summary, ", "), nil
}

// updateApplier holds the state of ApplyUpdate. The declared sets are read-only, and sets is a
// working copy of the written sets.
type updateApplier struct {
	apex           string
	declared, sets []RRset
	summary        []string
}

// noteChange adds a record to the summary, marked with sign ("+" or "-"). Only the first 20 changes
// are listed.
func (w *updateApplier) noteChange(sign string, rr dns.RR) {
	if len(w.summary) < 20 {
		name, typ := fqdn(rr.Header().Name), typeName(rr.Header().Rrtype)
		w.summary = append(w.summary, fmt.Sprintf("%s%s %s %s", sign, name, typ, formatRdata(rr)))
	}
}

// addRecord adds a copy of rr to its set, and gives the set the TTL of rr. It ignores a record that
// is already declared, or that would put a CNAME and another type at the same name.
func (w *updateApplier) addRecord(rr dns.RR) {
	rr = dns.Copy(rr)
	name, typ := fqdn(rr.Header().Name), rr.Header().Rrtype
	rr.Header().Name = name
	conflictsWithCNAME := func(rs RRset) bool {
		isOtherTypeAtName := len(rs.rrs) > 0 && rs.Name == name && rs.Type != typ
		return isOtherTypeAtName && (typ == dns.TypeCNAME || rs.Type == dns.TypeCNAME)
	}
	if slices.ContainsFunc(w.declared, conflictsWithCNAME) || slices.ContainsFunc(w.sets, conflictsWithCNAME) {
		return // Such a record is ignored (RFC 2136 section 3.4.2.2).
	}
	for _, rs := range w.declared {
		if rs.Name == name && rs.Type == typ && containsData(rs.rrs, rr) {
			return
		}
	}
	at := slices.IndexFunc(w.sets, func(rs RRset) bool { return rs.Name == name && rs.Type == typ })
	if at < 0 {
		at = len(w.sets)
		w.sets = append(w.sets, RRset{Name: name, Type: typ})
	}
	rs := &w.sets[at]
	rs.TTL = rr.Header().Ttl
	if containsData(rs.rrs, rr) {
		return
	}
	if typ == dns.TypeCNAME || typ == dns.TypeDNAME {
		rs.rrs = nil // These types allow only one record, so the new one replaces the old.
	}
	rs.rrs = append(rs.rrs, rr)
	w.noteChange("+", rr)
}

// removeRecords deletes written records at name. It deletes only rr if that is not nil, or else the
// whole set of type typ. TypeANY matches all sets. It returns ErrRefused, and deletes nothing, if a
// declared record matches.
func (w *updateApplier) removeRecords(name string, typ uint16, rr dns.RR) error {
	hit := func(rs *RRset) bool {
		if rs.Name != name {
			return false
		}
		typeMatches := typ == dns.TypeANY || rs.Type == typ
		return typeMatches && (rr == nil || containsData(rs.rrs, rr))
	}
	for i := range w.declared {
		if hit(&w.declared[i]) {
			return fmt.Errorf("%w: %s %s is defined in the configuration and cannot be deleted by a dynamic update",
				ErrRefused, name, typeName(w.declared[i].Type))
		}
	}
	for i := range w.sets {
		rs := &w.sets[i]
		if !hit(rs) {
			continue
		}
		rs.rrs = slices.DeleteFunc(rs.rrs, func(o dns.RR) bool {
			if rr != nil && !containsData([]dns.RR{o}, rr) {
				return false
			}
			w.noteChange("-", o)
			return true
		})
	}
	return nil
}
