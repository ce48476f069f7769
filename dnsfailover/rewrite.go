package dnsfailover

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// ApplyUpdate makes the changes of an update in the records that updates have written, beside
// those that are declared. It returns the new records and what changed, in words. The error
// wraps ErrRefused if a declared record would have to go.
func ApplyUpdate(zone string, declared, written []RRset, changes []dns.RR) (next []RRset, what string, err error) {
	w := rewriter{apex: fqdn(zone), declared: declared}
	for _, rs := range written {
		rs.rrs = slices.Clone(rs.rrs)
		w.sets = append(w.sets, rs)
	}
	for _, rr := range changes {
		name, typ := fqdn(rr.Header().Name), rr.Header().Rrtype
		made := typ == dns.TypeSOA || typ == dns.TypeNS && name == w.apex // RFC 2136 section 3.4.2: not for updates to take away
		switch {
		case rr.Header().Class == dns.ClassINET && made:
			err = fmt.Errorf("%w: the SOA and NS records are generated from the zone configuration and cannot be updated", ErrRefused)
		case rr.Header().Class == dns.ClassINET:
			w.add(rr)
		case made:
		case rr.Header().Class == dns.ClassANY:
			err = w.remove(name, typ, nil)
		default:
			err = w.remove(name, typ, rr)
		}
		if err != nil {
			return nil, "", err
		}
	}
	w.sets = slices.DeleteFunc(w.sets, func(rs RRset) bool { return len(rs.rrs) == 0 })
	for i := range w.sets {
		rs := &w.sets[i]
		rs.Values = nil
		for _, rr := range rs.rrs {
			rr.Header().Ttl = rs.TTL
			rs.Values = append(rs.Values, rdata(rr))
		}
	}
	return w.sets, strings.Join(w.what, ", "), nil
}

type rewriter struct {
	apex           string
	declared, sets []RRset
	what           []string
}

func (w *rewriter) note(sign string, rr dns.RR) {
	if len(w.what) < 20 {
		w.what = append(w.what, fmt.Sprintf("%s%s %s %s", sign, fqdn(rr.Header().Name), typeName(rr.Header().Rrtype), rdata(rr)))
	}
}

// add puts one record into its set, whose TTL is that of the newest one.
func (w *rewriter) add(rr dns.RR) {
	rr = dns.Copy(rr)
	name, typ := fqdn(rr.Header().Name), rr.Header().Rrtype
	rr.Header().Name = name
	alias := func(rs RRset) bool {
		return len(rs.rrs) > 0 && rs.Name == name && rs.Type != typ && (typ == dns.TypeCNAME || rs.Type == dns.TypeCNAME)
	}
	if slices.ContainsFunc(w.declared, alias) || slices.ContainsFunc(w.sets, alias) {
		return // RFC 2136 section 3.4.2.2: ignored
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
		rs.rrs = nil // there is only one
	}
	rs.rrs = append(rs.rrs, rr)
	w.note("+", rr)
}

// remove takes away one record, a set, or all of a name.
func (w *rewriter) remove(name string, typ uint16, rr dns.RR) error {
	hit := func(rs *RRset) bool {
		return rs.Name == name && (typ == dns.TypeANY || rs.Type == typ) && (rr == nil || containsData(rs.rrs, rr))
	}
	for i := range w.declared {
		if hit(&w.declared[i]) {
			return fmt.Errorf("%w: %s %s is defined in the configuration and cannot be deleted by a dynamic update", ErrRefused, name, typeName(w.declared[i].Type))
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
			w.note("-", o)
			return true
		})
	}
	return nil
}
