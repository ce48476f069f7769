package dnsfailover

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// benchZones returns the zone configuration that most tests query.
func benchZones() []ZoneSpec {
	addr := netip.MustParseAddr
	return []ZoneSpec{{
		Name: "example.test",
		NS: []NameServer{
			{Name: "ns1", Addrs: []netip.Addr{addr("192.0.2.1"), addr("2001:db8::1")}},
			{Name: "ns2.example.test.", Addrs: []netip.Addr{addr("192.0.2.2")}},
			{Name: "ns.other.test."},
		},
		Admin: "ops@example.test", TTL: 60, NegativeTTL: 7,
		Records: []RRset{
			{Name: "@", Type: dns.TypeMX, Values: []string{"10 mail", "20 mx.other.test."}},
			{Name: "@", Type: dns.TypeTXT, Values: []string{`"v=spf1 -all"`}},
			{Name: "mail", Type: dns.TypeA, Values: []string{"192.0.2.25"}},
			{Name: "www", Type: dns.TypeCNAME, Values: []string{"web"}},
			{Name: "web", Type: dns.TypeA, TTL: 30, Values: []string{"192.0.2.80"}},
			{Name: "out", Type: dns.TypeCNAME, Values: []string{"host.other.test."}},
			{Name: "dangling", Type: dns.TypeCNAME, Values: []string{"missing"}},
			{Name: "loop1", Type: dns.TypeCNAME, Values: []string{"loop2"}},
			{Name: "loop2", Type: dns.TypeCNAME, Values: []string{"loop1"}},
			{Name: "db", Type: dns.TypeCNAME, Values: []string{"primary.pg"}},
			{Name: "a.b.deep", Type: dns.TypeA, Values: []string{"192.0.2.9"}},
			{Name: "*.wild", Type: dns.TypeA, Values: []string{"192.0.2.77"}},
			{Name: "known.wild", Type: dns.TypeTXT, Values: []string{`"here"`}},
			{Name: "odd", Type: 65400, Values: []string{`\# 3 010203`}},
			{Name: "big", Type: dns.TypeTXT, Values: bigValues()},
			{Name: "sub", Type: dns.TypeNS, Values: []string{"ns.sub", "ns.other.test."}},
			{Name: "sub", Type: dns.TypeDS, Values: []string{subDS}},
			{Name: "ns.sub", Type: dns.TypeA, Values: []string{"192.0.2.53"}},
			{Name: "far.wild", Type: dns.TypeNS, Values: []string{"ns.other.test."}},
			{Name: "insub", Type: dns.TypeCNAME, Values: []string{"www.sub"}},
			{Name: "old", Type: dns.TypeDNAME, Values: []string{"deep"}},
			{Name: "old", Type: dns.TypeTXT, Values: []string{`"moved"`}},
			{Name: "elsewhere", Type: dns.TypeDNAME, Values: []string{"other.test."}},
			{Name: "circle", Type: dns.TypeDNAME, Values: []string{"circle"}},
			{Name: "stretch", Type: dns.TypeDNAME, Values: []string{longName}},
		},
	}}
}

const subDS = "12345 13 2 49FD46E6C4B45C55D4AC49FD46E6C4B45C55D4AC49FD46E6C4B45C55D4AC1234"

var longName = strings.Repeat(strings.Repeat("x", 60)+".", 3) + "example.test."

// bigValues returns TXT values that are too large for a UDP reply.
func bigValues() []string {
	var values []string
	for i := range 20 {
		values = append(values, fmt.Sprintf(`"%02d %s"`, i, strings.Repeat("x", 200)))
	}
	return values
}

func newTarget(name, ip string) Target {
	return Target{Name: name, Addrs: []netip.Addr{netip.MustParseAddr(ip)}}
}

// benchCluster returns the cluster that most tests query. It has a primary, two replicas and one
// idle member.
func benchCluster() ClusterView {
	primary := newTarget("pg1", "10.0.0.1")
	return ClusterView{
		Name: "pg", Zone: "example.test", Epoch: 7, Primary: &primary, TTL: 5,
		Replicas: []Target{newTarget("pg2", "10.0.0.2"), newTarget("pg3", "2001:db8::3")},
		Members: []Target{
			primary, newTarget("pg2", "10.0.0.2"), newTarget("pg3", "2001:db8::3"), newTarget("pg4", "10.0.0.4"),
		},
	}
}

