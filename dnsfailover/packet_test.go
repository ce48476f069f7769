package dnsfailover

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"
)

// rawQuery builds a query packet by hand, because the tests are about header fields that a library
// would correct.
type rawQuery struct {
	bits           uint16
	qd, an, ns, ar uint16
	question, rest []byte
}

func (w rawQuery) toBytes() []byte {
	out := binary.BigEndian.AppendUint16(nil, 0xBEEF)
	for _, v := range []uint16{w.bits, w.qd, w.an, w.ns, w.ar} {
		out = binary.BigEndian.AppendUint16(out, v)
	}
	return append(append(out, w.question...), w.rest...)
}

func packQuestion(name string, typ, class uint16) []byte {
	buf := make([]byte, 300)
	n, err := dns.PackDomainName(name, buf, 0, nil, false)
	if err != nil {
		panic(err)
	}
	out := binary.BigEndian.AppendUint16(buf[:n], typ)
	return binary.BigEndian.AppendUint16(out, class)
}

// optRecord encodes an OPT record with the given UDP size, version, flags and options.
func optRecord(size uint16, version byte, flags uint16, options []byte) []byte {
	out := []byte{0, 0, byte(dns.TypeOPT), byte(size >> 8), byte(size), 0, version, byte(flags >> 8), byte(flags)}
	out = binary.BigEndian.AppendUint16(out, uint16(len(options)))
	return append(out, options...)
}

func TestHeaderRules(t *testing.T) {
	ix := mustIndex(t, benchZones(), benchCluster())
	mail := packQuestion("mail.example.test.", dns.TypeA, dns.ClassINET)
	opt := optRecord(4096, 0, 0, nil)
	named := append([]byte{1, 'x'}, opt...)
	header := func(bits uint16) []byte {
		return binary.BigEndian.AppendUint16([]byte{0xBE, 0xEF}, bits)
	}
	for _, tt := range []struct {
		name   string
		packet []byte
		want   []byte // want is the start of the header-only reply, or nil for no reply.
	}{
		{"empty", nil, nil},
		{"short", rawQuery{qd: 1}.toBytes()[:11], nil},
		{"a response", rawQuery{bits: bitQR, qd: 1, question: mail}.toBytes(), nil},
		{
			"a response with an unknown opcode",
			rawQuery{bits: bitQR | 9<<shiftOpc, qd: 1, question: mail}.toBytes(),
			nil,
		},
		{"header only", rawQuery{qd: 1}.toBytes(), header(0x8001)},
		{"header only, RD", rawQuery{bits: bitRD, qd: 1}.toBytes(), header(0x8101)},
		{"no question", rawQuery{}.toBytes(), header(0x8001)},
		{"two questions", rawQuery{qd: 2, question: append(bytes.Clone(mail), mail...)}.toBytes(), header(0x8001)},
		{"half a question", rawQuery{qd: 1, question: mail[:7]}.toBytes(), header(0x8001)},
		{"question without class", rawQuery{qd: 1, question: mail[:len(mail)-2]}.toBytes(), header(0x8001)},
		{"label too long", rawQuery{qd: 1, question: []byte{0x41, 'a', 0, 0, 1, 0, 1}}.toBytes(), header(0x8001)},
		{"pointer to itself", rawQuery{qd: 1, question: []byte{0xC0, 0x0C, 0, 1, 0, 1}}.toBytes(), header(0x8001)},
		{"additional record missing", rawQuery{qd: 1, ar: 1, question: mail}.toBytes(), header(0x8001)},
		{"additional record cut", rawQuery{qd: 1, ar: 1, question: mail, rest: opt[:8]}.toBytes(), header(0x8001)},
		{
			"two OPTs",
			rawQuery{qd: 1, ar: 2, question: mail, rest: append(bytes.Clone(opt), opt...)}.toBytes(),
			header(0x8001),
		},
		{"OPT with a name", rawQuery{qd: 1, ar: 1, question: mail, rest: named}.toBytes(), header(0x8001)},
		{"IQUERY", rawQuery{bits: 1<<shiftOpc | bitRD | 0x30, qd: 1, question: mail}.toBytes(), header(0x8804)},
		{"NOTIFY", rawQuery{bits: 4<<shiftOpc | 1<<10, qd: 1, question: mail}.toBytes(), header(0xA004)},
		{"UPDATE", rawQuery{bits: 5 << shiftOpc, qd: 1, question: mail}.toBytes(), header(0xA804)},
		{"opcode 15, garbage", rawQuery{bits: 15 << shiftOpc, qd: 9, question: []byte{0xFF}}.toBytes(), header(0xF804)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for _, via := range []transport{transportUDP, transportTCP} {
				got, _ := responder{}.respond(ix, 0, tt.packet, via)
				want := tt.want
				if want != nil {
					want = append(bytes.Clone(want), make([]byte, 8)...)
				}
				if !bytes.Equal(got, want) {
					t.Errorf("%s: reply %x, want %x", via, got, want)
				}
			}
		})
	}
}

