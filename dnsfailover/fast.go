package dnsfailover

import (
	"cmp"
	"encoding/binary"
	"net/netip"

	"github.com/miekg/dns"
)

// The fast path answers the queries that nearly all clients send: one question of class IN for a
// name without special characters, and at most one OPT record with no option other than a cookie.
// It copies prebuilt bytes and allocates nothing. All other queries, including every doubtful case,
// go to the slow path in responder.respond. Both paths give the same answer to the same packet,
// which FuzzFastPath checks.

// fastQuery is a query that the fast path has parsed.
type fastQuery struct {
	flags       uint16
	qtype       uint16
	questionEnd int // questionEnd is the offset of the first byte after the question.
	edns        bool
	dnssecOK    bool
	udpSize     uint16 // udpSize is the payload size that the client announces.
	cookie      []byte // cookie is the data of the COOKIE option, or nil.
	// name[:nameLen] is the queried name in lowercase, with a final dot.
	name     [256]byte
	nameLen  int
	nameHash uint64
}

const (
	bitAA            = 1 << 10
	bitTC            = 1 << 9
	bitAD            = 1 << 5
	bitCD            = 1 << 4
	bitDO            = 1 << 15
	optSize          = 11
	optionHeaderSize = 4 // This is the size of an option's code and length.
)

// parse reads msg into q. It returns false if the fast path cannot handle the query.
func (q *fastQuery) parse(msg []byte) bool {
	if len(msg) < headerSize+5 {
		return false
	}
	q.flags = binary.BigEndian.Uint16(msg[2:])
	isPlainQuery := q.flags&^(bitRD|bitAD|bitCD) == 0
	if !isPlainQuery {
		return false
	}
	// There must be one question, and no answer or authority records.
	if binary.BigEndian.Uint16(msg[4:]) != 1 || binary.BigEndian.Uint32(msg[6:]) != 0 {
		return false
	}
	if !q.parseName(msg) || q.questionEnd+4 > len(msg) {
		return false
	}
	q.qtype = binary.BigEndian.Uint16(msg[q.questionEnd:])
	if binary.BigEndian.Uint16(msg[q.questionEnd+2:]) != dns.ClassINET || isMetaType(q.qtype) {
		return false
	}
	q.questionEnd += 4
	q.edns = false
	q.dnssecOK = false
	q.cookie = nil
	switch additionalCount := binary.BigEndian.Uint16(msg[10:]); additionalCount {
	case 0:
		return q.questionEnd == len(msg)
	case 1:
		return q.parseOPT(msg[q.questionEnd:])
	}
	return false
}

// isMetaType reports whether typ is not a type of stored data. According to RFC 6895 section 3.1,
// these are 0, OPT, and the range 128 to 255, which includes ANY and AXFR.
func isMetaType(typ uint16) bool {
	isInMetaRange := typ >= 128 && typ <= 255
	return typ == 0 || typ == dns.TypeOPT || isInMetaRange
}

// parseName reads the name in the question into q as canonical text, hashes it for the rate limit,
// and sets q.questionEnd to the offset after the name. It returns false if the name is malformed,
// compressed, the root, or contains a character that plainByte rejects.
func (q *fastQuery) parseName(msg []byte) bool {
	off, n := headerSize, 0
	hash := uint64(14695981039346656037) // FNV-1a
	for {
		if off >= len(msg) {
			return false
		}
		size := int(msg[off])
		off++
		if size == 0 {
			break
		}
		if size > 63 || off+size > len(msg) || n+size+1 > 254 {
			return false
		}
		for _, c := range msg[off : off+size] {
			c = plainByte[c]
			if c == 0 {
				return false
			}
			q.name[n] = c
			n++
			hash = (hash ^ uint64(c)) * 1099511628211
		}
		q.name[n] = '.'
		n++
		hash = (hash ^ '.') * 1099511628211
		off += size
	}
	if n == 0 {
		return false // The name is the root.
	}
	q.nameLen = n
	q.nameHash = hash
	q.questionEnd = off
	return true
}

// plainByte maps letters to lowercase, and digits, '-' and '_' to themselves. It maps all other
// bytes to 0.
var plainByte = func() (t [256]byte) {
	for c := range 256 {
		b := byte(c)
		switch {
		case b >= 'A' && b <= 'Z':
			t[c] = b + 'a' - 'A'
		case b >= 'a' && b <= 'z', b >= '0' && b <= '9', b == '-', b == '_':
			t[c] = b
		}
	}
	return t
}()