const soa7 = "example.test. 7 IN SOA ns1.example.test. ops.example.test. 42 15 5 3600 7"

// testCase is a question and the exact reply to it. Records are given as text, and their order
// within a section does not matter.
type testCase struct {
	name, question string // question has the form "name type".
	age            time.Duration
	rcode          int
	noAA           bool
	answer         []string
	ns             []string
	extra          []string
	ede            int // ede is the RFC 8914 code, or 0 for none.
}

func (c testCase) buildQuery(t testing.TB) *dns.Msg {
	t.Helper()
	name, typ, ok := strings.Cut(c.question, " ")
	qtype, known := dns.StringToType[typ]
	if !known {
		if _, err := fmt.Sscanf(typ, "TYPE%d", &qtype); err != nil || !ok {
			t.Fatalf("question %q: unknown type", c.question)
		}
	}
	m := &dns.Msg{MsgHdr: dns.MsgHdr{Id: 4711}}
	m.Question = []dns.Question{{Name: name, Qtype: qtype, Qclass: dns.ClassINET}}
	m.SetEdns0(4096, false)
	return m
}

// checkReply compares the response code, AA bit, sections and extended error of reply with the test
// case.
func (c testCase) checkReply(t testing.TB, reply *dns.Msg) {
	t.Helper()
	if got, want := dns.RcodeToString[reply.Rcode], dns.RcodeToString[c.rcode]; got != want {
		t.Errorf("%s: rcode %s, want %s", c.question, got, want)
	}
	if reply.Authoritative == c.noAA {
		t.Errorf("%s: AA %v, want %v", c.question, reply.Authoritative, !c.noAA)
	}
	checkSection(t, c.question+" answer", reply.Answer, c.answer)
	checkSection(t, c.question+" authority", reply.Ns, c.ns)
	var extra []dns.RR
	ede := 0
	for _, rr := range reply.Extra {
		opt, ok := rr.(*dns.OPT)
		if !ok {
			extra = append(extra, rr)
			continue
		}
		for _, o := range opt.Option {
			if e, ok := o.(*dns.EDNS0_EDE); ok {
				ede = int(e.InfoCode)
			}
		}
	}
	checkSection(t, c.question+" additional", extra, c.extra)
	if ede != c.ede {
		t.Errorf("%s: extended error %d, want %d", c.question, ede, c.ede)
	}
}

// checkSection compares the records of one section with the wanted records, in any order.
func checkSection(t testing.TB, what string, got []dns.RR, want []string) {
	t.Helper()
	text := func(rr dns.RR) string { return strings.Join(strings.Fields(rr.String()), " ") }
	var g, w []string
	for _, rr := range got {
		g = append(g, text(rr))
	}
	for _, s := range want {
		rr, err := dns.NewRR(s)
		if err != nil {
			t.Fatalf("%s: test record %q: %v", what, s, err)
		}
		w = append(w, text(rr))
	}
	slices.Sort(g)
	slices.Sort(w)
	if !slices.Equal(g, w) {
		t.Errorf("%s:\n got  %s\n want %s", what, strings.Join(g, "\n      "), strings.Join(w, "\n      "))
	}
}

