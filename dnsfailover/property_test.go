package dnsfailover

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
)

var seedFlag = flag.Uint64("seed", 0, "seed of the random tests (0 picks a new seed)")

// generator creates random states from a few hosts and addresses, so that they often collide.
type generator struct{ *rand.Rand }

// newGenerator returns a generator with the seed from the -seed flag, or with a new seed, which it
// logs.
func newGenerator(t *testing.T) generator {
	seed := *seedFlag
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("replay with -seed %d", seed)
	return generator{rand.New(rand.NewPCG(seed, 0))}
}

func (g generator) randomAddr() netip.Addr {
	if g.IntN(3) == 0 {
		return netip.AddrFrom16([16]byte{0x20, 1, 0xd, 0xb8, 15: byte(g.IntN(8))})
	}
	return netip.AddrFrom4([4]byte{10, 0, 0, byte(g.IntN(12))})
}

func (g generator) randomAddrs() (out []netip.Addr) {
	for range g.IntN(3) {
		out = append(out, g.randomAddr())
	}
	return out
}

func (g generator) randomTarget() Target {
	name := fmt.Sprintf("h%d", g.IntN(5))
	return Target{
		Name:    name,
		Addrs:   g.randomAddrs(),
		Fenced:  g.IntN(4) == 0,
		Port:    uint16(g.IntN(3)),
		Records: map[string]string{"MX": "1 " + name},
	}
}

func (g generator) randomTargets() (out []Target) {
	for range g.IntN(4) {
		out = append(out, g.randomTarget())
	}
	return out
}

// optionalTarget returns a random target, or nil in one of three cases.
func (g generator) optionalTarget() *Target {
	if g.IntN(3) == 0 {
		return nil
	}
	return new(g.randomTarget())
}

func (g generator) randomPolicy() RolePolicy {
	all := []Policy{"", PolicyNoData, PolicyServFail, PolicyLastGood, PolicyFixed}
	return RolePolicy{
		WhenEmpty: all[g.IntN(len(all))], WhenStale: all[g.IntN(len(all))],
		MaxStale: time.Duration(g.IntN(3)) * time.Minute, Fallback: g.randomAddrs(),
	}
}

// randomState returns one zone with random static records, and one to three random clusters.
func (g generator) randomState() ([]ZoneSpec, []ClusterView) {
	zone := ZoneSpec{
		Name: "example.test",
		NS:   []NameServer{{Name: "ns1", Addrs: g.randomAddrs()}, {Name: "ns.other.test."}},
	}
	for i := range 6 {
		rs := RRset{Name: fmt.Sprintf("s%d", i), Type: dns.TypeA}
		if addr := g.randomAddr(); addr.Is4() {
			rs.Values = []string{addr.String()}
		} else {
			rs.Type, rs.Values = dns.TypeHTTPS, []string{fmt.Sprintf(`1 . ipv6hint="%s"`, addr)}
		}
		zone.Records = append(zone.Records, rs)
	}
	zone.Records = append(zone.Records, RRset{Name: "*", Type: dns.TypeCNAME, Values: []string{"primary.c0"}})
	var clusters []ClusterView
	for i := range 1 + g.IntN(3) {
		clusters = append(clusters, ClusterView{
			Name:          fmt.Sprintf("c%d", i),
			Zone:          "example.test",
			Epoch:         g.Uint64N(9),
			Primary:       g.optionalTarget(),
			LastPrimary:   g.optionalTarget(),
			Replicas:      g.randomTargets(),
			LastReplicas:  g.randomTargets(),
			Members:       g.randomTargets(),
			PrimaryPolicy: g.randomPolicy(),
			ReplicaPolicy: g.randomPolicy(),
		})
	}
	return []ZoneSpec{zone}, clusters
}

