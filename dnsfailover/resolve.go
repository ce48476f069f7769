package dnsfailover

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/miekg/dns"
)

const (
	// staleThreshold is the time without quorum contact after which answers from managed sets
	// (those of clusters and pools) carry extended error 3, "stale answer". It is well above the
	// leader's heartbeat interval, and well below MaxStale.
	staleThreshold = 2 * time.Second
	// maxChain limits the CNAMEs that are followed for one question, so that a loop ends.
	maxChain = 8
)

// extendedError is an extended DNS error (RFC 8914).
type extendedError struct {
	code uint16
	text string
}

// answer is the content of a reply, without anything that depends on the
// transport or on the query's header.
type answer struct {
	rcode         int
	authoritative bool
	answer        []dns.RR
	authority     []dns.RR
	additional    []dns.RR
	// needsGlue is true if the answer is useless without its additional records (RFC 9471).
	needsGlue   bool
	dropOverUDP bool  // dropOverUDP is true if no UDP reply may be sent. See PolicyDrop.
	perClient   bool  // perClient is true if other clients may get a different answer.
	scope       uint8 // scope is how many bits of the client's address the answer depends on (RFC 7871).
	ede         *extendedError
}

// resolve answers one question of class IN from one index. The argument age is the time since this
// witness last had contact with a quorum, and dnssecOK requests DNSSEC records (RFC 3225). The
// function is pure: the same index, age and question give the same answer.
func resolve(ix *index, age time.Duration, q dns.Question, dnssecOK bool) answer {
	return resolveFor(ix, age, q, dnssecOK, netip.Addr{})
}

// resolveFor is like resolve, but chooses per-client answers for client, which is the source
// address or the subnet that a resolver sent. It follows aliases as long as they stay within the
// served zones.
func resolveFor(ix *index, age time.Duration, q dns.Question, dnssecOK bool, client netip.Addr) answer {
	if ix == nil {
		return answer{
			rcode: dns.RcodeServerFailure,
			ede:   &extendedError{dns.ExtendedErrorCodeNotReady, "zone data not loaded yet"},
		}
	}
	name := fqdn(q.Name)
	z := ix.zoneOf(name)
	if z == nil {
		return answer{rcode: dns.RcodeRefused, ede: &extendedError{dns.ExtendedErrorCodeNotAuthoritative, ""}}
	}
	if q.Qtype == dns.TypeAXFR || q.Qtype == dns.TypeIXFR {
		return answer{
			rcode: dns.RcodeRefused,
			ede:   &extendedError{dns.ExtendedErrorCodeProhibited, "zone transfer not allowed"},
		}
	}
	r := resolution{ix: ix, age: age, dnssecOK: dnssecOK, client: client}
	r.out.authoritative = true
	owner := q.Name // The reply keeps the letter case of the query.
	for range maxChain {
		next := r.resolveName(z, owner, name, q.Qtype)
		if next == "" {
			break
		}
		owner, name = next, fqdn(next)
		if z = ix.zoneOf(name); z == nil {
			break // The target is in no served zone, so the resolver follows it.
		}
	}
	return r.out
}

// resolution holds the inputs of one query, and accumulates its answer in out. The index ix is one
// version of the DNS data, compiled for lookups. It has one node for each existing name, and each
// node has one record set for each type.
type resolution struct {
	ix       *index
	age      time.Duration
	dnssecOK bool
	client   netip.Addr
	out      answer
}

