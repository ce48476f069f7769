package dnsfailover

import (
	"encoding/binary"
	"encoding/hex"
	"net/netip"
	"time"

	"github.com/miekg/dns"
)

const (
	headerSize = 12
	// ednsSize is the size of the largest UDP reply that the server sends, and the size that it
	// announces. Such a reply fits every path without fragmentation (RFC 9715).
	ednsSize = 1232
)

// These constants describe the flags field, which is the second 16-bit word of a DNS header (RFC
// 1035 section 4.1.1).
const (
	bitQR      = 1 << 15
	bitRD      = 1 << 8
	shiftOpc   = 11
	maskOpcode = 0xF
)

type transport string

const (
	transportUDP transport = "udp"
	transportTCP transport = "tcp"
	transportTLS transport = "tls" // RFC 7858
)

// queryResult describes how a packet was handled, for the metrics and the rate limit.
type queryResult struct {
	qtype    string // qtype is the mnemonic of the type, or "none" if the question is unreadable.
	rcode    int
	dropped  string // dropped is the reason why no reply is sent, or "".
	verified bool   // verified is true if the client has shown that its address is not spoofed.
}

// responder turns query packets into reply packets. This is the slow path, which handles every kind
// of query. A responder holds no mutable state, and the server fills in a copy for each query.
type responder struct {
	id, version   string
	cookies       *cookieSigner // cookies may be nil, in which case COOKIE options are ignored.
	client        netip.Addr    // client is the source address of the query.
	now           uint32        // now is in Unix seconds.
	reservedBytes int           // reservedBytes is the space that the reply's TSIG signature needs.
	mayTransfer   bool          // mayTransfer is true if the client may transfer zones.
}

// respond returns the reply to one packet, or nil if the packet must not be answered. The argument
// age is the time since this witness last had contact with a quorum. The function is pure, never
// blocks, and keeps no reference to query.
func (r responder) respond(ix *index, age time.Duration, query []byte, via transport) ([]byte, queryResult) {
	if len(query) < headerSize {
		return nil, queryResult{dropped: "short"}
	}
	bits := binary.BigEndian.Uint16(query[2:])
	if bits&bitQR != 0 {
		return nil, queryResult{dropped: "response"}
	}
	if opcode := bits >> shiftOpc & maskOpcode; opcode != dns.OpcodeQuery {
		return headerOnly(query, dns.RcodeNotImplemented, opcode<<shiftOpc)
	}
	var req dns.Msg
	if !isCompleteQuery(query) || req.Unpack(query) != nil || len(req.Question) != 1 {
		return headerOnly(query, dns.RcodeFormatError, bits&bitRD)
	}
	reply := &dns.Msg{Compress: true, Question: req.Question}
	reply.Id = req.Id
	reply.Response = true
	reply.RecursionDesired = req.RecursionDesired

	opt, ok := extractOPT(&req)
	if !ok {
		return headerOnly(query, dns.RcodeFormatError, bits&bitRD)
	}
	limit := dns.MinMsgSize
	var replyOPT *dns.OPT
	var verified bool
	if opt != nil {
		limit = min(max(int(opt.UDPSize()), dns.MinMsgSize), ednsSize)
		replyOPT = &dns.OPT{Hdr: dns.RR_Header{Name: ".", Rrtype: dns.TypeOPT}}
		replyOPT.SetUDPSize(ednsSize)
		replyOPT.SetDo(opt.Do()) // Other flags are not echoed (RFC 6891 section 6.1.4).
		var ok bool
		if verified, ok = r.answerOptions(opt, replyOPT); !ok {
			return headerOnly(query, dns.RcodeFormatError, bits&bitRD)
		}
	}
	if via != transportUDP {
		limit = dns.MaxMsgSize
	}
	var a answer
	if opt != nil && opt.Version() != 0 {
		reply.Rcode = dns.RcodeBadVers
	} else {
		a = r.fillAnswer(reply, replyOPT, ix, age)
	}
	// The policy "drop" makes a witness without quorum contact stay silent over UDP, so that the
	// resolver asks the next server.
	if a.dropOverUDP && via == transportUDP {
		return nil, queryResult{dropped: "no-quorum"}
	}
	out, res := packReply(reply, replyOPT, limit-r.reservedBytes, a.needsGlue)
	res.verified = verified
	return out, res
}

