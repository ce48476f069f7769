package dnsfailover

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// A managed name that has lost all its records is signed as well: what is denied there is not in the list of what
// there is. TXT is the type that stands for the others, and may be one of them.
func TestWithdrawnTextsAreDenied(t *testing.T) {
	at := time.Date(2026, 12, 17, 10, 0, 0, 0, time.UTC)
	pg1 := Target{Name: "pg1", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}, Fenced: true, Data: map[string]string{"note TXT": "here", "note MX": "1 mail"}}
	cluster := ClusterView{Name: "pg", Zone: "example.test", Members: []Target{pg1}}
	pool := PoolView{Name: "texts", Record: "texts", Zone: "example.test", All: []PoolTarget{{Name: "a", Data: map[string]string{"TXT": "a", "MX": "1 a"}}}}
	view, err := Build(42, []ZoneSpec{{Name: "example.test", NS: []NameServer{{Name: "ns"}}, Keys: testKeys(t), SignedAt: at}}, []ClusterView{cluster}, pool)
	if err != nil {
		t.Fatal(err)
	}
	ix, err := compile(view, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"note.primary.pg.example.test.", "texts.example.test."} {
		for _, typ := range []uint16{dns.TypeTXT, dns.TypeMX, dns.TypeA} {
			a := resolve(ix, 0, dns.Question{Name: name, Qtype: typ, Qclass: dns.ClassINET}, true)
			for _, rr := range a.authority {
				if nsec, ok := rr.(*dns.NSEC); ok && len(a.answer) == 0 && slices.Contains(nsec.TypeBitMap, typ) {
					t.Errorf("%s %s: denied by %s", name, typeName(typ), nsec)
				}
			}
		}
	}
}

// Whatever a signed zone has lost or been given: an answer without records has a proof that says so, and one with
// records of a type that the proof knows.
func TestDenialsAreTrueAtRandom(t *testing.T) {
	seed := *seedFlag
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("replay with -seed %d", seed)
	g := gen{rand.New(rand.NewPCG(seed, 0))}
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
		zones, clusters := g.state()
		zones[0].Keys, zones[0].SignedAt = testKeys(t), time.Now()
		for i := range clusters {
			for j := range clusters[i].Members {
				clusters[i].Members[j].Data = data()
			}
		}
		var pools []PoolView
		for i := range 3 {
			p := PoolView{Name: fmt.Sprint("p", i), Record: fmt.Sprint("p", i), Zone: "example.test", Policy: g.policy(), Choice: []Choice{ChoiceSame, ChoiceWeighted}[g.IntN(2)]}
			for j := range 3 {
				p.All = append(p.All, PoolTarget{Name: fmt.Sprint(j), Addrs: g.addrs(), Fenced: g.IntN(3) == 0, Data: data()})
			}
			p.Targets, p.Last = p.All[:g.IntN(4)], p.All[g.IntN(4):]
			pools = append(pools, p)
		}
		view, _ := Build(1, zones, clusters, pools...)
		ix, err := compile(view, nil)
		if err != nil {
			t.Fatal(err)
		}
		for name := range ix.zones["example.test."].names() {
			for _, typ := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeTXT, dns.TypeMX, dns.TypeHTTPS, dns.TypeCNAME, dns.TypeSRV} {
				a := resolveFor(ix, 0, dns.Question{Name: name, Qtype: typ, Qclass: dns.ClassINET}, true, testClient)
				if a.rcode != dns.RcodeSuccess {
					continue
				}
				last := name // of a chain of aliases
				for _, rr := range a.answer {
					if alias, ok := rr.(*dns.CNAME); ok && typ != dns.TypeCNAME {
						last = fqdn(alias.Target)
					}
				}
				proof := ix.zones["example.test."].names()[last].find(dns.TypeNSEC)
				if proof == nil {
					if len(a.answer) == 0 && slices.ContainsFunc(a.authority, func(rr dns.RR) bool { return rr.Header().Rrtype == dns.TypeNSEC }) {
						denied++
					}
					continue // it has nothing but names below it
				}
				types := proof.rrs[0].(*dns.NSEC).TypeBitMap
				has := slices.ContainsFunc(a.answer, func(rr dns.RR) bool { return rr.Header().Rrtype == typ })
				if !has {
					denied++
				}
				if has != slices.Contains(types, typ) || !has && typ != dns.TypeCNAME && slices.Contains(types, dns.TypeCNAME) {
					t.Fatalf("%s %s: %v, and the proof is %s\n%+v\n%+v", name, typeName(typ), a.answer, proof.rrs[0], clusters, pools)
				}
			}
		}
	}
	if denied < 1000 {
		t.Errorf("only %d denials were seen", denied)
	}
}
