package dnsfailover

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/test/must"
)

func recordZone() ZoneSpec {
	return ZoneSpec{
		Name: "a.test",
		TTL:  5,
		NS:   []NameServer{{Name: "ns", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}},
	}
}

func TestParseRecords(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{"nothing", "\n ; a comment\n\n", ""},
		{
			"relative, absolute and apex",
			"www A 192.0.2.1\nmail.a.test. A 192.0.2.2\n@ MX 10 mail",
			"www.a.test. 300 A 192.0.2.1|mail.a.test. 300 A 192.0.2.2|a.test. 300 MX 10 mail.a.test.",
		},
		{
			"the name of the line before",
			"www 60 IN A 192.0.2.1\n    A 192.0.2.2\n\tIN 30 AAAA 2001:db8::1",
			"www.a.test. 60 A 192.0.2.1,192.0.2.2|www.a.test. 30 AAAA 2001:db8::1",
		},
		{
			"ttl",
			"$TTL 1h30m\na A 192.0.2.1\nb 0 A 192.0.2.1\n$TTL 7 ; from here on\nc A 192.0.2.1",
			"a.a.test. 5400 A 192.0.2.1|b.a.test. 0 A 192.0.2.1|c.a.test. 7 A 192.0.2.1",
		},
		{"one ttl for a set", "a 60 A 192.0.2.1\na 50 A 192.0.2.2", "a.a.test. 50 A 192.0.2.1,192.0.2.2"},
		{
			"origin",
			"$ORIGIN x\na CNAME b\n$origin a.test.\na CNAME b",
			"a.x.a.test. 300 CNAME b.x.a.test.|a.a.test. 300 CNAME b.a.test.",
		},
		{
			"several lines",
			"a TXT ( \"one (not;two)\" ; a comment (\n  \"three\" )\nb A 192.0.2.1",
			`a.a.test. 300 TXT "one (not;two)" "three"|b.a.test. 300 A 192.0.2.1`,
		},
		{"escapes", `a TXT "\"\;\(" ; "` + "\nb TXT \\;", `a.a.test. 300 TXT "\";("|b.a.test. 300 TXT ";"`},
		{
			"unknown type",
			`a TYPE65400 \# 3 010203` + "\n" + `a TYPE65401 \# 0`,
			`a.a.test. 300 TYPE65400 \# 3 010203|a.a.test. 300 TYPE65401 \# 0 `,
		},
		{"known type, unknown form", `a A \# 4 C0000201`, "a.a.test. 300 A 192.0.2.1"},
		{
			"a name like a type",
			"a A 192.0.2.1\nmx 60 MX 1 a\n300 A 192.0.2.3",
			"a.a.test. 300 A 192.0.2.1|mx.a.test. 60 MX 1 a.a.test.|300.a.test. 300 A 192.0.2.3",
		},
		{"twice the same", "a A 192.0.2.1\nA A 192.0.2.1", "a.a.test. 300 A 192.0.2.1"},
		{
			"many types",
			"a HTTPS 1 . alpn=h2 ipv4hint=192.0.2.1\na CAA 0 issue \"x\"\n_x._tcp SRV 1 2 3 a\na SSHFP 1 1 0102\n" +
				"a LOC 1 N 1 E 1m",
			"a.a.test. 300 HTTPS 1 . alpn=\"h2\" ipv4hint=\"192.0.2.1\"|a.a.test. " +
				"300 CAA 0 issue \"x\"|_x._tcp.a.test. 300 SRV 1 2 3 a.a.test.|a.a.test. " +
				"300 SSHFP 1 1 0102|a.a.test. 300 LOC 01 00 0.000 N 01 00 0.000 E 1m 1m 10000m 10m",
		},
		{
			"windows line ends",
			"a A 192.0.2.1\r\nb A 192.0.2.2\r\n",
			"a.a.test. 300 A 192.0.2.1|b.a.test. 300 A 192.0.2.2",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sets, errs := ParseRecords(recordZone(), tt.text)
			if len(errs) > 0 {
				t.Fatalf("faults: %v", errs)
			}
			var got []string
			for _, rs := range sets {
				got = append(got,
					fmt.Sprintf("%s %d %s %s", rs.Name, rs.TTL, typeName(rs.Type), strings.Join(rs.Values, ",")))
			}
			if s := strings.Join(got, "|"); s != tt.want {
				t.Errorf("got  %s\nwant %s", s, tt.want)
			}
			// Parsed records are served exactly like the same records configured as individual
			// sets.
			spec := recordZone()
			spec.Records = sets
			read := mustIndex(t, []ZoneSpec{spec})
			for i := range sets {
				spec.Records[i].rrs = nil
				if sets[i].TTL == 0 {
					return // An individual set cannot have a TTL of 0, which selects the default.
				}
			}
			set := mustIndex(t, []ZoneSpec{spec})
			removed, added := diffRecords(set.zones["a.test."].collectRecords(), read.zones["a.test."].collectRecords())
			if len(removed)+len(added) > 0 {
				t.Errorf("differs: %v %v", removed, added)
			}
		})
	}
}

