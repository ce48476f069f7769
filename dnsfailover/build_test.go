package dnsfailover

import (
	"reflect"
	"strings"
	"testing"

	"github.com/miekg/dns"
)

// valuesOf returns the values of one set in a view. The result ok is false if the set does not
// exist.
func valuesOf(view *View, name string, typ uint16) (list []string, ok bool) {
	for _, z := range view.Zones {
		for rs := range z.RRsets() {
			if rs.Name == name && rs.Type == typ {
				return rs.Values, true
			}
		}
	}
	return nil, false
}

// checkValues checks that a set exists in the view, and has exactly the wanted values in order.
func checkValues(t *testing.T, view *View, name string, typ uint16, want ...string) {
	t.Helper()
	got, ok := valuesOf(view, name, typ)
	if !ok {
		t.Errorf("%s %s: no such set", name, typeName(typ))
	}
	if strings.Join(got, "|") != strings.Join(want, "|") {
		t.Errorf("%s %s: %q, want %q", name, typeName(typ), got, want)
	}
}

// A fenced primary's address appears in no record, whether generated or static.
func TestBuildFencedPrimary(t *testing.T) {
	c := benchCluster()
	c.Members[0].Fenced = true // Fencing the member also applies to it as the primary.
	zones := benchZones()
	zones[0].Records = append(zones[0].Records,
		RRset{Name: "old", Type: dns.TypeA, Values: []string{"10.0.0.1", "192.0.2.5"}},
		RRset{Name: "only", Type: dns.TypeA, Values: []string{"10.0.0.1"}},
		RRset{Name: "mapped", Type: dns.TypeAAAA, Values: []string{"::ffff:10.0.0.1"}},
		RRset{
			Name:   "hint",
			Type:   dns.TypeHTTPS,
			Values: []string{`1 . ipv4hint="192.0.2.9,10.0.0.1"`, `2 . ipv4hint="192.0.2.9"`},
		})
	view := mustBuild(t, zones, c)
	for _, name := range []string{"none.primary.pg.example.test.", "pg1.pg.example.test.", "only.example.test."} {
		checkValues(t, view, name, dns.TypeA)
	}
	checkValues(t, view, "mapped.example.test.", dns.TypeAAAA)
	checkValues(t, view, "old.example.test.", dns.TypeA, "192.0.2.5")
	checkValues(t, view, "hint.example.test.", dns.TypeHTTPS, `2 . ipv4hint="192.0.2.9"`)
	checkValues(t, view, "_postgresql._tcp.primary.pg.example.test.", dns.TypeSRV)
	checkValues(t, view, "primary.pg.example.test.", dns.TypeCNAME, "none.primary.pg.example.test.")
	checkValues(t, view, "none.primary.pg.example.test.", dns.TypeTXT, `"epoch=7 primary="`)
	checkValues(t, view, "replica.pg.example.test.", dns.TypeA, "10.0.0.2")
	ix := mustCompile(t, view)
	for _, q := range []string{"pg1.pg.example.test. A", "only.example.test. A", "none.primary.pg.example.test. A"} {
		c := testCase{question: q, ns: []string{soa7}}
		c.run(t, ix)
	}
}

// A host that one cluster has fenced is also withheld from another cluster that knows it by a
// different name.
func TestBuildFencedInAnotherCluster(t *testing.T) {
	other := ClusterView{
		Name:    "mq",
		Zone:    "example.test",
		Members: []Target{{Name: "node", Addrs: parseAddrs("10.0.0.1"), Fenced: true}},
	}
	view := mustBuild(t, benchZones(), benchCluster(), other)
	checkValues(t, view, "none.primary.pg.example.test.", dns.TypeA)
	checkValues(t, view, "primary.pg.example.test.", dns.TypeCNAME, "none.primary.pg.example.test.")
	checkValues(t, view, "none.primary.pg.example.test.", dns.TypeTXT, `"epoch=7 primary="`)
}

func TestBuildSettings(t *testing.T) {
	c := benchCluster()
	c.Service, c.Port, c.TTL = "_mysql._tcp", 3306, 0
	c.Replicas = append(c.Replicas, *c.Primary, Target{Name: "far", Addrs: parseAddrs("10.0.0.9"), Port: 6000})
	view := mustBuild(t, benchZones(), c)
	checkValues(t, view, "_mysql._tcp.primary.pg.example.test.", dns.TypeSRV, "0 1 3306 pg1.pg.example.test.")
	checkValues(t, view, "_mysql._tcp.replica.pg.example.test.", dns.TypeSRV, "0 1 3306 pg2.pg.example.test.",
		"0 1 3306 pg3.pg.example.test.", "0 1 6000 far.pg.example.test.")
	checkValues(t, view, "far.pg.example.test.", dns.TypeA, "10.0.0.9")
	for rs := range view.Zones[0].RRsets() {
		if rs.Managed && rs.TTL != 60 {
			t.Errorf("%s has the TTL %d, want the zone's", rs.Name, rs.TTL)
		}
	}
}