// No answer names a fenced target. The test queries every name of random states for many types,
// with and without quorum contact.
func TestNoAnswerNamesAFencedTarget(t *testing.T) {
	g := newGenerator(t)
	fencedStates, addresses := 0, 0
	for range 300 {
		zones, clusters := g.randomState()
		view, _ := Build(1, zones, clusters) // Invalid configurations are part of the test.
		ix := mustCompile(t, view)
		check := newFenceCheck(clusters)
		if len(check.addrs) > 0 {
			fencedStates++
		}
		names := slices.AppendSeq([]string{"nothing.at.all.example.test."},
			maps.Keys(ix.zones["example.test."].nodesByName()))
		slices.Sort(names)
		for _, name := range names {
			for _, typ := range []uint16{
				dns.TypeA, dns.TypeAAAA, dns.TypeTXT, dns.TypeSRV, dns.TypeHTTPS, dns.TypeNS, dns.TypeANY, dns.TypeMX,
			} {
				for _, age := range []time.Duration{0, 5 * time.Second, time.Hour} {
					a := resolve(ix, age, newQuestion(name, typ), false)
					addresses += check.checkAnswer(t, name, typ, a)
					if name != names[0] && a.rcode == dns.RcodeNameError {
						t.Errorf("%s %s: NXDOMAIN for a name that exists", name, typeName(typ))
					}
					if a.rcode == dns.RcodeSuccess && len(a.answer)+len(a.authority) == 0 {
						t.Errorf("%s %s: nothing, and no SOA", name, typeName(typ))
					}
				}
			}
		}
		if t.Failed() {
			t.Fatalf("state: %+v\n%+v", zones, clusters)
		}
	}
	if fencedStates < 100 || addresses < 1000 {
		t.Errorf("the test saw %d states with a fenced target and %d addresses: too few to mean anything",
			fencedStates, addresses)
	}
}

// fenceCheck holds the addresses and names that no answer may contain. It is computed independently
// of the code under test.
type fenceCheck struct {
	addrs map[netip.Addr]bool
	names map[string]bool // names holds the fully qualified names of fenced hosts.
}

func newFenceCheck(clusters []ClusterView) fenceCheck {
	c := fenceCheck{map[netip.Addr]bool{}, map[string]bool{}}
	add := func(cluster string, targets ...Target) {
		for _, t := range targets {
			if !t.Fenced {
				continue
			}
			c.names[t.Name+"."+cluster+".example.test."] = true
			for _, a := range t.Addrs {
				c.addrs[a] = true
			}
		}
	}
	for _, v := range clusters {
		add(v.Name, v.Members...)
		add(v.Name, v.Replicas...)
		add(v.Name, v.LastReplicas...)
		for _, t := range []*Target{v.Primary, v.LastPrimary} {
			if t != nil {
				add(v.Name, *t)
			}
		}
	}
	return c
}

// checkAnswer checks that one answer names no fenced host, and returns the number of addresses in
// the answer.
func (c fenceCheck) checkAnswer(t *testing.T, name string, typ uint16, a answer) (addresses int) {
	for _, rr := range slices.Concat(a.answer, a.additional) {
		var addr netip.Addr
		switch rr := rr.(type) {
		case *dns.A:
			addr, _ = netip.AddrFromSlice(rr.A.To4())
		case *dns.AAAA:
			addr, _ = netip.AddrFromSlice(rr.AAAA)
		case *dns.HTTPS:
			addr, _ = netip.AddrFromSlice(rr.Value[0].(*dns.SVCBIPv6Hint).Hint[0])
		case *dns.SRV:
			if c.names[rr.Target] {
				t.Errorf("%s %s names the fenced host %s", name, typeName(typ), rr.Target)
			}
			continue
		case *dns.MX: // The generated MX record of a member contains the member's name.
			host, _, _ := strings.Cut(rr.Mx, ".")
			if _, cluster, _ := strings.Cut(rr.Hdr.Name, "."); c.names[host+"."+cluster] {
				t.Errorf("%s %s has the data of the fenced host %s", name, typeName(typ), host)
			}
			continue
		case *dns.TXT:
			_, primaryTarget, _ := strings.Cut(rr.Txt[0], "primary=")
			_, cluster, _ := strings.Cut(rr.Hdr.Name, "primary.")
			if c.names[primaryTarget+"."+cluster] {
				t.Errorf("%s %s points to the fenced primary %s", name, typeName(typ), primaryTarget)
			}
			continue
		default:
			continue
		}
		addresses++
		if c.addrs[addr] {
			t.Errorf("%s %s names the fenced address %s", name, typeName(typ), addr)
		}
	}
	return addresses
}
