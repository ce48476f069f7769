package dnsfailover

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
)

var testClient = netip.MustParseAddr("192.0.2.1")

// isSameReply reports whether two replies are equal, except for the differences that name
// compression causes, which are the letter case of names in records and the data lengths.
func isSameReply(a, b *dns.Msg) bool {
	if a.MsgHdr != b.MsgHdr || !slices.Equal(a.Question, b.Question) {
		return false
	}
	return slices.EqualFunc(a.Answer, b.Answer, isSameWireRecord) &&
		slices.EqualFunc(a.Ns, b.Ns, isSameWireRecord) &&
		slices.EqualFunc(a.Extra, b.Extra, isSameWireRecord)
}

func isSameWireRecord(a, b dns.RR) bool {
	if a.Header().Rrtype == dns.TypeOPT { // dns.IsDuplicate never matches OPT records.
		return reflect.DeepEqual(a, b)
	}
	return a.Header().Ttl == b.Header().Ttl && dns.IsDuplicate(a, b)
}

// compareFast checks that the fast path either gives the same answer as the slow path or declines.
// It reports whether the fast path answered.
func compareFast(t testing.TB, s *Server, packet []byte) (fast bool) {
	now := batchTime{seconds: 1000, millis: 5}
	query := bytes.Clone(packet)
	var q fastQuery
	out := make([]byte, ednsSize)
	r, ok := s.answerFast(s.current.Load().ix, &q, packet, out, testClient, now)
	if !bytes.Equal(query, packet) {
		t.Fatal("the query buffer was written to")
	}
	if !ok {
		return false
	}
	slow, res := s.answerSlow(packet, transportUDP, testClient, now)
	if !bytes.Equal(slow[:headerSize], out[:headerSize]) {
		t.Fatalf("headers differ: fast %x, slow %x, query %x", out[:headerSize], slow[:headerSize], packet)
	}
	got := mustUnpack(t, out[:r.size])
	if !bytes.Equal(out[:r.size], slow) {
		if want := mustUnpack(t, slow); !isSameReply(got, want) {
			t.Fatalf("query %x\nfast %v\nslow %v", packet, got, want)
		}
	}
	end := q.questionEnd
	if !bytes.Equal(out[headerSize:end], packet[headerSize:end]) {
		t.Fatal("the question came back changed")
	}
	if r.nxdomain != (res.rcode == dns.RcodeNameError) {
		t.Fatalf("counted as NXDOMAIN: %v, rcode %d", r.nxdomain, res.rcode)
	}
	return true
}

// queryFor encodes a query. The bits of variant select its features: 1 sets RD, 2 adds EDNS, 4 sets
// DO, 8 adds a cookie, 16 and 32 select the UDP size, and 64 sets CD and AD.
func queryFor(t testing.TB, name string, typ uint16, variant int) []byte {
	m := new(dns.Msg).SetQuestion(name, typ)
	m.RecursionDesired = variant&1 != 0
	if variant&2 != 0 {
		m.SetEdns0([]uint16{0, 512, 1232, 4096}[variant>>4&3], variant&4 != 0)
		if variant&8 != 0 {
			m.IsEdns0().Option = []dns.EDNS0{&dns.EDNS0_COOKIE{Code: dns.EDNS0COOKIE, Cookie: "0102030405060708"}}
		}
	}
	if variant&64 != 0 {
		m.CheckingDisabled, m.AuthenticatedData = true, true
	}
	return mustPack(t, m)
}

// Both paths agree for every type and variant, on the names of the zones and on names next to and
// below them. The fast path is actually used for common queries.
func TestFastPathAgrees(t *testing.T) {
	s, _ := fastServer(t, 0)
	ix := s.current.Load().ix
	names := []string{
		"nowhere.invalid.", ".", "test.", "nx.example.test.", "a.b.c.nx.example.test.", "x.wild.example.test.",
		`odd\.dot.example.test.`,
	}
	for name := range ix.nodesByName() {
		names = append(names, name, "below."+name, strings.ToUpper(name))
	}
	types := []uint16{0, dns.TypeANY, dns.TypeAXFR, dns.TypeOPT, dns.TypeRRSIG, 65280, 128}
	types = append(types, countedTypes[:]...)
	took, all := 0, 0
	for _, name := range names {
		for _, typ := range types {
			for variant := 0; variant < 128; variant += 1 + all%3 {
				all++
				if compareFast(t, s, queryFor(t, name, typ, variant)) {
					took++
				}
			}
		}
	}
	t.Logf("%d of %d queries took the fast path", took, all)
	if took < all/3 {
		t.Errorf("only %d of %d queries took the fast path", took, all)
	}
	for _, sure := range []struct {
		name string
		typ  uint16
	}{
		{"primary.pg.example.test.", dns.TypeA},
		{"pRiMaRy.pg.example.test.", dns.TypeA},
		{"primary.pg.example.test.", dns.TypeTXT},
		{"primary.pg.example.test.", dns.TypeMX},
		{"example.test.", dns.TypeSOA},
		{"nx.example.test.", dns.TypeA},
	} {
		for variant := range 16 {
			if variant&2 != 0 && !compareFast(t, s, queryFor(t, sure.name, sure.typ, variant|32)) {
				t.Errorf("%s %s, variant %d, took the slow path", sure.name, typeName(sure.typ), variant)
			}
		}
	}
}

// FuzzFastPath sends any packet through both paths.
func FuzzFastPath(f *testing.F) {
	s, _ := fastServer(f, 0)
	for variant := range 128 {
		f.Add(queryFor(f, "primary.pg.example.test.", dns.TypeA, variant))
		f.Add(queryFor(f, "nx.PG.example.test.", dns.TypeAAAA, variant))
	}
	f.Add(queryFor(f, "example.test.", dns.TypeSOA, 2)[:20])
	f.Fuzz(func(t *testing.T, packet []byte) { compareFast(t, s, packet) })
}