// Build applies the defaults, and negative answers use the SOA's TTL if that is shorter.
func TestBuildDefaults(t *testing.T) {
	zone := ZoneSpec{Name: "Example.TEST", NS: []NameServer{{Name: "ns", Addrs: parseAddrs("192.0.2.1")}}}
	view := buildAt(t, 1<<32+5, []ZoneSpec{zone}, nil)
	z := view.Zones[0]
	hasDefaultTTLs := z.TTL == 5 && z.NegativeTTL == 5 && z.NSTTL == 3600
	hasWantedNames := z.Name == "example.test." && z.Admin == "hostmaster.example.test."
	if !hasWantedNames || z.Serial != 5 || !hasDefaultTTLs {
		t.Errorf("zone %+v", z)
	}
	zone.TTL, zone.NegativeTTL = 3, 900
	c := testCase{
		question: "no.example.test. A", rcode: dns.RcodeNameError,
		ns: []string{"example.test. 3 SOA ns.example.test. hostmaster.example.test. 42 1200 180 1209600 900"},
	}
	c.run(t, mustIndex(t, []ZoneSpec{zone}))
}

func TestBuildOmitsInvalidEntries(t *testing.T) {
	good := benchCluster()
	zones := append(benchZones(), ZoneSpec{Name: "bad zone", NS: []NameServer{{Name: "ns"}}})
	zones[0].Records = append(zones[0].Records,
		RRset{Name: "broken", Type: dns.TypeA, Values: []string{"192.0.2.300"}},
		RRset{Name: "primary.pg", Type: dns.TypeA, Values: []string{"192.0.2.66"}})
	reserved := newTarget("replica", "10.0.0.7")
	good.Members = append(good.Members, newTarget("node.with.dots", "10.0.0.5"), reserved)
	good.Primary = &good.Members[4]
	view, err := Build(42, zones, []ClusterView{
		good, good,
		{Name: "pg", Zone: "nowhere.test"},
		{Name: "a.b", Zone: "example.test"},
		{Name: "odd", Zone: "example.test", PrimaryPolicy: RolePolicy{WhenEmpty: "sometimes", WhenStale: PolicyFixed}},
	})
	wantErrors(t, err,
		`zone "bad zone" cannot be served`, "broken.example.test. A cannot be served",
		"primary.pg.example.test. A cannot be served",
		`member "node.with.dots" gets no DNS name`, `name "replica" is reserved`, `cluster "pg" of zone `+
			`example.test. appears twice`,
		`zone "nowhere.test" does not exist`, `cluster "a.b" is not published`, `unknown value "sometimes". `+
			`The setting is ignored for the DNS name of the primary`,
		"requires a fallback address, but the primary DNS name has none",
	)
	checkValues(t, view, "primary.pg.example.test.", dns.TypeA, "10.0.0.5")
	checkValues(t, view, "_postgresql._tcp.primary.pg.example.test.", dns.TypeSRV, "0 1 5432 primary.pg.example.test.")
	if _, ok := valuesOf(view, "broken.example.test.", dns.TypeA); ok {
		t.Error("a broken record is in the view")
	}
	mustCompile(t, view)
}

func TestBuildIsPure(t *testing.T) {
	zones, clusters := benchZones(), []ClusterView{benchCluster()}
	clusters[0].Members[1].Fenced = true
	first := mustBuild(t, zones, clusters...)
	if second := mustBuild(t, zones, clusters...); !reflect.DeepEqual(first, second) {
		t.Error("two builds of one state differ")
	}
	untouched := benchCluster()
	untouched.Members[1].Fenced = true
	if !reflect.DeepEqual(zones, benchZones()) || !reflect.DeepEqual(clusters[0], untouched) {
		t.Error("Build changed its input")
	}
}

// Special characters in the primary's name survive in the TXT record, and cannot inject zone file
// syntax.
func TestPrimaryNameIsQuoted(t *testing.T) {
	c := benchCluster()
	c.Primary = &Target{Name: `a"b\c` + "\n; evil", Addrs: parseAddrs("10.0.0.1")}
	c.Members = nil
	view, _ := Build(1, benchZones(), []ClusterView{c})
	a := resolve(mustCompile(t, view), 0, newQuestion("primary.pg.example.test.", dns.TypeTXT), false)
	if len(a.answer) != 1 {
		t.Fatalf("answer %v", a)
	}
	packed := make([]byte, 512)
	n, err := dns.PackRR(a.answer[0], packed, 0, nil, false)
	if err != nil || !strings.Contains(string(packed[:n]), "primary="+c.Primary.Name) {
		t.Errorf("wire form %q, %v", packed[:n], err)
	}
}

