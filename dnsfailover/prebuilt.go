package dnsfailover

import (
	"slices"
	"sync/atomic"

	"github.com/miekg/dns"
)

// prebuiltReply is the encoded part of a reply that follows the question. Its names are compressed
// against the question, which is always at the same offset, so the reply keeps the letter case of
// the query.
//
// The server has two ways to answer. The fast path (answerFast) copies a prebuilt reply into a UDP
// packet. The slow path parses, resolves and encodes each query, and supports all queries.
type prebuiltReply struct {
	body []byte
	// These count the answer, authority and additional records.
	an, ns, ar   uint16
	aliasTracker *changeTracker // aliasTracker tracks a recent change of the alias target, or is nil.
}

// prebuiltEntry is a node's cached reply for one type and DNSSEC OK bit. A node holds the records
// of one name, and an index holds the nodes of one version of the DNS data. Entries are built on
// demand, so that publishing a new version costs nothing for names that are never queried.
type prebuiltEntry struct {
	typ      uint16
	dnssecOK bool
	reply    *prebuiltReply // reply is nil if the slow path has to answer.
	// onlyFor is the only index for which the reply is valid, or nil if the reply depends on the
	// node alone. A node can outlive its index, so a reply with data from other nodes must not be
	// reused by a later index.
	onlyFor *indexID
}

// prebuiltCache holds the cached replies of one node. The slice is replaced, never modified.
type prebuiltCache = atomic.Pointer[[]prebuiltEntry]

// absentType is a type that no name has, because RFC 6895 reserves it.
const absentType = 65535

// prebuiltFor returns the prebuilt reply of node n to a query for name and typ, or nil if the slow
// path has to answer. It builds and caches the reply on first use, without locks. The reply is
// valid only while this witness has contact with a quorum.
func (ix *index) prebuiltFor(name string, n *node, typ uint16, dnssecOK bool) *prebuiltReply {
	for {
		known := n.cachedReplies.Load()
		if known != nil {
			for i := range *known {
				entry := &(*known)[i]
				isValidForIndex := entry.onlyFor == nil || entry.onlyFor == ix.id
				if entry.typ == typ && entry.dnssecOK == dnssecOK && isValidForIndex {
					return entry.reply
				}
			}
		}
		var next []prebuiltEntry
		if known != nil {
			// Drop any entry for the same query that belongs to another index.
			next = slices.DeleteFunc(slices.Clone(*known), func(entry prebuiltEntry) bool {
				return entry.typ == typ && entry.dnssecOK == dnssecOK
			})
		}
		made := prebuiltEntry{typ, dnssecOK, ix.buildReply(name, typ, dnssecOK), ix.id}
		if made.reply != nil {
			made.reply.aliasTracker = ix.aliasTargetTracker(n)
			// A direct, positive answer of these types contains no data from other nodes.
			isSelfContainedType := typ == dns.TypeA || typ == dns.TypeAAAA || typ == dns.TypeTXT
			if !n.hasCNAME && made.reply.ns == 0 && isSelfContainedType {
				made.onlyFor = nil
			}
		}
		next = append(next, made)
		if n.cachedReplies.CompareAndSwap(known, &next) {
			return next[len(next)-1].reply
		}
	}
}

// buildReply resolves a question as the slow path does, and encodes the reply for caching. It
// returns nil if the reply depends on the client, is not a plain authoritative success, or does not
// fit into a UDP packet.
func (ix *index) buildReply(name string, typ uint16, dnssecOK bool) *prebuiltReply {
	q := dns.Question{Name: name, Qtype: typ, Qclass: dns.ClassINET}
	// The second argument is the time since the last quorum contact. With 0, no policy for stale
	// data applies.
	a := resolve(ix, 0, q, dnssecOK)
	isPlainSuccess := a.rcode == dns.RcodeSuccess && a.ede == nil && a.authoritative
	if a.perClient || !isPlainSuccess {
		return nil
	}
	msg := dns.Msg{Compress: true, Question: []dns.Question{q}, Answer: a.answer, Ns: a.authority, Extra: a.additional}
	out, err := msg.Pack()
	if err != nil || len(out) > ednsSize {
		return nil
	}
	return &prebuiltReply{
		// The body starts after the header, the encoded name (one byte longer than its text), and
		// the four bytes of type and class.
		body: slices.Clone(out[headerSize+len(name)+1+4:]),
		an:   uint16(len(a.answer)), ns: uint16(len(a.authority)), ar: uint16(len(a.additional)),
	}
}

// packNegative returns the wire format of a negative answer's SOA record without its owner name, or
// nil if the record cannot be encoded. The fast path copies these bytes into negative answers, so
// that it need not encode the record for each query.
func packNegative(soa dns.RR) []byte {
	buf := make([]byte, dns.Len(soa)+64)
	end, err := dns.PackRR(soa, buf, 0, nil, false)
	if err != nil {
		return nil
	}
	return buf[len(soa.Header().Name)+1 : end]
}