// Both paths agree on randomly damaged queries. This exercises the fast path's validation in every
// test run, and not only under the fuzzer.
func TestFastPathAgreesOnDamagedQueries(t *testing.T) {
	s, _ := fastServer(t, 0)
	rnd := rand.New(rand.NewPCG(1, 2))
	took := 0
	for range 60_000 {
		packet := queryFor(t, []string{"primary.pg.example.test.", "nx.example.test.", "example.test."}[rnd.IntN(3)],
			countedTypes[rnd.IntN(len(countedTypes))], rnd.IntN(128))
		for range rnd.IntN(3) {
			packet[rnd.IntN(len(packet))] = byte(rnd.IntN(256))
		}
		switch rnd.IntN(10) {
		case 0:
			packet = packet[:rnd.IntN(len(packet))]
		case 1:
			packet = append(packet, 0)
		}
		if compareFast(t, s, packet) {
			took++
		}
	}
	if took < 10_000 {
		t.Errorf("only %d damaged queries took the fast path", took)
	}
}

func TestFastPathAllocatesNothing(t *testing.T) {
	s, _ := fastServer(t, 1_000_000)
	ask := overUDP(s)
	for name, packet := range map[string][]byte{
		"hit":             queryFor(t, "primary.pg.example.test.", dns.TypeA, 0),
		"EDNS and cookie": queryFor(t, "primary.pg.example.test.", dns.TypeA, 2|8|32),
		"NODATA":          queryFor(t, "primary.pg.example.test.", dns.TypeMX, 2|32),
		"NXDOMAIN":        queryFor(t, "nx.example.test.", dns.TypeA, 2|32),
	} {
		if len(ask(packet, testClient)) == 0 {
			t.Fatalf("%s: no answer", name)
		}
		if n := testing.AllocsPerRun(1000, func() { ask(packet, testClient) }); n != 0 {
			t.Errorf("%s: %v allocations", name, n)
		}
	}
}

// Without quorum contact, prebuilt answers are not used.
func TestStaleNodeTakesTheSlowPath(t *testing.T) {
	s, source := fastServer(t, 0)
	ask, packet := overUDP(s), queryFor(t, "primary.pg.example.test.", dns.TypeA, 2|32)
	if m := mustUnpack(t, ask(packet, testClient)); m.Rcode != dns.RcodeSuccess || len(m.Answer) == 0 {
		t.Fatalf("in touch: %v", m)
	}
	source.SetQuorumContactAge(time.Hour)
	if m := mustUnpack(t, ask(packet, testClient)); m.Rcode != dns.RcodeServerFailure {
		t.Errorf("out of touch: %v", m)
	}
}

// A client above the rate limit gets empty truncated replies or none. A client with a valid cookie
// is always answered.
func TestRateLimit(t *testing.T) {
	s, _ := fastServer(t, 10)
	w := s.newUDPWorker()
	out := make([]byte, ednsSize)
	w.beginBatch()
	w.now.millis = 1
	ask := func(packet []byte) string {
		n := w.answerDatagram(packet, out, netip.AddrPortFrom(testClient, 1))
		if n == 0 {
			return "dropped"
		}
		m := mustUnpack(t, out[:n])
		switch {
		case m.Truncated && len(m.Answer)+len(m.Ns) == 0:
			return "truncated"
		case m.Rcode == dns.RcodeSuccess && len(m.Answer) > 0, m.Rcode != dns.RcodeSuccess:
			return "answered"
		}
		return fmt.Sprint(m)
	}
	for what, packet := range map[string][]byte{
		"fast": queryFor(t, "primary.pg.example.test.", dns.TypeA, 0),
		"slow": queryFor(t, "primary.pg.example.test.", dns.TypeANY, 0),
		"none": queryFor(t, "nowhere.invalid.", dns.TypeA, 0),
		"nx":   queryFor(t, "nx.example.test.", dns.TypeA, 0),
	} {
		got := map[string]int{}
		for range 30 {
			got[ask(packet)]++
		}
		if got["answered"] != 10 || got["truncated"] != 10 || got["dropped"] != 10 {
			t.Errorf("%s: %v", what, got)
		}
	}
	m := new(dns.Msg).SetQuestion("primary.pg.example.test.", dns.TypeA)
	m.SetEdns0(1232, false)
	full := make([]byte, clientCookieSize+serverCookieSize)
	s.cookies.writeCookie(full, []byte("12345678"), testClient, w.now.seconds)
	m.IsEdns0().Option = []dns.EDNS0{&dns.EDNS0_COOKIE{Code: dns.EDNS0COOKIE, Cookie: fmt.Sprintf("%x", full)}}
	raw := mustPack(t, m)
	for range 30 {
		if got := ask(raw); got != "answered" {
			t.Fatalf("with a valid cookie: %s", got)
		}
	}
	s.counters.flush()
}

func BenchmarkFastPath(b *testing.B) {
	s, _ := fastServer(b, 1_000_000)
	w := s.newUDPWorker()
	out := make([]byte, ednsSize)
	for name, packet := range map[string][]byte{
		"hit":      queryFor(b, "primary.pg.example.test.", dns.TypeA, 0),
		"cookie":   queryFor(b, "primary.pg.example.test.", dns.TypeA, 2|8|32),
		"nxdomain": queryFor(b, "nx.example.test.", dns.TypeA, 2|32),
	} {
		b.Run(name, func(b *testing.B) {
			w.beginBatch()
			for b.Loop() {
				w.answerDatagram(packet, out, netip.AddrPortFrom(testClient, 1))
			}
		})
	}
}
