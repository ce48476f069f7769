package dnsfailover

import (
	"bytes"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/test/must"
)

// testKeys returns a fixed key, so that the tests are reproducible.
func testKeys(t testing.TB) []SigningKey {
	t.Helper()
	return []SigningKey{
		{
			SEP: true,
			Private: "Private-key-format: v1.3\nAlgorithm: 13 (ECDSAP256SHA256)\n" +
				"PrivateKey: GU6SnQ/Ou+xC5RumuIUIuJZteXT2z0O/ok1s38Et6mQ=\n",
		},
	}
}

// signedView returns a view of the standard test zone and pools, signed with keys.
func signedView(t testing.TB, at time.Time, keys []SigningKey, clusters ...ClusterView) *View {
	t.Helper()
	zones := benchZones()
	for i := range zones {
		zones[i].Keys, zones[i].SignedAt = keys, at
	}
	return buildAt(t, 42, zones, clusters, benchPools()...)
}

// mustVerify verifies every signature in a section against the zone's keys, and checks that exactly
// the authoritative sets are signed. It returns the number of sets.
func mustVerify(t testing.TB, ix *index, at time.Time, rrs []dns.RR) (sets int) {
	t.Helper()
	type id struct {
		name string
		typ  uint16
	}
	groups := map[id][]dns.RR{}
	var sigs []*dns.RRSIG
	for _, rr := range rrs {
		if sig, ok := rr.(*dns.RRSIG); ok {
			sigs = append(sigs, sig)
			continue
		}
		if rr.Header().Rrtype != dns.TypeOPT {
			key := id{strings.ToLower(rr.Header().Name), rr.Header().Rrtype}
			groups[key] = append(groups[key], rr)
		}
	}
	signed := map[id]bool{}
	for _, sig := range sigs {
		key := id{strings.ToLower(sig.Header().Name), sig.TypeCovered}
		for _, rr := range ix.zones[sig.SignerName].nodeByName(sig.SignerName).findSet(dns.TypeDNSKEY).rrs {
			dnskey := rr.(*dns.DNSKEY)
			if dnskey.KeyTag() != sig.KeyTag {
				continue
			}
			if err := sig.Verify(dnskey, groups[key]); err != nil {
				t.Errorf("signature of %v: %v", key, err)
			}
			if !sig.ValidityPeriod(at) {
				t.Errorf("signature of %v is not valid now: %s", key, sig)
			}
			signed[key] = true
		}
	}
	for key := range groups {
		_, isCNAME := groups[key][0].(*dns.CNAME)
		isSynthesized := isCNAME && slices.ContainsFunc(rrs, func(rr dns.RR) bool {
			return rr.Header().Rrtype == dns.TypeDNAME &&
				strings.HasSuffix(key.name, "."+strings.ToLower(rr.Header().Name))
		})
		isDelegation := key.typ == dns.TypeNS && ix.zones[key.name] == nil
		isGlue := func() bool {
			isRedirected := ix.zoneOf(key.name).findRedirect(key.name) != nil
			return isRedirected && key.typ != dns.TypeDS && key.typ != dns.TypeNSEC
		}
		if isSynthesized || isDelegation || isGlue() {
			if signed[key] {
				t.Errorf("%v is signed", key)
			}
			continue
		}
		if !signed[key] {
			t.Errorf("%v is not signed", key)
		}
	}
	return len(groups)
}