// replyTo answers packet on the slow path, and returns the reply both parsed and encoded.
func replyTo(t *testing.T, ix *index, packet []byte, via transport) (*dns.Msg, []byte) {
	t.Helper()
	out, _ := responder{id: "w1", version: "test"}.respond(ix, 0, packet, via)
	return mustUnpack(t, out), out
}

// queryWithOPT encodes a query with the given OPT record, or without one if opt is empty.
func queryWithOPT(question, opt []byte) []byte {
	return rawQuery{qd: 1, ar: uint16(min(len(opt), 1)), question: question, rest: opt}.toBytes()
}

func TestFlagsAreCopiedOrCleared(t *testing.T) {
	ix := mustIndex(t, benchZones())
	q := packQuestion("MAIL.example.TEST.", dns.TypeA, dns.ClassINET)
	for _, rd := range []uint16{0, bitRD} {
		// The flags AA, TC, RA, Z, AD and CD, and a response code, are ignored in a query.
		_, out := replyTo(t, ix, rawQuery{bits: 0x06FF | rd, qd: 1, question: q}.toBytes(), transportUDP)
		if got, want := binary.BigEndian.Uint16(out[2:]), 0x8400|rd; got != want {
			t.Errorf("flags %#04x, want %#04x", got, want)
		}
		if binary.BigEndian.Uint16(out) != 0xBEEF {
			t.Error("ID not kept")
		}
		if !bytes.Equal(out[headerSize:headerSize+len(q)], q) {
			t.Errorf("question came back as %x, want %x", out[headerSize:headerSize+len(q)], q)
		}
	}
}

func TestEDNS(t *testing.T) {
	ix := mustIndex(t, benchZones())
	q := packQuestion("mail.example.test.", dns.TypeA, dns.ClassINET)
	unknown := []byte{0xFD, 0xE9, 0, 3, 1, 2, 3} // This is option 65001, which is for local use.
	for _, tt := range []struct {
		name  string
		opt   []byte
		rcode int
		flags uint16
	}{
		{"none", nil, dns.RcodeSuccess, 0},
		{"plain", optRecord(1232, 0, 0, nil), dns.RcodeSuccess, 0},
		{"DO", optRecord(1232, 0, 0x8000, nil), dns.RcodeSuccess, 0x8000},
		{"unknown flags", optRecord(1232, 0, 0x7FFF, nil), dns.RcodeSuccess, 0},
		{"unknown option", optRecord(1232, 0, 0, unknown), dns.RcodeSuccess, 0},
		{"size 0", optRecord(0, 0, 0, nil), dns.RcodeSuccess, 0},
		{"version 1", optRecord(1232, 1, 0x8000, unknown), dns.RcodeBadVers, 0x8000},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m, _ := replyTo(t, ix, queryWithOPT(q, tt.opt), transportUDP)
			opt := m.IsEdns0()
			if (opt != nil) != (tt.opt != nil) {
				t.Fatalf("OPT in reply: %v", opt)
			}
			if rcode := m.Rcode; rcode != tt.rcode {
				t.Errorf("rcode %s, want %s", dns.RcodeToString[rcode], dns.RcodeToString[tt.rcode])
			}
			if wantAnswers := tt.rcode == dns.RcodeSuccess; (len(m.Answer) == 1) != wantAnswers {
				t.Errorf("%d answers", len(m.Answer))
			}
			if opt == nil {
				return
			}
			if got := uint16(opt.Hdr.Ttl); got != tt.flags {
				t.Errorf("flags %#x, want %#x", got, tt.flags)
			}
			if opt.Version() != 0 || opt.UDPSize() != ednsSize || len(opt.Option) != 0 {
				t.Errorf("OPT %v", opt)
			}
		})
	}
}