// parseOPT reads the query's only additional record into q. It returns false unless the record is
// an OPT record of version 0 that has either no option or one cookie of valid length.
func (q *fastQuery) parseOPT(rr []byte) bool {
	if len(rr) < optSize || rr[0] != 0 || binary.BigEndian.Uint16(rr[1:]) != dns.TypeOPT {
		return false
	}
	extendedRcode, version := rr[5], rr[6]
	if extendedRcode != 0 || version != 0 {
		return false
	}
	q.edns = true
	q.udpSize = binary.BigEndian.Uint16(rr[3:])
	q.dnssecOK = binary.BigEndian.Uint16(rr[7:])&bitDO != 0
	data := rr[optSize:]
	if int(binary.BigEndian.Uint16(rr[9:])) != len(data) {
		return false
	}
	if len(data) == 0 {
		return true
	}
	if len(data) < optionHeaderSize || binary.BigEndian.Uint16(data) != dns.EDNS0COOKIE ||
		int(binary.BigEndian.Uint16(data[2:])) != len(data)-optionHeaderSize {
		return false
	}
	q.cookie = data[optionHeaderSize:]
	return hasValidCookieLength(q.cookie)
}

// fastReply describes how the fast path answered.
type fastReply struct {
	size     int // size is the length of the reply in bytes, or 0 if none is sent.
	nxdomain bool
	limited  limitVerdict
}

// answerFast parses msg into q, and writes the reply into out, which must hold ednsSize bytes. It
// returns false if the slow path has to answer instead. The reply is either a prebuilt answer or an
// unsigned negative answer, and it is subject to the response rate limit.
//
// The caller must use answerFast only while this witness has contact with a quorum, because
// prebuilt answers ignore the policies for stale data. The function must not allocate once an
// answer is cached.
func (s *Server) answerFast(
	ix *index, q *fastQuery, msg, out []byte, client netip.Addr, now batchTime,
) (fastReply, bool) {
	if !q.parse(msg) {
		return fastReply{}, false
	}
	sizeLimit, optLen := q.replyLimits()
	name := q.name[:q.nameLen]
	zone := findZone(ix, name)
	if zone == nil {
		return fastReply{}, false
	}
	n := findNode(zone, name)
	wantsSignatures := q.dnssecOK && zone.signed

	// Write the records, which follow the question.
	var r fastReply
	var counts prebuiltReply
	var aliasTracker *changeTracker
	isNegative := false
	limitSubject := q.nameHash
	end := q.questionEnd
	switch {
	case n == nil:
		// A signed denial depends on the name, so it cannot be prebuilt.
		if wantsSignatures || !zone.isCertainlyAbsent(name) {
			return r, false
		}
		isNegative = true
		r.nxdomain = true
		limitSubject = zone.hash // All missing names of a zone share one rate limit.
		// A delegation or a DNAME applies to the name, which is left to the slow path.
	case n.isRedirected:
		return r, false
	case n.usesPrebuiltReply(q.qtype, wantsSignatures):
		typ := q.qtype
		if n.findSet(typ) == nil && !n.hasCNAME {
			typ = absentType // The denial is the same for all absent types.
		}
		prebuilt := ix.prebuiltFor(n.name, n, typ, wantsSignatures)
		if prebuilt == nil || end+len(prebuilt.body)+optLen > sizeLimit {
			return r, false
		}
		counts = *prebuilt
		aliasTracker = prebuilt.aliasTracker
		end += copy(out[end:], prebuilt.body)
	case n.hasCNAME:
		return r, false
	default:
		isNegative = true
	}
	if isNegative {
		if zone.packedNegSOA == nil || end+2+len(zone.packedNegSOA)+optLen > sizeLimit {
			return r, false
		}
		counts.ns = 1
		// The owner of the SOA record is a compression pointer to the apex within the question.
		binary.BigEndian.PutUint16(out[end:], 0xC000|uint16(headerSize+q.nameLen-len(zone.apex)))
		end += 2 + copy(out[end+2:], zone.packedNegSOA)
	}

	// Apply the rate limit, unless a valid cookie shows that the client's address is not spoofed.
	hasValidCookie := q.cookie != nil && s.cookies.isValid(q.cookie, client, now.seconds)
	if s.limiter.rate > 0 && !hasValidCookie {
		r.limited = s.limiter.takeToken(limitKey(client, limitSubject), now.millis)
	}
	flags := uint16(bitQR | bitAA | q.flags&bitRD)
	switch r.limited {
	case verdictDrop:
		return r, true
	case verdictTruncate:
		end = q.questionEnd
		counts = prebuiltReply{}
		flags = flags&^bitAA | bitTC
	}
	if r.nxdomain && r.limited == verdictPass {
		flags |= dns.RcodeNameError
	}

	if n != nil {
		// If the name or its alias target changed recently, note that this client has fetched it.
		cmp.Or(n.tracker.Load(), aliasTracker).recordFetch(client)
	}

	// Copy the ID and the question, then add the OPT record and complete the header.
	copy(out, msg[:q.questionEnd])
	if q.edns {
		end = s.putOPT(out, end, q, client, now)
		counts.ar++
	}
	binary.BigEndian.PutUint16(out[2:], flags)
	binary.BigEndian.PutUint16(out[6:], counts.an)
	binary.BigEndian.PutUint16(out[8:], counts.ns)
	binary.BigEndian.PutUint16(out[10:], counts.ar)
	r.size = end
	return r, true
}