var staticCases = []testCase{
	{
		name: "apex soa", question: "example.test. SOA",
		answer: []string{"example.test. 60 IN SOA ns1.example.test. ops.example.test. 42 15 5 3600 7"},
	},
	{
		name: "apex ns with glue of our own names only", question: "example.test. NS",
		answer: []string{
			"example.test. 3600 NS ns1.example.test.",
			"example.test. 3600 NS ns2.example.test.",
			"example.test. 3600 NS ns.other.test.",
		},
		extra: []string{
			"ns1.example.test. 3600 A 192.0.2.1",
			"ns1.example.test. 3600 AAAA 2001:db8::1",
			"ns2.example.test. 3600 A 192.0.2.2",
		},
	},
	{
		name: "mx with additional", question: "example.test. MX",
		answer: []string{"example.test. 60 MX 10 mail.example.test.", "example.test. 60 MX 20 mx.other.test."},
		extra:  []string{"mail.example.test. 60 A 192.0.2.25"},
	},
	{
		name:     "name server address",
		question: "ns1.example.test. AAAA",
		answer:   []string{"ns1.example.test. 3600 AAAA 2001:db8::1"},
	},
	{name: "apex nodata", question: "example.test. A", ns: []string{soa7}},
	{name: "nodata", question: "mail.example.test. AAAA", ns: []string{soa7}},
	{name: "unknown type nodata", question: "mail.example.test. TYPE4711", ns: []string{soa7}},
	{name: "meta type nodata", question: "mail.example.test. MAILB", ns: []string{soa7}},
	{name: "nxdomain", question: "no.example.test. A", rcode: dns.RcodeNameError, ns: []string{soa7}},
	{name: "nxdomain below a leaf", question: "x.mail.example.test. A", rcode: dns.RcodeNameError, ns: []string{soa7}},
	{name: "nxdomain any", question: "no.example.test. ANY", rcode: dns.RcodeNameError, ns: []string{soa7}},
	{name: "empty non-terminal", question: "deep.example.test. A", ns: []string{soa7}},
	{name: "empty non-terminal 2", question: "b.deep.example.test. ANY", ns: []string{soa7}},
	{
		name:     "below empty non-terminals",
		question: "a.b.deep.example.test. A",
		answer:   []string{"a.b.deep.example.test. 60 A 192.0.2.9"},
	},
	{
		name:     "next to an empty non-terminal",
		question: "c.deep.example.test. A",
		rcode:    dns.RcodeNameError,
		ns:       []string{soa7},
	},
	{
		name: "cname followed", question: "www.example.test. A",
		answer: []string{"www.example.test. 60 CNAME web.example.test.", "web.example.test. 30 A 192.0.2.80"},
	},
	{
		name:     "cname asked for",
		question: "www.example.test. CNAME",
		answer:   []string{"www.example.test. 60 CNAME web.example.test."},
	},
	{
		name: "cname to nodata", question: "www.example.test. AAAA",
		answer: []string{"www.example.test. 60 CNAME web.example.test."}, ns: []string{soa7},
	},
	{
		name:     "cname to elsewhere",
		question: "out.example.test. A",
		answer:   []string{"out.example.test. 60 CNAME host.other.test."},
	},
	{
		name: "cname to nothing", question: "dangling.example.test. A", rcode: dns.RcodeNameError,
		answer: []string{"dangling.example.test. 60 CNAME missing.example.test."}, ns: []string{soa7},
	},
	{name: "wildcard", question: "x.wild.example.test. A", answer: []string{"x.wild.example.test. 60 A 192.0.2.77"}},
	{
		name:     "wildcard, two labels",
		question: "y.x.wild.example.test. A",
		answer:   []string{"y.x.wild.example.test. 60 A 192.0.2.77"},
	},
	{name: "wildcard nodata", question: "x.wild.example.test. TXT", ns: []string{soa7}},
	{name: "wildcard does not cover an existing name", question: "known.wild.example.test. A", ns: []string{soa7}},
	{
		name:     "wildcard does not reach below an existing name",
		question: "x.known.wild.example.test. A",
		rcode:    dns.RcodeNameError,
		ns:       []string{soa7},
	},
	{
		name:     "wildcard itself",
		question: "*.wild.example.test. A",
		answer:   []string{"*.wild.example.test. 60 A 192.0.2.77"},
	},
	{
		name:     "unknown type",
		question: "odd.example.test. TYPE65400",
		answer:   []string{`odd.example.test. 60 IN TYPE65400 \# 3 010203`},
	},
	{
		name:     "any is one set",
		question: "mail.example.test. ANY",
		answer:   []string{"mail.example.test. 60 A 192.0.2.25"},
	},
	{name: "case comes back", question: "MaIl.ExAmPlE.tEsT. A", answer: []string{"MaIl.ExAmPlE.tEsT. 60 A 192.0.2.25"}},
	{name: "out of zone", question: "other.test. A", rcode: dns.RcodeRefused, noAA: true, ede: 20},
	{name: "parent of the zone", question: "test. SOA", rcode: dns.RcodeRefused, noAA: true, ede: 20},
	{name: "root", question: ". NS", rcode: dns.RcodeRefused, noAA: true, ede: 20},
	{name: "suffix that is no parent", question: "notexample.test. A", rcode: dns.RcodeRefused, noAA: true, ede: 20},
	{name: "no transfer", question: "example.test. AXFR", rcode: dns.RcodeRefused, noAA: true, ede: 18},
	{name: "no incremental transfer", question: "example.test. IXFR", rcode: dns.RcodeRefused, noAA: true, ede: 18},
	{
		name: "a node without quorum still serves static records", question: "mail.example.test. A", age: time.Hour,
		answer: []string{"mail.example.test. 60 A 192.0.2.25"},
	},
}

