package dnsfailover

import (
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// Delegates reports whether rs is an NS, DS or DNAME set at or above name. Such a set delegates the
// name or redirects it elsewhere.
func (rs *RRset) Delegates(name string) bool {
	redirects := rs.Type == dns.TypeNS || rs.Type == dns.TypeDS || rs.Type == dns.TypeDNAME
	return redirects && isWithin(name, rs.Name)
}

// findRedirect returns the node at which a lookup for name leaves the zone, or nil if there is
// none. That node is a delegation at or above name, or has a DNAME and is strictly above name. If
// there are several, the one closest to the apex is returned.
func (z *zoneIndex) findRedirect(name string) *node {
	if !z.hasRedirects {
		return nil
	}
	var found *node
	for at := name; ; at = parentName(at) {
		if n := z.nodes[at]; n != nil {
			isBelowDNAME := n.hasDNAME && at != name
			if n.isZoneCut || isBelowDNAME {
				found = n
			}
		}
		if at == z.apex {
			return found
		}
	}
}

// isOccluded reports whether n lies strictly below a delegation or a DNAME. The zone does not sign
// such names.
func (z *zoneIndex) isOccluded(n *node) bool {
	redirect := z.findRedirect(n.name)
	return redirect != nil && redirect != n
}

// isAuthoritative reports whether the zone is authoritative for the set of type typ at n, and
// therefore signs it. The zone is not authoritative for the NS records of a delegation or for glue
// (RFC 4035 section 2.2).
func (z *zoneIndex) isAuthoritative(n *node, typ uint16) bool {
	if n.isZoneCut && typ != dns.TypeDS && typ != dns.TypeNSEC {
		return false
	}
	return !z.isOccluded(n)
}

// addReferral adds a referral to the answer: the NS records of the delegation at cut, the DNSSEC
// records if the client requested them, and glue. Invalid NS records result in SERVFAIL.
func (r *resolution) addReferral(z *zoneIndex, cut *node) {
	ns := cut.findSet(dns.TypeNS)
	if ns.broken {
		r.setExtendedError(dns.ExtendedErrorCodeInvalidData, "invalid record data")
		r.answerServFail()
		return
	}
	if len(r.out.answer) == 0 {
		// After an alias, the AA bit stays set because it refers to the first name of the chain
		// (RFC 1035 section 4.1.1).
		r.out.authoritative = false
	}
	r.out.authority = append(r.out.authority, ns.rrs...)
	// Add the DS records, or the proof that there are none (RFC 4035 section 3.1.4).
	if r.dnssecOK && z.signed {
		if ds := cut.findSet(dns.TypeDS); ds != nil {
			r.out.authority = append(append(r.out.authority, ds.rrs...), ds.sigs...)
		} else {
			r.out.authority = append(r.out.authority, z.coveringNSEC(cut.name)...)
		}
	}
	r.addAdditional(ns.rrs)
	// With needsGlue, a reply that has no space for the additional records is marked as truncated.
	r.out.needsGlue = len(r.out.additional) > 0
}

// applyDNAME answers for a name below the DNAME at n, with the DNAME record and a synthesized CNAME
// (RFC 6672 section 3). The argument owner is the name in the client's spelling. It returns the
// name to resolve next, or "" if the answer is complete.
func (r *resolution) applyDNAME(z *zoneIndex, n *node, owner, name string, qtype uint16) (next string) {
	rrs, sigs, ok := r.selectRecords(n, n.findSet(dns.TypeDNAME))
	if !ok {
		r.answerServFail()
		return ""
	}
	prefix, suffix := owner[:len(owner)-len(n.name)], owner[len(owner)-len(n.name):]
	known := func(rr dns.RR) bool {
		return rr.Header().Rrtype == dns.TypeDNAME && strings.EqualFold(rr.Header().Name, n.name)
	}
	// A DNAME can lead to a name below itself, and must be added only once.
	if !slices.ContainsFunc(r.out.answer, known) {
		r.out.answer = append(r.out.answer, withOwner(rrs, suffix, n.name)...)
		if r.dnssecOK && z.signed {
			r.out.answer = append(r.out.answer, withOwner(sigs, suffix, n.name)...)
		}
	}
	next = prefix + strings.TrimPrefix(rrs[0].(*dns.DNAME).Target, ".")
	if _, ok := dns.IsDomainName(next); !ok {
		r.out.rcode = dns.RcodeYXDomain // The resulting name is too long (RFC 6672 section 2.2).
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