func TestClasses(t *testing.T) {
	ix := mustIndex(t, benchZones())
	for _, tt := range []struct {
		name  string
		typ   uint16
		class uint16
		rcode int
		text  string
	}{
		{"example.test.", dns.TypeSOA, dns.ClassHESIOD, dns.RcodeRefused, ""},
		{"example.test.", dns.TypeSOA, dns.ClassANY, dns.RcodeRefused, ""},
		{"example.test.", dns.TypeSOA, 0, dns.RcodeRefused, ""},
		{"example.test.", dns.TypeSOA, dns.ClassCHAOS, dns.RcodeRefused, ""},
		{"ID.server.", dns.TypeTXT, dns.ClassCHAOS, dns.RcodeSuccess, "w1"},
		{"version.bind.", dns.TypeTXT, dns.ClassCHAOS, dns.RcodeSuccess, "test"},
		{"version.bind.", dns.TypeA, dns.ClassCHAOS, dns.RcodeRefused, ""},
	} {
		m, _ := replyTo(t, ix, rawQuery{qd: 1, question: packQuestion(tt.name, tt.typ, tt.class)}.toBytes(),
			transportUDP)
		text := ""
		if len(m.Answer) == 1 {
			text = m.Answer[0].(*dns.TXT).Txt[0]
		}
		if m.Rcode != tt.rcode || text != tt.text {
			t.Errorf("%s class %d: rcode %s, text %q", tt.name, tt.class, dns.RcodeToString[m.Rcode], text)
		}
	}
	out, _ := responder{}.respond(ix, 0,
		rawQuery{qd: 1, question: packQuestion("id.server.", dns.TypeTXT, dns.ClassCHAOS)}.toBytes(), transportUDP)
	if got := out[3] & 0xF; got != dns.RcodeRefused {
		t.Errorf("a server without a name answers id.server with rcode %d", got)
	}
}

func TestTruncation(t *testing.T) {
	many := benchCluster()
	many.Replicas = nil
	for i := range 24 {
		name := "replica-" + string(rune('a'+i))
		digit := string(rune('1' + i%9))
		many.Replicas = append(many.Replicas, newTarget(name, "10.1.0."+digit), newTarget(name+"x", "2001:db8::"+digit))
	}
	ix := mustIndex(t, benchZones(), many)
	big := packQuestion("big.example.test.", dns.TypeTXT, dns.ClassINET)
	srv := packQuestion("_postgresql._tcp.replica.pg.example.test.", dns.TypeSRV, dns.ClassINET)
	ns := packQuestion("example.test.", dns.TypeMX, dns.ClassINET)
	for _, tt := range []struct {
		name      string
		q         []byte
		opt       []byte
		via       transport
		limit     int
		truncated bool
		answers   int
	}{
		{"no EDNS", big, nil, transportUDP, 512, true, 0},
		{"EDNS larger than ours", big, optRecord(4096, 0, 0, nil), transportUDP, 1232, true, 0},
		{"EDNS smaller than 512", big, optRecord(100, 0, 0, nil), transportUDP, 512, true, 0},
		{"TCP", big, nil, transportTCP, 65535, false, 20},
		{"TCP with a small EDNS size", big, optRecord(512, 0, 0, nil), transportTCP, 65535, false, 20},
		{"small enough", ns, nil, transportUDP, 512, false, 2},
		{"srv too large", srv, optRecord(1232, 0, 0, nil), transportUDP, 1232, true, 0},
		{"srv by TCP", srv, nil, transportTCP, 65535, false, 48},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m, out := replyTo(t, ix, queryWithOPT(tt.q, tt.opt), tt.via)
			if len(out) > tt.limit || m.Truncated != tt.truncated || len(m.Answer) != tt.answers {
				t.Errorf("%d bytes (limit %d), TC %v, %d answers", len(out), tt.limit, m.Truncated, len(m.Answer))
			}
			if (m.IsEdns0() != nil) != (tt.opt != nil) {
				t.Error("OPT lost")
			}
		})
	}
}

// An answer that fits only without its additional addresses is sent without them, and is not marked
// as truncated.
func TestAdditionalSectionIsDroppedFirst(t *testing.T) {
	c := benchCluster()
	c.Replicas = nil
	for i := range 12 {
		c.Replicas = append(c.Replicas, newTarget("r"+string(rune('a'+i)), "10.1.0."+string(rune('1'+i%9))))
	}
	ix := mustIndex(t, benchZones(), c)
	q := rawQuery{
		qd:       1,
		question: packQuestion("_postgresql._tcp.replica.pg.example.test.", dns.TypeSRV, dns.ClassINET),
	}
	whole, full := replyTo(t, ix, q.toBytes(), transportTCP)
	if len(whole.Extra) != 12 {
		t.Fatalf("%d additional records by TCP", len(whole.Extra))
	}
	q.ar, q.rest = 1, optRecord(uint16(len(full)-100), 0, 0, nil)
	m, _ := replyTo(t, ix, q.toBytes(), transportUDP)
	if m.Truncated || len(m.Answer) != 12 || len(m.Extra) != 1 {
		t.Errorf("TC %v, %d answers, %d additional", m.Truncated, len(m.Answer), len(m.Extra))
	}
}