func TestBuildReportsAllErrors(t *testing.T) {
	ns := []NameServer{{Name: "ns", Addrs: parseAddrs("192.0.2.1")}}
	rr := func(name string, typ uint16, values ...string) RRset {
		return RRset{Name: name, Type: typ, Values: values}
	}
	for _, tt := range []struct {
		name  string
		zones []ZoneSpec
		want  []string
	}{
		{
			"names",
			[]ZoneSpec{{Name: ".", NS: ns}, {Name: "-a.test", NS: ns}, {Name: "a..test", NS: ns}},
			[]string{"root", "hyphen", "empty label"},
		},
		{
			"twice",
			[]ZoneSpec{{Name: "a.test", NS: ns}, {Name: "A.test.", NS: ns}},
			[]string{"a.test. is configured twice"},
		},
		{"no name server", []ZoneSpec{{Name: "a.test"}}, []string{"no name server"}},
		{"admin", []ZoneSpec{{Name: "a.test", NS: ns, Admin: "no body"}}, []string{"is not a valid email address"}},
		{
			"delegations",
			[]ZoneSpec{{Name: "a.test", NS: ns, Records: []RRset{
				rr("sub", dns.TypeNS, "ns.b.test."), rr("sub", dns.TypeTXT, "x"), rr("x.y.sub", dns.TypeMX, "1 x"),
				rr("ns.sub", dns.TypeA, "192.0.2.1"),
				rr("old", dns.TypeDNAME, "new"), rr("x.old", dns.TypeA, "192.0.2.1"),
			}}},
			[]string{
				"sub.a.test. TXT cannot be served: the name is delegated",
				"x.y.sub.a.test. MX cannot be served: sub.a.test. is delegated",
				"below old.a.test., which has a DNAME",
			},
		},
		{"records", []ZoneSpec{{Name: "a.test", NS: ns, Records: []RRset{
			rr("x", dns.TypeA),
			rr("x.b.test.", dns.TypeA, "192.0.2.1"),
			rr("a b", dns.TypeA, "192.0.2.1"),
			rr("@", dns.TypeNS, "ns"),
			rr("*.sub", dns.TypeNS, "ns"),
			rr("@", dns.TypeDS, subDS),
			rr("nods", dns.TypeDS, subDS),
			rr("d", dns.TypeDNAME, "x", "y"),
			rr("k", dns.TypeDNSKEY, "x"),
			rr("@", dns.TypeCNAME, "x"),
			rr("c", dns.TypeCNAME, "x", "y"),
			rr("m", 250, `\# 0`),
			rr("ns", dns.TypeA, "192.0.2.2"),
			rr("v6", dns.TypeAAAA, "192.0.2.2"),
			rr("n", dns.TypeTXT, "\"a\"\nb.a.test. A 1.2.3.4"),
			rr("s", dns.TypeSRV, "1 2 x"),
			{Name: "t", Type: dns.TypeA, TTL: 1 << 31, Values: []string{"192.0.2.1"}},
			rr("e", dns.TypeA, "192.0.2.1"),
			rr("e", dns.TypeA, "192.0.2.2"),
			rr("e", dns.TypeCNAME, "x"),
			{Name: "g", Type: dns.TypeA, Managed: true, Values: []string{"192.0.2.1"}},
			rr("huge", dns.TypeTXT, strings.Repeat(`"`+strings.Repeat("x", 255)+`" `, 253)),
		}}}, []string{
			"x.a.test. A cannot be served: the record has no values",
			"outside the zone",
			"contains the character ' '",
			"SOA and NS records at the apex",
			"a wildcard cannot have NS",
			"belongs in its parent zone",
			"there is no NS record",
			"a DNAME must have exactly one value",
			"DNSSEC",
			"not allowed at the zone apex",
			"exactly one value",
			"cannot be stored in a zone",
			"in the zone's `ns` list",
			"not an IPv6 address",
			"line break",
			"s.a.test. SRV",
			"2147483647",
			"is defined twice",
			"coexist with other records (A)",
			"A configured record is marked as generated",
			"too large for one DNS response",
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := Build(1, tt.zones, nil)
			wantErrors(t, err, tt.want...)
			if got := strings.Count(err.Error(), "\n") + 1; got < len(tt.want) {
				t.Errorf("%d faults for %d", got, len(tt.want))
			}
		})
	}
}

// A cluster with NoService has no SRV records, but keeps its other records.
func TestNoService(t *testing.T) {
	c := benchCluster()
	c.NoService = true
	ix := mustIndex(t, benchZones(), c)
	for name, n := range ix.nodesByName() {
		if strings.HasPrefix(name, "_") ||
			n.findSet(dns.TypeSRV) != nil && strings.HasSuffix(name, ".pg.example.test.") {
			t.Errorf("%s exists", name)
		}
	}
	if n := ix.nodesByName()["primary.pg.example.test."]; n == nil || n.findSet(dns.TypeA) == nil ||
		len(n.findSet(dns.TypeA).rrs) == 0 {
		t.Error("the primary has no address")
	}
}
