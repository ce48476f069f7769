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

func poolTarget(name, ip string, networks ...string) PoolTarget {
	t := PoolTarget{Name: name, Addrs: parseAddrs(ip)}
	for _, n := range networks {
		t.Networks = append(t.Networks, netip.MustParsePrefix(n))
	}
	return t
}

// benchPools returns the pools that most tests query. They cover extra records, each routing
// policy, an alias, and a pool without targets.
func benchPools() []PoolView {
	a, b, c := poolTarget("a", "198.51.100.1"), poolTarget("b", "198.51.100.2"), poolTarget("c", "2001:db8::c")
	all := []PoolTarget{a, b, c}
	b.Weight = 3
	north, south, rest := poolTarget("north", "198.51.100.11", "10.1.0.0/16"), poolTarget("south", "198.51.100.12",
		"10.1.128.0/17", "10.2.0.0/16"), poolTarget("rest", "198.51.100.13")
	site := []PoolTarget{north, south, rest}
	web := a
	web.Records = map[string]string{
		"MX":             "10 mail",
		"_http._tcp SRV": "0 0 80 apps",
		"HTTPS":          "1 . alpn=h2",
		"TXT":            "\"a\"\n\"b\"",
	}
	return []PoolView{
		{
			Name:       "apps",
			Zone:       "example.test",
			Record:     "apps",
			Index:      40,
			Targets:    []PoolTarget{web},
			AllTargets: []PoolTarget{web, b, c},
		},
		{
			Name:          "share",
			Zone:          "example.test",
			Record:        "share",
			RoutingPolicy: RoutingWeighted,
			Targets:       []PoolTarget{a, b},
			AllTargets:    all,
		},
		{
			Name:          "near",
			Zone:          "example.test",
			Record:        "near",
			RoutingPolicy: RoutingNetwork,
			Targets:       site,
			AllTargets:    site,
		},
		{
			Name:   "cdn",
			Zone:   "example.test",
			Record: "cdn",
			Targets: []PoolTarget{
				{Name: "x", Records: map[string]string{"CNAME": "share"}},
				{Name: "y", Records: map[string]string{"CNAME": "y.other.test."}},
			},
		},
		{Name: "gone", Zone: "example.test", Record: "gone", AllTargets: all},
	}
}

func TestPoolAnswers(t *testing.T) {
	ix := mustCompile(t, buildAt(t, 42, benchZones(), nil, benchPools()...))
	for _, c := range []testCase{
		{
			name:     "healthy targets",
			question: "apps.example.test. A",
			answer:   []string{"apps.example.test. 60 A 198.51.100.1"},
		},
		{name: "a family that only others have", question: "apps.example.test. AAAA", ns: []string{soa7}},
		{
			name:     "mx",
			question: "apps.example.test. MX",
			answer:   []string{"apps.example.test. 60 MX 10 mail.example.test."},
			extra:    []string{"mail.example.test. 60 A 192.0.2.25"},
		},
		{
			name:     "https",
			question: "apps.example.test. HTTPS",
			answer:   []string{"apps.example.test. 60 HTTPS 1 . alpn=h2"},
		},
		{
			name:     "several values",
			question: "apps.example.test. TXT",
			answer:   []string{`apps.example.test. 60 TXT "a"`, `apps.example.test. 60 TXT "b"`},
		},
		{
			name:     "srv below the name",
			question: "_http._tcp.apps.example.test. SRV",
			answer:   []string{"_http._tcp.apps.example.test. 60 SRV 0 0 80 apps.example.test."},
			extra:    []string{"apps.example.test. 60 A 198.51.100.1"},
		},
		{name: "no member left", question: "gone.example.test. A", ns: []string{soa7}},
		{
			name:     "an hour without a quorum",
			question: "apps.example.test. A",
			age:      59 * time.Minute,
			answer:   []string{"apps.example.test. 60 A 198.51.100.1"},
			ede:      3,
		},
		{
			name:     "longer",
			question: "apps.example.test. A",
			age:      61 * time.Minute,
			rcode:    dns.RcodeServerFailure,
			noAA:     true,
			ede:      22,
		},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(t, ix) })
	}
}