func TestEverythingIsSigned(t *testing.T) {
	at := time.Date(2026, 11, 25, 22, 0, 0, 0, time.UTC)
	ix := mustCompile(t, signedView(t, at, testKeys(t), benchCluster()))
	names := slices.AppendSeq(
		[]string{"nx.example.test.", "x.wild.example.test.", "a.b.nx.example.test.", "EXAMPLE.test."},
		maps.Keys(ix.nodesByName()),
	)
	for _, name := range names {
		for _, typ := range []uint16{
			dns.TypeA, dns.TypeAAAA, dns.TypeTXT, dns.TypeSOA, dns.TypeMX, dns.TypeDNSKEY, dns.TypeCDS, dns.TypeNSEC,
			dns.TypeANY, dns.TypeSRV,
		} {
			if ix.zoneOf(fqdn(name)) == nil {
				continue
			}
			a := resolve(ix, 0, newQuestion(name, typ), true)
			if a.rcode != dns.RcodeSuccess && a.rcode != dns.RcodeNameError {
				continue
			}
			if mustVerify(t, ix, at, a.answer)+mustVerify(t, ix, at, a.authority) == 0 {
				t.Errorf("%s %s: nothing", name, typeName(typ))
			}
			plain := resolve(ix, 0, newQuestion(name, typ), false)
			for _, rr := range append(plain.answer, plain.authority...) {
				isUnrequestedNSEC := rr.Header().Rrtype == dns.TypeNSEC && typ != dns.TypeNSEC && typ != dns.TypeANY
				if rr.Header().Rrtype == dns.TypeRRSIG || isUnrequestedNSEC {
					t.Errorf("%s %s without DO: %s", name, typeName(typ), rr)
				}
			}
		}
	}
}

// Each witness signs on its own, and all must produce the same bytes. A change re-signs only the
// changed sets.
func TestSignaturesAreDeterministicAndKept(t *testing.T) {
	at := time.Date(2026, 11, 25, 10, 0, 0, 0, time.UTC)
	one := mustCompile(t, signedView(t, at, testKeys(t), benchCluster()))
	other := mustCompile(t, signedView(t, at.Add(5*time.Hour), testKeys(t), benchCluster()))
	a, b := one.zones["example.test."].collectRecords(), other.zones["example.test."].collectRecords()
	if removed, added := diffRecords(a, b); len(removed)+len(added) > 0 {
		t.Errorf("two witnesses differ: %v %v", removed, added)
	}
	signatures := func(ix *index) (out []dns.RR) {
		for _, n := range ix.nodesByName() {
			for _, s := range n.sets {
				out = append(out, s.sigs...)
			}
		}
		return out
	}
	made := signatures(one)
	moved := benchCluster()
	moved.Epoch++
	second := must.Get(compile(signedView(t, at, testKeys(t), moved), one))(t)
	before, fresh := len(made), len(slices.DeleteFunc(signatures(second), func(rr dns.RR) bool {
		return slices.Contains(made, rr)
	}))
	if before < 20 || fresh == 0 || fresh > 3 {
		t.Errorf("%d signatures at first, %d new ones after the epoch changed", before, fresh)
	}
	next := mustCompile(t, signedView(t, at.Add(24*time.Hour), testKeys(t), benchCluster()))
	if removed, _ := diffRecords(a, next.zones["example.test."].collectRecords()); len(removed) < 20 {
		t.Errorf("only %d records changed on the next day", len(removed))
	}
}