// All errors are reported at once, each with its line number.
func TestParseRecordsErrors(t *testing.T) {
	text := strings.TrimPrefix(`
	A 192.0.2.1
$INCLUDE other.zone
$GENERATE 1-3 h$ A 192.0.2.$
$TTL soon
$TTL
$NOPE x
a A 192.0.2.300
b 300 CH TXT "x"
c MX
d TXT "open
e A 192.0.2.1 )
f NOSUCH 1
@ SOA a b 1 2 3 4 5
@ NS x
g CNAME x
g A 192.0.2.1
www.b.test. A 192.0.2.1
ns A 192.0.2.9
o.*.o A 192.0.2.1
h A 192.0.2.1 192.0.2.2
i RRSIG A 13 2 5 20260101000000 20250101000000 1 a.test. AAAA
$ORIGIN a..b
z TXT ( "x"
`, "\n")
	want := map[int]string{
		1:  "no name",
		2:  "$INCLUDE is not supported",
		3:  "$GENERATE is not supported",
		4:  "is not a valid TTL",
		5:  "requires exactly one value",
		6:  "unknown directive $NOPE",
		7:  "is not an IPv4 address",
		8:  "class CH",
		9:  "MX record has no data",
		10: "closing quote",
		11: "without an opening parenthesis",
		12: "NOSUCH",
		13: "SOA and NS records at the apex",
		14: "SOA and NS records at the apex",
		15: "",
		16: "CNAME cannot coexist",
		17: "outside the zone",
		18: "in the zone's `ns` list",
		19: "allowed only as the first label",
		20: "is unexpected text",
		21: "DNSSEC",
		22: "empty label",
		23: "is never closed",
	}
	_, errs := ParseRecords(recordZone(), text)
	got := map[int]string{}
	for i, f := range errs {
		if got[f.Line] += f.Msg + "\n"; i > 0 && f.Line < errs[i-1].Line {
			t.Errorf("line %d after line %d", f.Line, errs[i-1].Line)
		}
	}
	for line, msg := range want {
		if !strings.Contains(got[line], msg) || msg != "" && got[line] == "" {
			t.Errorf("line %d: want %q, got %q", line, msg, got[line])
		}
	}
	for line := range got {
		if want[line] == "" {
			t.Errorf("line %d: %s", line, got[line])
		}
	}
}

func TestParseRecordsOfABadZone(t *testing.T) {
	if sets, errs := ParseRecords(ZoneSpec{Name: "."}, "a A 192.0.2.1"); len(sets) > 0 || len(errs) != 1 {
		t.Errorf("%v %v", sets, errs)
	}
}

// FuzzRecords checks that no text crashes the parser, and that accepted records can be served,
// formatted and parsed again.
func FuzzRecords(f *testing.F) {
	f.Add("$TTL 5\na A 192.0.2.1\n  TXT ( \"x\"\n \"y;\" )")
	f.Add("*.a MX 1 b\nd DNAME e.\ns NS t\nt.s AAAA ::1\ns DS 1 13 2 " + strings.Repeat("AB", 32))
	f.Add(`a TYPE65400 \# 3 010203`)
	f.Add("a HTTPS 1 . alpn=h2\na APL 1:10.0.0.0/8\na NAPTR 1 2 \"\" \"\" \"\" .")
	f.Fuzz(func(t *testing.T, text string) {
		sets, errs := ParseRecords(recordZone(), text)
		if len(errs) > 0 {
			return
		}
		spec := recordZone()
		spec.Records = sets
		ix := mustCompile(t, buildAt(t, 42, []ZoneSpec{spec}, nil))
		for i := range sets {
			must.Get((&dns.Msg{Answer: sets[i].rrs}).Pack())(t)
		}
		again, errs := ParseRecords(recordZone(), FormatRecords("a.test", sets))
		if len(errs) > 0 {
			t.Fatalf("%v in\n%s", errs, FormatRecords("a.test", sets))
		}
		spec.Records = again
		back := mustIndex(t, []ZoneSpec{spec})
		if removed, added := diffRecords(ix.zones["a.test."].collectRecords(),
			back.zones["a.test."].collectRecords()); len(removed)+len(added) > 0 {
			t.Fatalf("read again: %v became %v", removed, added)
		}
	})
}

// bindZone is a zone file as BIND writes it.
const bindZone = `$ORIGIN .
$TTL 86400	; 1 day
a.test			IN SOA	ns.a.test. hostmaster.a.test. (
				2026010101 ; serial
				10800      ; refresh (3 hours)
				3600 604800 86400 )
			NS	ns.a.test.
			MX	10 mail.a.test.
			RRSIG	MX 13 2 86400 20260101000000 20250101000000 1 a.test. AAAA
$ORIGIN a.test.
mail			A	192.0.2.25
ns			A	192.0.2.53
$TTL 300	; 5 minutes
sub			NS	ns.sub
ns.sub			A	192.0.2.54
www			CNAME	mail
`

func TestImportZone(t *testing.T) {
	sets, notes, errs := ImportZone(recordZone(), bindZone)
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	const want = `@      86400 MX 10 mail.a.test.
mail   86400 A 192.0.2.25
sub    NS ns.sub.a.test.
ns.sub A 192.0.2.54
www    CNAME mail.a.test.
`
	if got := FormatRecords("a.test", sets); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	all := fmt.Sprint(notes)
	for _, want := range []string{
		"a.test. SOA is skipped", "a.test. NS is skipped", "RRSIG is skipped", "ns.a.test. A is skipped",
	} {
		if !strings.Contains(all, want) {
			t.Errorf("no note %q in\n%s", want, all)
		}
	}
	if len(notes) != 4 {
		t.Errorf("%d notes", len(notes))
	}
}