// replyLimits returns the maximum size of the reply to q, and the size of the reply's OPT record,
// both in bytes.
func (q *fastQuery) replyLimits() (sizeLimit, optLen int) {
	if !q.edns {
		return dns.MinMsgSize, 0
	}
	optLen = optSize
	if q.cookie != nil {
		optLen += optionHeaderSize + clientCookieSize + serverCookieSize
	}
	return min(max(int(q.udpSize), dns.MinMsgSize), ednsSize), optLen
}

// usesPrebuiltReply reports whether the fast path answers a query of type qtype for n with a
// prebuilt reply. It does so for a type that n has, for an address query to an alias, and for the
// signed denial of a type at a name that is not an alias.
func (n *node) usesPrebuiltReply(qtype uint16, wantsSignatures bool) bool {
	if n.findSet(qtype) != nil {
		return true
	}
	if n.hasCNAME {
		return qtype == dns.TypeA || qtype == dns.TypeAAAA
	}
	return wantsSignatures
}

// putOPT writes the reply's OPT record into out at offset end, and returns the offset after it. If
// the query has a cookie, the record contains a new server cookie.
func (s *Server) putOPT(out []byte, end int, q *fastQuery, client netip.Addr, now batchTime) int {
	rr := out[end : end+optSize]
	rr[0] = 0
	binary.BigEndian.PutUint16(rr[1:], dns.TypeOPT)
	binary.BigEndian.PutUint16(rr[3:], ednsSize)
	binary.BigEndian.PutUint32(rr[5:], 0)
	if q.dnssecOK {
		binary.BigEndian.PutUint16(rr[7:], bitDO)
	}
	binary.BigEndian.PutUint16(rr[9:], 0)
	end += optSize
	if q.cookie != nil {
		binary.BigEndian.PutUint16(rr[9:], optionHeaderSize+clientCookieSize+serverCookieSize)
		binary.BigEndian.PutUint16(out[end:], dns.EDNS0COOKIE)
		binary.BigEndian.PutUint16(out[end+2:], clientCookieSize+serverCookieSize)
		s.cookies.writeCookie(out[end+optionHeaderSize:], q.cookie, client, now.seconds)
		end += optionHeaderSize + clientCookieSize + serverCookieSize
	}
	return end
}

// isCertainlyAbsent reports whether a name that has no node is certainly NXDOMAIN. That is the case
// if no wildcard, delegation or DNAME at its closest existing ancestor can answer for it.
func (z *zoneIndex) isCertainlyAbsent(name []byte) bool {
	for i, c := range name {
		if c != '.' {
			continue
		}
		// The search ends at the apex at the latest.
		if encloser := findNode(z, name[i+1:]); encloser != nil {
			return !encloser.hasWildcard && !encloser.isRedirected && !encloser.hasDNAME
		}
	}
	return false
}