// isCompleteQuery reports whether query has exactly one question (RFC 9619), and fully contains all
// records that its header announces. The check is needed because miekg/dns fills in zeros for data
// that is cut off at the end of a message. The query must contain a whole header.
func isCompleteQuery(query []byte) bool {
	count := func(at int) int { return int(binary.BigEndian.Uint16(query[at:])) }
	if count(4) != 1 {
		return false
	}
	off := skipName(query, headerSize) + 4 // The name is followed by the type and the class.
	for range count(6) + count(8) + count(10) {
		off = skipName(query, off) + 10 // The name is followed by type, class, TTL and data length.
		if off > len(query) {
			return false
		}
		off += count(off - 2)
	}
	return off <= len(query)
}

// skipName returns the offset after the name that starts at off. If the name does not end within
// msg, the result is greater than len(msg).
func skipName(msg []byte, off int) int {
	for off < len(msg) {
		switch size := int(msg[off]); {
		case size == 0:
			return off + 1
		case size >= 0xC0: // A compression pointer ends a name (RFC 1035 section 4.1.4).
			return off + 2
		default:
			off += 1 + size
		}
	}
	return len(msg) + 1
}

// extractOPT returns the OPT record of a query, or nil if there is none. The result ok is false if
// the query violates RFC 6891 section 6.1.1 with a second OPT record, or with one whose name is not
// the root.
func extractOPT(req *dns.Msg) (opt *dns.OPT, ok bool) {
	for _, rr := range req.Extra {
		o, is := rr.(*dns.OPT)
		if !is {
			continue
		}
		if opt != nil || o.Hdr.Name != "." {
			return nil, false
		}
		opt = o
	}
	return opt, true
}

// answerOptions adds the responses to the query's cookie, NSID and client subnet options to
// replyOPT, and ignores all other options. The result verified is true if the client sent a valid
// server cookie. The result ok is false if the cookie is malformed (RFC 7873 section 5.2.2).
func (r responder) answerOptions(opt, replyOPT *dns.OPT) (verified, ok bool) {
	if o, ok := findOption(opt, dns.EDNS0COOKIE); ok && r.cookies != nil {
		data, err := hex.DecodeString(o.(*dns.EDNS0_COOKIE).Cookie)
		if err != nil || !hasValidCookieLength(data) {
			return false, false
		}
		verified = r.cookies.isValid(data, r.client, r.now)
		var full [clientCookieSize + serverCookieSize]byte
		r.cookies.writeCookie(full[:], data, r.client, r.now)
		replyOPT.Option = append(replyOPT.Option, &dns.EDNS0_COOKIE{
			Code:   dns.EDNS0COOKIE,
			Cookie: hex.EncodeToString(full[:]),
		})
	}
	if _, ok := findOption(opt, dns.EDNS0NSID); ok && r.id != "" {
		replyOPT.Option = append(replyOPT.Option, &dns.EDNS0_NSID{
			Code: dns.EDNS0NSID,
			Nsid: hex.EncodeToString([]byte(r.id)),
		})
	}
	if o, ok := findOption(opt, dns.EDNS0SUBNET); ok {
		subnet := *o.(*dns.EDNS0_SUBNET)
		subnet.SourceScope = 0 // The answer applies to all networks, unless fillAnswer narrows the scope.
		replyOPT.Option = append(replyOPT.Option, &subnet)
	}
	return verified, true
}

// effectiveClient returns the address for which the answer is chosen. If the resolver sent a client
// subnet (RFC 7871), it returns that network's address and the reply's subnet option. Otherwise it
// returns the source address and nil.
func (r responder) effectiveClient(replyOPT *dns.OPT) (netip.Addr, *dns.EDNS0_SUBNET) {
	if replyOPT == nil {
		return r.client, nil
	}
	o, ok := findOption(replyOPT, dns.EDNS0SUBNET)
	if !ok {
		return r.client, nil
	}
	subnet := o.(*dns.EDNS0_SUBNET)
	if addr, ok := netip.AddrFromSlice(subnet.Address); ok && subnet.SourceNetmask > 0 {
		return normalizeAddr(addr), subnet
	}
	return r.client, nil // The resolver opted out with an empty prefix, so the scope stays 0.
}