func TestPoolWithoutTargets(t *testing.T) {
	a, b := poolTarget("a", "198.51.100.1"), poolTarget("b", "198.51.100.2")
	fenced := b
	fenced.Fenced = true
	for _, tt := range []struct {
		policy Policy
		rcode  int
		want   string
	}{
		{"", dns.RcodeSuccess, ""},
		{PolicyNoData, dns.RcodeSuccess, ""},
		{PolicyServFail, dns.RcodeServerFailure, ""},
		{PolicyLastGood, dns.RcodeSuccess, "198.51.100.1"},
		{PolicyAll, dns.RcodeSuccess, "198.51.100.1"}, // The other target is fenced.
		{PolicyFixed, dns.RcodeSuccess, "203.0.113.9"},
	} {
		view := buildAt(t, 1, benchZones(), nil, PoolView{
			Name:        "p",
			Zone:        "example.test",
			Record:      "p",
			LastTargets: []PoolTarget{a, fenced},
			AllTargets:  []PoolTarget{a, fenced},
			Policy:      RolePolicy{WhenEmpty: tt.policy, Fallback: parseAddrs("203.0.113.9"), TTL: 9},
		})
		got := resolve(mustCompile(t, view), 0, newQuestion("p.example.test.", dns.TypeA), false)
		var values []string
		for _, rr := range got.answer {
			if rr.Header().Ttl != 9 {
				t.Errorf("%q: %s", tt.policy, rr)
			}
			values = append(values, rr.(*dns.A).A.String())
		}
		if got.rcode != tt.rcode || strings.Join(values, " ") != tt.want {
			t.Errorf("%q: rcode %d, %v; want %d, %s", tt.policy, got.rcode, values, tt.rcode, tt.want)
		}
	}
}

// queryWithSubnet queries the A records of name, with a client subnet option unless subnet is
// empty. It returns the addresses and the scope, which is -1 if the reply has no such option.
func queryWithSubnet(t *testing.T, ix *index, name, subnet string, client netip.Addr) (string, int) {
	t.Helper()
	m := new(dns.Msg).SetQuestion(name, dns.TypeA)
	m.SetEdns0(1232, false)
	if subnet != "" {
		p := netip.MustParsePrefix(subnet)
		family := uint16(1)
		if p.Addr().Is6() {
			family = 2
		}
		m.IsEdns0().Option = []dns.EDNS0{
			&dns.EDNS0_SUBNET{
				Code:          dns.EDNS0SUBNET,
				Family:        family,
				SourceNetmask: uint8(p.Bits()),
				Address:       p.Addr().AsSlice(),
			},
		}
	}
	out, _ := responder{client: client}.respond(ix, 0, mustPack(t, m), transportUDP)
	m = mustUnpack(t, out)
	var got []string
	for _, rr := range m.Answer {
		if a, ok := rr.(*dns.A); ok {
			got = append(got, a.A.String())
		}
	}
	o, ok := findOption(m.IsEdns0(), dns.EDNS0SUBNET)
	if !ok {
		return strings.Join(got, " "), -1
	}
	return strings.Join(got, " "), int(o.(*dns.EDNS0_SUBNET).SourceScope)
}

// The answer depends on the client's network, and the scope tells resolvers for which other clients
// it is valid.
func TestPoolByNetwork(t *testing.T) {
	ix := mustCompile(t, buildAt(t, 42, benchZones(), nil, benchPools()...))
	for _, tt := range []struct {
		subnet, client, want string
		scope                int
	}{
		{"10.1.3.0/24", "192.0.2.1", "198.51.100.11", 17},   // A /17 within this /16 gets another answer.
		{"10.1.200.0/24", "192.0.2.1", "198.51.100.12", 17}, // This client is in that /17.
		{"10.2.3.0/24", "192.0.2.1", "198.51.100.12", 16},   // This is the south target's other network.
		{"10.3.0.0/16", "192.0.2.1", "198.51.100.13", 16},   // It differs from 10.2 in the last of 16 bits.
		{"192.0.2.0/24", "10.1.3.4", "198.51.100.13", 1},    // The first bit decides.
		{"", "10.1.3.4", "198.51.100.11", -1},               // Without the option, the resolver's address counts.
		{"0.0.0.0/0", "10.1.3.4", "198.51.100.11", 0},       // The resolver opts out with an empty prefix.
		{"2001:db8::/56", "10.1.3.4", "198.51.100.13", 0},   // No target has a network of this family.
		{"", "::ffff:10.2.3.4", "198.51.100.12", -1},
	} {
		got, scope := queryWithSubnet(t, ix, "near.example.test.", tt.subnet, netip.MustParseAddr(tt.client))
		if got != tt.want || scope != tt.scope {
			t.Errorf("%q for %s: %s with scope %d, want %s with %d",
				tt.subnet, tt.client, got, scope, tt.want, tt.scope)
		}
	}
	if got, scope := queryWithSubnet(t, ix, "apps.example.test.", "10.1.3.0/24", testClient); got != "198.51.100.1" ||
		scope != 0 {
		t.Errorf("the same for all: %s with scope %d", got, scope)
	}
}