// unknownKeyTSIG returns a TSIG record for a key that no server has, without the given number of
// bytes at the end of its data.
func unknownKeyTSIG(missing int) []byte {
	data := append([]byte("\x0bhmac-sha256\x00"), make([]byte, 16)...)
	data = data[:max(len(data)-missing, 0)]
	header := []byte{3, 'k', 'e', 'y', 0, 0, byte(dns.TypeTSIG), 0, dns.ClassANY, 0, 0, 0, 0, 0, byte(len(data))}
	return append(header, data...)
}

// An invalid signature must not bypass the checks of the packet. In particular, two servers that
// answered responses could send each other refusals forever.
func TestPacketsWithInvalidSignatures(t *testing.T) {
	const dropped = -1
	mail := packQuestion("mail.example.test.", dns.TypeA, dns.ClassINET)
	source := benchSource(t)
	server := newServer(t, Config{Source: source, ID: "w1"})
	server.publishView(source.View())
	for name, c := range map[string]struct {
		query rawQuery
		rcode int
	}{
		"unknown key":      {rawQuery{qd: 1, question: mail, rest: unknownKeyTSIG(0)}, dns.RcodeNotAuth},
		"response":         {rawQuery{bits: bitQR, qd: 1, question: mail, rest: unknownKeyTSIG(0)}, dropped},
		"empty record":     {rawQuery{qd: 1, question: mail, rest: unknownKeyTSIG(100)}, dns.RcodeFormatError},
		"truncated record": {rawQuery{qd: 1, question: mail, rest: unknownKeyTSIG(2)}, dns.RcodeFormatError},
		"no question":      {rawQuery{rest: unknownKeyTSIG(0)}, dns.RcodeFormatError},
		"two questions": {
			rawQuery{qd: 2, question: bytes.Repeat(mail, 2), rest: unknownKeyTSIG(0)}, dns.RcodeFormatError,
		},
		"missing record": {rawQuery{qd: 1, ar: 2, question: mail, rest: unknownKeyTSIG(0)}, dns.RcodeFormatError},
		"not the last record": {
			rawQuery{qd: 1, ar: 2, question: mail, rest: append(unknownKeyTSIG(0), optRecord(1232, 0, 0, nil)...)},
			dns.RcodeFormatError,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c.query.ar = max(c.query.ar, 1)
			reply, _ := server.answerSlow(c.query.toBytes(), transportUDP, netip.Addr{}, batchTime{})
			checkReply(t, c.query.toBytes(), reply, transportUDP)
			if reply != nil && int(reply[3]&0x0F) != c.rcode {
				t.Errorf("the response code is %d, want %d", reply[3]&0x0F, c.rcode)
			}
		})
	}
}

func TestLongRefusalIsTruncated(t *testing.T) {
	server := newServer(t, Config{Source: benchSource(t)})
	name := strings.Repeat(strings.Repeat("a", 60)+".", 4)
	query := new(dns.Msg).SetQuestion(name, dns.TypeA).SetTsig(name, dns.HmacSHA256, 300, 1)
	reply, _ := server.answerSlow(mustPack(t, query), transportUDP, netip.Addr{}, batchTime{})
	if m := mustUnpack(t, reply); len(reply) > dns.MinMsgSize || !m.Truncated || m.Rcode != dns.RcodeNotAuth {
		t.Errorf("got a reply of %d bytes, want a truncated NOTAUTH: %v", len(reply), m)
	}
	reply, _ = server.answerSlow(mustPack(t, query), transportTCP, netip.Addr{}, batchTime{})
	if m := mustUnpack(t, reply); m.IsTsig() == nil {
		t.Errorf("the reply over TCP does not name the TSIG error: %v", m)
	}
}

func TestRefusedUpdatesAreRateLimited(t *testing.T) {
	server, _ := fastServer(t, 10)
	update := mustPack(t, new(dns.Msg).SetUpdate("example.test."))
	var refused atomic.Int32
	synctest.Test(t, func(*testing.T) {
		for range 30 {
			server.answerUpdateAsync(update, netip.AddrPortFrom(testClient, 1), func(reply []byte) {
				if len(reply) > headerSize {
					refused.Add(1)
				}
			})
			synctest.Wait()
		}
	})
	if got := refused.Load(); got != 10 {
		t.Errorf("%d of 30 unsigned updates got a full reply, want 10", got)
	}
}