// fillAnswer resolves the question in reply, stores the answer in reply, and returns the answer. It
// adds the subnet scope and any extended error to replyOPT, which may be nil.
func (r responder) fillAnswer(reply *dns.Msg, replyOPT *dns.OPT, ix *index, age time.Duration) (a answer) {
	q := reply.Question[0]
	switch q.Qclass {
	case dns.ClassINET:
		if r.mayTransfer && q.Qtype == dns.TypeIXFR {
			// The client gets only the serial, and then retries over TCP (RFC 1995 section 2).
			q.Qtype = dns.TypeSOA
		}
		client, subnet := r.effectiveClient(replyOPT)
		a = resolveFor(ix, age, q, replyOPT != nil && replyOPT.Do(), client)
		if subnet != nil {
			subnet.SourceScope = a.scope // See RFC 7871 section 7.2.1.
		}
	case dns.ClassCHAOS:
		a = r.answerChaos(q)
	default:
		a = answer{rcode: dns.RcodeRefused}
	}
	reply.Rcode, reply.Authoritative = a.rcode, a.authoritative
	reply.Answer = a.answer
	reply.Ns = a.authority
	reply.Extra = a.additional
	if replyOPT != nil && a.ede != nil {
		replyOPT.Option = append(replyOPT.Option, &dns.EDNS0_EDE{InfoCode: a.ede.code, ExtraText: a.ede.text})
	}
	return a
}

// answerChaos answers the class CH queries for the server's identity and version (RFC 4892), and
// refuses all others.
func (r responder) answerChaos(q dns.Question) answer {
	text := ""
	switch fqdn(q.Name) {
	case "id.server.", "hostname.bind.":
		text = r.id
	case "version.server.", "version.bind.":
		text = r.version
	}
	if text == "" || (q.Qtype != dns.TypeTXT && q.Qtype != dns.TypeANY) {
		return answer{rcode: dns.RcodeRefused}
	}
	return answer{authoritative: true, answer: []dns.RR{&dns.TXT{
		Hdr: dns.RR_Header{Name: q.Name, Rrtype: dns.TypeTXT, Class: dns.ClassCHAOS},
		Txt: []string{text[:min(len(text), 255)]},
	}}}
}

// packReply encodes reply in at most limit bytes, in up to three stages. It first tries the whole
// reply. It then drops the additional records, and sets the TC bit only if they are glue (RFC 2181
// section 9). Finally it sends an empty reply with the TC bit, because a partial set is useless. It
// returns nil if even that fails.
func packReply(reply *dns.Msg, replyOPT *dns.OPT, limit int, glue bool) ([]byte, queryResult) {
	res := queryResult{qtype: queryType(reply.Question[0].Qtype), rcode: reply.Rcode}
	additional := reply.Extra
	for stage := range 3 {
		switch stage {
		case 0:
			reply.Extra = additional[:len(additional):len(additional)]
		case 1:
			reply.Extra, reply.Truncated = nil, glue
		case 2:
			reply.Answer = nil
			reply.Ns = nil
			reply.Extra = nil
			reply.Truncated = true
		}
		if replyOPT != nil {
			reply.Extra = append(reply.Extra, replyOPT)
		}
		if out, err := reply.Pack(); err == nil && len(out) <= limit {
			return out, res
		}
	}
	return nil, queryResult{qtype: res.qtype, dropped: "unpackable"}
}

// headerOnly returns a reply that consists only of a header, with the query's ID, the given flag
// bits and rcode. It is for queries that cannot be parsed further.
func headerOnly(query []byte, rcode int, bits uint16) ([]byte, queryResult) {
	out := make([]byte, headerSize)
	copy(out, query[:2])
	binary.BigEndian.PutUint16(out[2:], bitQR|bits|uint16(rcode))
	return out, queryResult{qtype: "none", rcode: rcode}
}

// queryType returns the metrics label of a query type. Uncommon types share one label, so that
// clients cannot create new time series by inventing types.
func queryType(typ uint16) string {
	switch typ {
	case dns.TypeA, dns.TypeAAAA, dns.TypeCNAME, dns.TypeHTTPS, dns.TypeMX, dns.TypeNS, dns.TypePTR,
		dns.TypeSOA, dns.TypeSRV, dns.TypeSVCB, dns.TypeTXT, dns.TypeANY, dns.TypeAXFR, dns.TypeIXFR,
		dns.TypeDS, dns.TypeDNSKEY, dns.TypeCAA:
		return typeName(typ)
	}
	return "other"
}
