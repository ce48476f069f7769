package dnsfailover

import (
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// Delegates says whether a set delegates a name, or leads it elsewhere by a DNAME above it.
func (rs *RRset) Delegates(name string) bool {
	leaves := rs.Type == dns.TypeNS || rs.Type == dns.TypeDS || rs.Type == dns.TypeDNAME
	return leaves && within(name, rs.Name)
}

// exit returns the name at which a look-up leaves the zone on its way from the apex: one
// that is delegated, at or above name, or one with a DNAME above name; nil if there is none.
func (z *zoneIndex) exit(name string) *node {
	if !z.partial {
		return nil
	}
	var found *node
	for at := name; ; at = parent(at) {
		if n := z.nodes[at]; n != nil && (n.cut || n.dname && at != name) {
			found = n
		}
		if at == z.apex {
			return found
		}
	}
}

// foreign says whether a name lies below a delegation or a DNAME, so that the zone does
// not sign for it.
func (z *zoneIndex) foreign(n *node) bool {
	exit := z.exit(n.name)
	return exit != nil && exit != n
}

// owns says whether the zone has the say over a set, and so signs it: not over the NS
// records of a delegation and not over glue (RFC 4035 section 2.2).
func (z *zoneIndex) owns(n *node, typ uint16) bool {
	if n.cut && typ != dns.TypeDS && typ != dns.TypeNSEC {
		return false
	}
	return !z.foreign(n)
}

// refer names the servers of a delegated zone.
func (r *resolution) refer(z *zoneIndex, cut *node) {
	ns := cut.find(dns.TypeNS)
	if ns.broken {
		r.note(dns.ExtendedErrorCodeInvalidData, "invalid record data")
		r.fail()
		return
	}
	if len(r.out.answer) == 0 {
		r.out.authoritative = false // else it is for the first name of the chain: RFC 1035 section 4.1.1
	}
	r.out.authority = append(r.out.authority, ns.rrs...)
	if r.do && z.signed { // the DS records, or the proof that there are none: RFC 4035 section 3.1.4
		if ds := cut.find(dns.TypeDS); ds != nil {
			r.out.authority = append(append(r.out.authority, ds.rrs...), ds.sigs...)
		} else {
			r.out.authority = append(r.out.authority, z.denial(cut.name)...)
		}
	}
	r.addAdditional(ns.rrs)
	r.out.glue = len(r.out.additional) > 0
}

// substitute answers for a name below one with a DNAME, RFC 6672 section 3, and returns
// the name to go on with, or "".
func (r *resolution) substitute(z *zoneIndex, n *node, owner, name string, qtype uint16) (next string) {
	rrs, sigs, ok := r.judge(n, n.find(dns.TypeDNAME))
	if !ok {
		r.fail()
		return ""
	}
	prefix, suffix := owner[:len(owner)-len(n.name)], owner[len(owner)-len(n.name):]
	known := func(rr dns.RR) bool {
		return rr.Header().Rrtype == dns.TypeDNAME && strings.EqualFold(rr.Header().Name, n.name)
	}
	if !slices.ContainsFunc(r.out.answer, known) { // it may lead to a name below itself
		r.out.answer = append(r.out.answer, owned(rrs, suffix, n.name)...)
		if r.do && z.signed {
			r.out.answer = append(r.out.answer, owned(sigs, suffix, n.name)...)
		}
	}
	next = prefix + strings.TrimPrefix(rrs[0].(*dns.DNAME).Target, ".")
	if _, ok := dns.IsDomainName(next); !ok {
		r.out.rcode = dns.RcodeYXDomain // too long: RFC 6672 section 2.2
		return ""
	}
	r.out.answer = append(r.out.answer, &dns.CNAME{
		Hdr:    dns.RR_Header{Name: owner, Rrtype: dns.TypeCNAME, Class: dns.ClassINET, Ttl: rrs[0].Header().Ttl},
		Target: next,
	})
	if qtype == dns.TypeCNAME || qtype == dns.TypeANY {
		return ""
	}
	return next
}