// Networks are distributed according to the weights. A network gets the same answer through an
// alias, and adding a target moves clients only to that target.
func TestPoolByWeight(t *testing.T) {
	pools := benchPools()
	ix := mustCompile(t, buildAt(t, 42, benchZones(), nil, pools...))
	pools[1].Targets = append(slices.Clone(pools[1].Targets), poolTarget("d", "198.51.100.4"))
	more := mustCompile(t, buildAt(t, 43, benchZones(), nil, pools...))
	count := map[string]int{}
	const clients = 4000
	for i := range clients {
		subnet := fmt.Sprintf("10.%d.%d.0/24", i/250, i%250)
		got, scope := queryWithSubnet(t, ix, "share.example.test.", subnet, testClient)
		again, _ := queryWithSubnet(t, ix, "cdn.example.test.", subnet, testClient)
		if scope != 24 || got != again {
			t.Fatalf("%s: %s, scope %d, then %s", subnet, got, scope, again)
		}
		count[got]++
		if next, _ := queryWithSubnet(t, more, "share.example.test.", subnet, testClient); next != got &&
			next != "198.51.100.4" {
			t.Fatalf("%s moved from %s to %s, which was there before", subnet, got, next)
		}
	}
	if one := count["198.51.100.1"]; one < clients/4-150 || one > clients/4+150 {
		t.Errorf("weights 1 and 3: %v", count)
	}
}

func TestPoolErrors(t *testing.T) {
	a := poolTarget("a", "198.51.100.1")
	with := func(data ...string) PoolTarget {
		t := a
		t.Records = map[string]string{}
		for i := 0; i < len(data); i += 2 {
			t.Records[data[i]] = data[i+1]
		}
		return t
	}
	for _, tt := range []struct {
		record string
		target PoolTarget
		want   string
	}{
		{"x", a, ""},
		{"x", with("MX", "10 mail", "TXT", `"x"`), ""},
		{"x y", a, "character ' '"},
		{"x.other.test.", a, "outside zone"},
		{"x", with("NS", "a"), "not supported in `dns_records`"},
		{"x", with("a b MX", "1 a"), "Use a record type"},
		{"x", with("WHAT", "1 a"), "Use a record type"},
		{"x", with("CNAME", "b"), "CNAME cannot coexist"},
		{"x", with("MX", "mail"), "target a: invalid MX record in `dns_records`. Cause: value \"mail\""},
		{"mail", a, "record mail.example.test. A conflicts with DNS pool p"},
		{"www", a, "record www.example.test. CNAME conflicts with DNS pool"},
		{"x.sub", a, "sub.example.test. NS conflicts with DNS pool"},
	} {
		var got []string
		for _, f := range CheckPools(benchZones()[0], []PoolView{
			{Name: "p", Zone: "example.test", Record: tt.record, AllTargets: []PoolTarget{tt.target}},
		})[0] {
			got = append(got, f.Error())
		}
		if all := strings.Join(got, "\n"); (all == "") != (tt.want == "") || !strings.Contains(all, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.record, all, tt.want)
		}
	}
}

// A client network keeps its target when the TTL changes, which happens when another target fails.
// It gets both address families and the extra records from the same target.
func TestClientNetworkKeepsItsTarget(t *testing.T) {
	var targets []PoolTarget
	for i := range 3 {
		targets = append(targets, PoolTarget{
			Name:    fmt.Sprint("t", i),
			Addrs:   parseAddrs(fmt.Sprintf("198.51.100.%d", i), fmt.Sprintf("2001:db8::%d", i)),
			Records: map[string]string{"TXT": fmt.Sprint("t", i), "_http._tcp SRV": fmt.Sprintf("0 0 %d www", i)},
		})
	}
	serve := func(ttl uint32) *index {
		return mustCompile(t, buildAt(t, 1, benchZones(), nil, PoolView{
			Name:          "p",
			Zone:          "example.test",
			Record:        "share",
			RoutingPolicy: RoutingWeighted,
			Targets:       targets,
			AllTargets:    targets,
			Policy:        RolePolicy{TTL: ttl},
		}))
	}
	good, bad := serve(60), serve(5)
	for i := range 100 {
		client := parseAddrs(fmt.Sprintf("10.0.%d.1", i))[0]
		pick := func(ix *index, name string, typ uint16) int {
			a := resolveFor(ix, 0, newQuestion(name, typ), false, client)
			switch rr := a.answer[0].(type) {
			case *dns.A:
				return int(rr.A[len(rr.A)-1])
			case *dns.AAAA:
				return int(rr.AAAA[15])
			case *dns.SRV:
				return int(rr.Port)
			}
			return int(a.answer[0].(*dns.TXT).Txt[0][1] - '0')
		}
		first := pick(good, "share.example.test.", dns.TypeA)
		for _, q := range []struct {
			what string
			got  int
		}{
			{"with another TTL", pick(bad, "share.example.test.", dns.TypeA)},
			{"for AAAA", pick(good, "share.example.test.", dns.TypeAAAA)},
			{"for TXT", pick(good, "share.example.test.", dns.TypeTXT)},
			{"for SRV", pick(good, "_http._tcp.share.example.test.", dns.TypeSRV)},
		} {
			if q.got != first {
				t.Fatalf("%s gets target %d, and %d %s", client, first, q.got, q.what)
			}
		}
	}
}