// The zone stays correctly signed in each stage of a rollover of the zone-signing key and of the
// key-signing key.
func TestRollOver(t *testing.T) {
	at := time.Date(2026, 11, 25, 10, 0, 0, 0, time.UTC)
	ksk := testKeys(t)[0]
	var keys [4]SigningKey
	for i := range keys {
		keys[i] = must.Get(NewSigningKey("example.test", i == 3))(t)
	}
	zsk1, zsk2, ksk2 := keys[0], keys[1], keys[3]
	published := func(k SigningKey) SigningKey { k.PublishOnly = true; return k }
	for name, tt := range map[string]struct {
		keys         []SigningKey
		dnskeys, ofA int // These are the numbers of DNSKEY records and of signatures on an A set.
		// ofKeys is the number of signatures on the DNSKEY set.
		ofKeys int
	}{
		"one key for all":            {[]SigningKey{ksk}, 1, 1, 1},
		"two kinds":                  {[]SigningKey{ksk, zsk1}, 2, 1, 1},
		"the new zone key is known":  {[]SigningKey{ksk, zsk1, published(zsk2)}, 3, 1, 1},
		"it signs":                   {[]SigningKey{ksk, published(zsk1), zsk2}, 3, 1, 1},
		"both key signing keys sign": {[]SigningKey{ksk, ksk2, zsk2}, 3, 1, 2},
	} {
		ix := mustCompile(t, signedView(t, at, tt.keys, benchCluster()))
		z := ix.zones["example.test."]
		set, www := z.nodesByName()["example.test."].findSet(dns.TypeDNSKEY),
			z.nodesByName()["primary.pg.example.test."].findSet(dns.TypeA)
		if len(set.rrs) != tt.dnskeys || len(set.sigs) != tt.ofKeys || len(www.sigs) != tt.ofA {
			t.Errorf("%s: %d keys with %d signatures, %d of an A set", name, len(set.rrs), len(set.sigs), len(www.sigs))
		}
		mustVerify(t, ix, at, z.collectRecords())
	}
	for name, bad := range map[string][]SigningKey{
		"no key with sep": {zsk1},
		"none signs":      {published(ksk)},
		"not a key":       {{SEP: true, Private: "hello"}},
		"RSA":             {{SEP: true, Private: "Private-key-format: v1.3\nAlgorithm: 8 (RSASHA256)\n"}},
	} {
		if _, err := compile(signedView(t, at, bad, benchCluster()), nil); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	if ds, err := ksk.DS("example.test"); err != nil || !strings.Contains(ds, "DS") {
		t.Errorf("DS %q, %v", ds, err)
	}
}

// The fast path answers signed queries as the slow path does.
func TestFastPathAgreesOnASignedZone(t *testing.T) {
	source := sourceOf(signedView(t, time.Now(), testKeys(t), benchCluster()))
	s := newServer(t, Config{Source: source, ID: "w1"})
	s.publishView(source.View())
	took, all := 0, 0
	names := []string{"nx.example.test.", "x.wild.example.test."}
	for name := range s.current.Load().ix.nodesByName() {
		names = append(names, name, strings.ToUpper(name))
	}
	for _, name := range names {
		for _, typ := range append(countedTypes[:], dns.TypeNSEC, 65280) {
			for _, variant := range []int{0, 2 | 32, 2 | 4 | 32, 2 | 4 | 16, 2 | 4 | 8 | 48} {
				all++
				if compareFast(t, s, queryFor(t, name, typ, variant)) {
					took++
				}
			}
		}
	}
	if took < all/2 {
		t.Errorf("%d of %d queries took the fast path", took, all)
	}
}

// The records that ask the parent zone to delete its DS records are those of RFC 8078 section 4,
// byte for byte.
func TestDeleteDSKeyRequestsDeletion(t *testing.T) {
	zones := benchZones()
	zones[0].Keys = testKeys(t)
	zones[0].Keys[0].DeleteDS = true
	ix := mustIndex(t, zones)
	for typ, want := range map[uint16][]byte{dns.TypeCDS: {0, 0, 0, 0, 0}, dns.TypeCDNSKEY: {0, 0, 3, 0, 0}} {
		a := resolve(ix, 0, newQuestion("example.test.", typ), true)
		if len(a.answer) != 2 {
			t.Fatalf("%s: %v", typeName(typ), a.answer)
		}
		packed := make([]byte, 512)
		n, err := dns.PackRR(a.answer[0], packed, 0, nil, false)
		if err != nil || !bytes.Equal(packed[n-len(want):n], want) {
			t.Errorf("%s: %x, %v", a.answer[0], packed[:n], err)
		}
	}
}

// A managed name that has lost all its records gets a placeholder, and its NSEC record must not
// list a denied type. This includes TXT, which is the usual type of the placeholder.
func TestNSECOmitsWithdrawnTXT(t *testing.T) {
	at := time.Date(2026, 12, 17, 10, 0, 0, 0, time.UTC)
	pg1 := Target{
		Name:    "pg1",
		Addrs:   []netip.Addr{netip.MustParseAddr("192.0.2.1")},
		Fenced:  true,
		Records: map[string]string{"note TXT": "here", "note MX": "1 mail"},
	}
	cluster := ClusterView{Name: "pg", Zone: "example.test", Members: []Target{pg1}}
	pool := PoolView{
		Name:       "texts",
		Record:     "texts",
		Zone:       "example.test",
		AllTargets: []PoolTarget{{Name: "a", Records: map[string]string{"TXT": "a", "MX": "1 a"}}},
	}
	ix := mustCompile(t, buildAt(t, 42,
		[]ZoneSpec{{Name: "example.test", NS: []NameServer{{Name: "ns"}}, Keys: testKeys(t), SignedAt: at}},
		[]ClusterView{cluster}, pool))
	for _, name := range []string{"note.primary.pg.example.test.", "texts.example.test."} {
		for _, typ := range []uint16{dns.TypeTXT, dns.TypeMX, dns.TypeA} {
			a := resolve(ix, 0, newQuestion(name, typ), true)
			for _, rr := range a.authority {
				if nsec, ok := rr.(*dns.NSEC); ok && len(a.answer) == 0 && slices.Contains(nsec.TypeBitMap, typ) {
					t.Errorf("%s %s: denied by %s", name, typeName(typ), nsec)
				}
			}
		}
	}
}

// In random signed zones, the NSEC record of a name lists a type exactly if the answer has records
// of that type.
func TestNSECMatchesAnswersInRandomZones(t *testing.T) {
	g := newGenerator(t)
	declared := []string{"TXT", "MX", "x TXT", "x MX", "x HTTPS", "y CNAME", "_z._tcp SRV"}
	values := map[string]string{"TXT": "text", "MX": "1 mail", "HTTPS": "1 .", "CNAME": "mail", "SRV": "0 0 1 mail"}
	data := func() map[string]string {
		out := map[string]string{}
		for _, d := range declared {
			if g.IntN(3) == 0 {
				out[d] = values[d[strings.LastIndex(d, " ")+1:]]
			}
		}
		return out
	}
	denied := 0
	for range 60 {
		zones, clusters := g.randomState()
		zones[0].Keys, zones[0].SignedAt = testKeys(t), time.Now()
		for i := range clusters {
			for j := range clusters[i].Members {
				clusters[i].Members[j].Records = data()
			}
		}
		var pools []PoolView
		for i := range 3 {
			p := PoolView{
				Name:          fmt.Sprint("p", i),
				Record:        fmt.Sprint("p", i),
				Zone:          "example.test",
				Policy:        g.randomPolicy(),
				RoutingPolicy: []RoutingPolicy{RoutingUniform, RoutingWeighted}[g.IntN(2)],
			}
			for j := range 3 {
				p.AllTargets = append(p.AllTargets, PoolTarget{
					Name:    fmt.Sprint(j),
					Addrs:   g.randomAddrs(),
					Fenced:  g.IntN(3) == 0,
					Records: data(),
				})
			}
			p.Targets, p.LastTargets = p.AllTargets[:g.IntN(4)], p.AllTargets[g.IntN(4):]
			pools = append(pools, p)
		}
		view, _ := Build(1, zones, clusters, pools...)
		ix := mustCompile(t, view)
		for name := range ix.zones["example.test."].nodesByName() {
			for _, typ := range []uint16{
				dns.TypeA, dns.TypeAAAA, dns.TypeTXT, dns.TypeMX, dns.TypeHTTPS, dns.TypeCNAME, dns.TypeSRV,
			} {
				a := resolveFor(ix, 0, newQuestion(name, typ), true, testClient)
				if a.rcode != dns.RcodeSuccess {
					continue
				}
				last := name // last is the end of the alias chain.
				for _, rr := range a.answer {
					if alias, ok := rr.(*dns.CNAME); ok && typ != dns.TypeCNAME {
						last = fqdn(alias.Target)
					}
				}
				proof := ix.zones["example.test."].nodeByName(last).findSet(dns.TypeNSEC)
				if proof == nil {
					if len(a.answer) == 0 &&
						slices.ContainsFunc(a.authority, func(rr dns.RR) bool {
							return rr.Header().Rrtype == dns.TypeNSEC
						}) {
						denied++
					}
					continue // The name is an empty non-terminal.
				}
				types := proof.rrs[0].(*dns.NSEC).TypeBitMap
				has := slices.ContainsFunc(a.answer, func(rr dns.RR) bool { return rr.Header().Rrtype == typ })
				if !has {
					denied++
				}
				deniesDespiteCNAME := !has && typ != dns.TypeCNAME && slices.Contains(types, dns.TypeCNAME)
				if has != slices.Contains(types, typ) || deniesDespiteCNAME {
					t.Fatalf("%s %s: %v, and the proof is %s\n%+v\n%+v",
						name, typeName(typ), a.answer, proof.rrs[0], clusters, pools)
				}
			}
		}
	}
	if denied < 1000 {
		t.Errorf("only %d denials were seen", denied)
	}
}