// resolveName adds the answer for one name to r.out. The argument name is canonical, and owner is
// the same name as it should appear in the reply. If the name is an alias, resolveName returns the
// target to resolve next. Otherwise it returns "".
func (r *resolution) resolveName(z *zoneIndex, owner, name string, qtype uint16) (next string) {
	if n := z.findRedirect(name); n != nil {
		// The DS records of a delegation belong to the parent zone, so they are answered here.
		isDSAtZoneCut := n.isZoneCut && n.name == name && qtype == dns.TypeDS
		if !n.isZoneCut {
			return r.applyDNAME(z, n, owner, name, qtype)
		}
		if !isDSAtZoneCut {
			r.addReferral(z, n)
			return ""
		}
	}
	n, ok := z.matchName(name)
	if !ok {
		r.answerNXDomain(z, name)
		return ""
	}
	s := n.findSet(qtype)
	switch {
	case qtype == dns.TypeANY:
		s = n.setForANY() // One set is enough (RFC 8482 section 4.1).
	case s == nil && qtype != dns.TypeCNAME:
		s = n.findSet(dns.TypeCNAME)
	}
	rrs, sigs, ok := r.selectRecords(n, s)
	if !ok {
		r.answerServFail()
		return ""
	}
	if len(rrs) == 0 {
		r.addNegative(z, name)
		return ""
	}
	r.out.answer = append(r.out.answer, withOwner(rrs, owner, name)...)
	if r.dnssecOK && z.signed {
		r.out.answer = append(r.out.answer, withOwner(sigs, owner, name)...)
		if z.nodeByName(name) == nil { // A wildcard answer must prove that the name itself does not exist.
			r.out.authority = append(r.out.authority, z.coveringNSEC(name)...)
		}
	}
	if cname, ok := rrs[0].(*dns.CNAME); ok && qtype != dns.TypeCNAME && qtype != dns.TypeANY {
		return cname.Target
	}
	r.addAdditional(rrs)
	return ""
}

// matchName returns the node that answers for name, and whether there is one. This is the name's
// own node, or else the wildcard below its closest existing ancestor (RFC 4592).
func (z *zoneIndex) matchName(name string) (*node, bool) {
	if n := z.nodeByName(name); n != nil {
		return n, true
	}
	for off, end := dns.NextLabel(name, 0); !end; off, end = dns.NextLabel(name, off) {
		encloser := name[off:]
		if z.nodeByName(encloser) == nil {
			continue
		}
		n := z.nodeByName("*." + encloser)
		return n, n != nil
	}
	return nil, false
}

// setForANY returns the set that answers a query for ANY. This is the first set that has records,
// or else the first set. It returns nil if the node has no sets.
func (n *node) setForANY() *recordSet {
	for _, s := range n.sets {
		if len(s.rrs) > 0 {
			return s
		}
	}
	if len(n.sets) > 0 {
		return n.sets[0]
	}
	return nil
}

// selectRecords returns the records and signatures to answer from set, which is a set of n, or nil
// if n lacks the type. If ok is false, the answer must be SERVFAIL. Any extended error is stored in
// r.out.
//
// A witness without quorum contact may have missed a failover. After maxStale, a managed set (one
// that follows a cluster or a pool) is therefore answered according to its whenStale policy, so
// that clients are not sent to a former primary. The absence of a type follows the policy of
// n.strictest, the node's managed set with the shortest maxStale.
//
// An empty set follows its whenEmpty policy. A broken set, which has a value that could not be
// parsed or signed, always fails. If the set has variants, the records depend on the client's
// address.
func (r *resolution) selectRecords(n *node, set *recordSet) (rrs, sigs []dns.RR, ok bool) {
	governing := n.strictest
	if set != nil {
		governing = nil
		if set.managed {
			governing = set
		}
		rrs, sigs = set.rrs, set.sigs
		if set.broken {
			r.setExtendedError(dns.ExtendedErrorCodeInvalidData, "invalid record data")
			return nil, nil, false
		}
	}
	if governing != nil && r.age > governing.maxStale && governing.whenStale != PolicyLastGood {
		r.setExtendedError(dns.ExtendedErrorCodeNoReachableAuthority, r.noQuorumText())
		switch {
		case governing.whenStale == PolicyFixed && set != nil:
			return set.fallback, set.fallbackSigs, true
		case governing.whenStale == PolicyFixed, governing.whenStale == PolicyNoData:
			return nil, nil, true
		}
		r.out.dropOverUDP = governing.whenStale == PolicyDrop
		return nil, nil, false
	}
	if governing != nil && r.age > staleThreshold {
		r.setExtendedError(dns.ExtendedErrorCodeStaleAnswer, r.noQuorumText())
	}
	if set != nil && len(rrs) == 0 {
		switch set.whenEmpty {
		case PolicyServFail:
			r.setExtendedError(dns.ExtendedErrorCodeOther, "no target available for "+set.cluster)
			return nil, nil, false
		case PolicyFixed:
			return set.fallback, set.fallbackSigs, true
		}
	}
	if set != nil && len(set.variants) > 0 {
		var scope uint8
		rrs, sigs, scope = set.pickForClient(r.client)
		r.out.perClient, r.out.scope = true, max(r.out.scope, scope)
	}
	return rrs, sigs, true
}