// These records are the referral to sub.example.test.
var (
	subNS   = []string{"sub.example.test. 60 NS ns.sub.example.test.", "sub.example.test. 60 NS ns.other.test."}
	subGlue = []string{"ns.sub.example.test. 60 A 192.0.2.53"}
)

// redirectCases query names that are delegated or lie below a DNAME.
var redirectCases = []testCase{
	{name: "delegation", question: "www.sub.example.test. A", noAA: true, ns: subNS, extra: subGlue},
	{name: "delegation itself", question: "sub.example.test. NS", noAA: true, ns: subNS, extra: subGlue},
	{name: "glue is no answer", question: "ns.sub.example.test. A", noAA: true, ns: subNS, extra: subGlue},
	{
		name:     "ds is the parent's",
		question: "sub.example.test. DS",
		answer:   []string{"sub.example.test. 60 DS " + subDS},
	},
	{name: "no ds", question: "far.wild.example.test. DS", ns: []string{soa7}},
	{
		name:     "delegation next to a wildcard",
		question: "x.far.wild.example.test. A",
		noAA:     true,
		ns:       []string{"far.wild.example.test. 60 NS ns.other.test."},
	},
	{
		name:     "alias into a delegation",
		question: "insub.example.test. A",
		answer:   []string{"insub.example.test. 60 CNAME www.sub.example.test."},
		ns:       subNS,
		extra:    subGlue,
	},
	{
		name: "dname", question: "a.b.old.example.test. A",
		answer: []string{
			"old.example.test. 60 DNAME deep.example.test.",
			"a.b.old.example.test. 60 CNAME a.b.deep.example.test.",
			"a.b.deep.example.test. 60 A 192.0.2.9",
		},
	},
	{
		name: "dname to nothing", question: "x.old.example.test. A", rcode: dns.RcodeNameError, ns: []string{soa7},
		answer: []string{
			"old.example.test. 60 DNAME deep.example.test.",
			"x.old.example.test. 60 CNAME x.deep.example.test.",
		},
	},
	{
		name: "dname, cname asked for", question: "a.b.old.example.test. CNAME",
		answer: []string{
			"old.example.test. 60 DNAME deep.example.test.",
			"a.b.old.example.test. 60 CNAME a.b.deep.example.test.",
		},
	},
	{
		name: "dname elsewhere", question: "www.elsewhere.example.test. A",
		answer: []string{
			"elsewhere.example.test. 60 DNAME other.test.",
			"www.elsewhere.example.test. 60 CNAME www.other.test.",
		},
	},
	{
		name:     "the dname's own name",
		question: "old.example.test. TXT",
		answer:   []string{`old.example.test. 60 TXT "moved"`},
	},
	{name: "the dname's own name, nodata", question: "old.example.test. A", ns: []string{soa7}},
	{
		name:     "dname asked for",
		question: "old.example.test. DNAME",
		answer:   []string{"old.example.test. 60 DNAME deep.example.test."},
	},
	{
		name:     "dname, the name gets too long",
		question: longLabel + ".stretch.example.test. A",
		rcode:    dns.RcodeYXDomain,
		answer:   []string{"stretch.example.test. 60 DNAME " + longName},
	},
}

var longLabel = strings.Repeat("y", 63)