func TestResponseStartsNoTransfer(t *testing.T) {
	axfr := rawQuery{qd: 1, question: packQuestion("example.test.", dns.TypeAXFR, dns.ClassINET)}
	if parseTransferQuery(axfr.toBytes()) == nil {
		t.Error("a transfer request was not recognized")
	}
	axfr.bits = bitQR
	if parseTransferQuery(axfr.toBytes()) != nil {
		t.Error("a response was taken for a transfer request")
	}
}

// FuzzPacket sends arbitrary packets through the slow path, without sockets.
func FuzzPacket(f *testing.F) {
	mail := packQuestion("mail.example.test.", dns.TypeA, dns.ClassINET)
	for _, w := range []rawQuery{
		{bits: bitRD, qd: 1, question: mail},
		{qd: 1, ar: 1, question: mail, rest: optRecord(1232, 0, 0x8000, nil)},
		{qd: 1, ar: 1, question: mail, rest: optRecord(1232, 1, 0, nil)},
		{qd: 1, question: packQuestion("PRIMARY.pg.example.test.", dns.TypeANY, dns.ClassINET)},
		{qd: 1, question: packQuestion("x.wild.example.test.", dns.TypeA, dns.ClassINET)},
		{qd: 1, question: packQuestion("big.example.test.", dns.TypeTXT, dns.ClassINET)},
		{qd: 1, question: packQuestion("id.server.", dns.TypeTXT, dns.ClassCHAOS)},
		{bits: bitQR, qd: 1, question: mail},
		{bits: 5 << shiftOpc, qd: 1, question: mail},
		{qd: 1, question: []byte{0xC0, 0x0C, 0, 1, 0, 1}},
		{qd: 1, ar: 1, question: mail, rest: unknownKeyTSIG(0)},
	} {
		f.Add(w.toBytes())
	}
	source := benchSource(f)
	server := newServer(f, Config{Source: source, ID: "w1"})
	server.publishView(source.View())
	f.Fuzz(func(t *testing.T, packet []byte) {
		query := bytes.Clone(packet)
		for _, age := range []time.Duration{0, time.Hour} {
			source.SetQuorumContactAge(age)
			for _, via := range []transport{transportUDP, transportTCP} {
				reply, _ := server.answerSlow(packet, via, netip.Addr{}, batchTime{})
				checkReply(t, query, reply, via)
			}
		}
		if !bytes.Equal(query, packet) {
			t.Fatal("the query buffer was written to")
		}
	})
}

// checkReply checks that reply is a valid response to query, as miekg/dns parses the two.
func checkReply(t *testing.T, query, reply []byte, via transport) {
	t.Helper()
	if len(query) < headerSize || query[2]&0x80 != 0 {
		if reply != nil {
			t.Fatalf("answered a packet that must be dropped: %x", reply)
		}
		return
	}
	if reply == nil {
		t.Fatal("no reply to a query")
	}
	if !bytes.Equal(query[:2], reply[:2]) || reply[2]&0x80 == 0 || (query[2]^reply[2])&0x78 != 0 {
		t.Fatalf("ID, QR or opcode wrong: query %x, reply %x", query[:4], reply[:4])
	}
	if via == transportUDP && len(reply) > ednsSize {
		t.Fatalf("UDP reply of %d bytes", len(reply))
	}
	var q, r dns.Msg
	if err := r.Unpack(reply); err != nil {
		t.Fatalf("reply does not parse: %v", err)
	}
	if q.Unpack(query) != nil {
		if len(reply) != headerSize || (r.Rcode != dns.RcodeFormatError && r.Rcode != dns.RcodeNotImplemented) {
			t.Fatalf("malformed query answered with %v", &r)
		}
		return
	}
	if len(r.Question) == 1 && (len(q.Question) != 1 || r.Question[0] != q.Question[0]) {
		t.Fatalf("question %v came back as %v", q.Question, r.Question)
	}
	if len(r.Question) == 0 && len(reply) != headerSize {
		t.Fatalf("records without a question: %v", &r)
	}
	isEmpty := len(r.Answer) == 0 && len(r.Ns) == 0
	if r.Rcode == dns.RcodeSuccess && isEmpty && !r.Truncated {
		t.Fatalf("NOERROR without anything: %v", &r)
	}
}