// addNegative adds the authority records of a negative answer, for a name that lacks the type or
// does not exist. These are the SOA record and, if DNSSEC is requested, the NSEC proofs.
func (r *resolution) addNegative(z *zoneIndex, name string) {
	r.out.authority = append(r.out.authority, z.negSOA)
	if !r.dnssecOK || !z.signed {
		return
	}
	proof := z.coveringNSEC(name)
	r.out.authority = append(append(r.out.authority, z.negSigs...), proof...)
	// Also prove that there is no wildcard, or that it lacks the type (RFC 4035 section 3.1.3).
	if z.nodeByName(name) == nil {
		if wild := z.coveringNSEC("*." + z.closestEncloser(name)); wild[0] != proof[0] {
			r.out.authority = append(r.out.authority, wild...)
		}
	}
}

// closestEncloser returns the closest existing name above name.
func (z *zoneIndex) closestEncloser(name string) string {
	for name = parentName(name); z.nodeByName(name) == nil && name != z.apex; {
		name = parentName(name)
	}
	return name
}

// answerNXDomain answers that the name does not exist. It answers SERVFAIL instead if the zone has
// managed names and the witness has been without quorum contact for too long, because the name may
// have been created in the meantime.
func (r *resolution) answerNXDomain(z *zoneIndex, name string) {
	if z.maxStale > 0 && r.age > z.maxStale {
		r.setExtendedError(dns.ExtendedErrorCodeNoReachableAuthority, r.noQuorumText())
		r.answerServFail()
		return
	}
	r.out.rcode = dns.RcodeNameError // The code refers to the last name of an alias chain (RFC 6604).
	r.addNegative(z, name)
}

// answerServFail replaces the answer with SERVFAIL. It discards all records, and keeps the extended
// error and the delivery flags.
func (r *resolution) answerServFail() {
	r.out = answer{
		rcode:       dns.RcodeServerFailure,
		ede:         r.out.ede,
		perClient:   r.out.perClient,
		dropOverUDP: r.out.dropOverUDP,
	}
}

func (r *resolution) setExtendedError(code uint16, text string) {
	r.out.ede = &extendedError{code, text}
}

// noQuorumText returns the text of the extended error for lost quorum contact. It omits a duration
// of a day or more, which includes the case that there never was contact.
func (r *resolution) noQuorumText() string {
	if r.age >= 24*time.Hour {
		return "no quorum"
	}
	return fmt.Sprintf("no quorum for %ds", r.age/time.Second)
}

// addAdditional adds the addresses of the hosts named by the NS, MX or SRV records in rrs to the
// additional section. It includes only hosts in the served zones whose addresses may be answered
// now.
func (r *resolution) addAdditional(rrs []dns.RR) {
	seen := make(map[string]bool)
	for _, rr := range rrs {
		host := ""
		switch rr := rr.(type) {
		case *dns.NS:
			host = rr.Ns
		case *dns.MX:
			host = rr.Mx
		case *dns.SRV:
			host = rr.Target
		default:
			return
		}
		name := fqdn(host)
		z := r.ix.zoneOf(name)
		if z == nil || seen[name] {
			continue
		}
		seen[name] = true
		n, ok := z.matchName(name)
		if !ok {
			continue
		}
		for _, typ := range []uint16{dns.TypeA, dns.TypeAAAA} {
			s := n.findSet(typ)
			if s == nil {
				continue
			}
			// A set that would be SERVFAIL is omitted. The separate resolution keeps its extended
			// error out of this answer.
			probe := resolution{ix: r.ix, age: r.age, client: r.client}
			if found, sigs, ok := probe.selectRecords(n, s); ok {
				r.out.perClient = r.out.perClient || probe.out.perClient
				r.out.scope = max(r.out.scope, probe.out.scope)
				r.out.additional = append(r.out.additional, withOwner(found, host, name)...)
				if r.dnssecOK && z.signed {
					r.out.additional = append(r.out.additional, withOwner(sigs, host, name)...)
				}
			}
		}
	}
}

// withOwner returns rrs with owner as their name, where name is the canonical form of owner. The
// records are shared by all answers, so they are copied unless they already have that name.
func withOwner(rrs []dns.RR, owner, name string) []dns.RR {
	if len(rrs) == 0 || (owner == name && rrs[0].Header().Name == name) {
		return rrs
	}
	out := copyRecords(rrs)
	for _, rr := range out {
		rr.Header().Name = owner
	}
	return out
}