var managedCases = []testCase{
	{
		name:     "primary",
		question: "primary.pg.example.test. A",
		answer:   []string{"primary.pg.example.test. 5 A 10.0.0.1"},
	},
	{name: "primary has no IPv6", question: "primary.pg.example.test. AAAA", ns: []string{soa7}},
	{
		name:     "epoch",
		question: "primary.pg.example.test. TXT",
		answer:   []string{`primary.pg.example.test. 5 TXT "epoch=7 primary=pg1"`},
	},
	{
		name:     "replicas",
		question: "replica.pg.example.test. A",
		answer:   []string{"replica.pg.example.test. 5 A 10.0.0.2"},
	},
	{
		name:     "replicas IPv6",
		question: "replica.pg.example.test. AAAA",
		answer:   []string{"replica.pg.example.test. 5 AAAA 2001:db8::3"},
	},
	{name: "member", question: "pg4.pg.example.test. A", answer: []string{"pg4.pg.example.test. 5 A 10.0.0.4"}},
	{name: "cluster is an empty non-terminal", question: "pg.example.test. A", ns: []string{soa7}},
	{name: "no such member", question: "pg9.pg.example.test. A", rcode: dns.RcodeNameError, ns: []string{soa7}},
	{
		name: "srv primary", question: "_postgresql._tcp.primary.pg.example.test. SRV",
		answer: []string{"_postgresql._tcp.primary.pg.example.test. 5 SRV 0 1 5432 pg1.pg.example.test."},
		extra:  []string{"pg1.pg.example.test. 5 A 10.0.0.1"},
	},
	{
		name: "srv replica", question: "_postgresql._tcp.replica.pg.example.test. SRV",
		answer: []string{
			"_postgresql._tcp.replica.pg.example.test. 5 SRV 0 1 5432 pg2.pg.example.test.",
			"_postgresql._tcp.replica.pg.example.test. 5 SRV 0 1 5432 pg3.pg.example.test.",
		},
		extra: []string{"pg2.pg.example.test. 5 A 10.0.0.2", "pg3.pg.example.test. 5 AAAA 2001:db8::3"},
	},
	{
		name: "alias of the primary", question: "db.example.test. A",
		answer: []string{"db.example.test. 60 CNAME primary.pg.example.test.", "primary.pg.example.test. 5 A 10.0.0.1"},
	},
	{
		name: "a short loss of contact is noted", question: "primary.pg.example.test. A", age: 5 * time.Second,
		answer: []string{"primary.pg.example.test. 5 A 10.0.0.1"}, ede: 3,
	},
	{
		name:     "stale",
		question: "primary.pg.example.test. A",
		age:      11 * time.Second,
		rcode:    dns.RcodeServerFailure,
		noAA:     true,
		ede:      22,
	},
	{
		name:     "stale, other type",
		question: "primary.pg.example.test. AAAA",
		age:      11 * time.Second,
		rcode:    dns.RcodeServerFailure,
		noAA:     true,
		ede:      22,
	},
	{
		name:     "stale, type without a set",
		question: "primary.pg.example.test. MX",
		age:      11 * time.Second,
		rcode:    dns.RcodeServerFailure,
		noAA:     true,
		ede:      22,
	},
	{
		name:     "stale, any",
		question: "primary.pg.example.test. ANY",
		age:      11 * time.Second,
		rcode:    dns.RcodeServerFailure,
		noAA:     true,
		ede:      22,
	},
	{
		name:     "stale, behind an alias",
		question: "db.example.test. A",
		age:      11 * time.Second,
		rcode:    dns.RcodeServerFailure,
		noAA:     true,
		ede:      22,
	},
	{
		name:     "stale: what does not exist is unknown",
		question: "pg9.pg.example.test. A",
		age:      11 * time.Second,
		rcode:    dns.RcodeServerFailure,
		noAA:     true,
		ede:      22,
	},
	{
		name:     "never in contact",
		question: "replica.pg.example.test. A",
		age:      1<<63 - 1,
		rcode:    dns.RcodeServerFailure,
		noAA:     true,
		ede:      22,
	},
}

func (z *zoneIndex) collectRecords() []dns.RR { return slices.Collect(z.transferRecords()) }

// nodesByName compiles and returns all nodes of the zone.
func (z *zoneIndex) nodesByName() map[string]*node {
	out := map[string]*node{}
	for n := range z.allNodes() {
		out[n.name] = z.nodeByName(n.name)
	}
	return out
}

// nodesByName returns the nodes of all zones, except for those that a more specific zone hides.
func (ix *index) nodesByName() map[string]*node {
	out := map[string]*node{}
	for _, z := range ix.zones {
		for name, n := range z.nodesByName() {
			if ix.zoneOf(name) == z {
				out[name] = n
			}
		}
	}
	return out
}
