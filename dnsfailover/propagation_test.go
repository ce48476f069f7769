package dnsfailover

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/miekg/dns"
)

// A failover: who asks for the name, or for an alias of it, is noted once; other names and
// other changes are not.
func TestPropagation(t *testing.T) {
	s, source := fastServer(t, 0)
	udp := overUDP(s)
	ask := func(name, client string, variant int) {
		t.Helper()
		if len(udp(queryFor(t, name, dns.TypeA, variant), netip.MustParseAddr(client))) == 0 {
			t.Fatal("no answer")
		}
	}
	publish := func(index uint64, primary string) {
		t.Helper()
		c := benchCluster()
		c.Primary = new(target("pg1", primary))
		view := buildAt(t, index, benchZones(), []ClusterView{c}, benchPools()...)
		source.Set(view)
		s.publish(view)
	}
	ask("primary.pg.example.test.", "192.0.2.1", 0)
	publish(43, "10.0.0.1")
	if got := s.Propagation(); len(got) != 0 {
		t.Fatalf("nothing changed, and %v is watched", got)
	}
	publish(44, "10.0.0.9")
	ask("primary.pg.example.test.", "192.0.2.2", 2|32)
	ask("primary.pg.example.test.", "192.0.2.2", 2|32)
	publish(45, "10.0.0.9")
	ask("db.example.test.", "192.0.2.3", 2|32)                // an alias
	ask("PRIMARY.pg.example.test.", "::ffff:192.0.2.4", 2|64) // 512 bytes or odd bits: perhaps the slow path
	ask("mail.example.test.", "192.0.2.5", 2|32)
	for _, sp := range s.Propagation() {
		if sp.Name != "primary.pg.example.test." {
			continue
		}
		var seen []string
		for _, f := range sp.Resolvers {
			seen = append(seen, f.Resolver.String())
		}
		if got := strings.Join(seen, " "); got != "192.0.2.2 192.0.2.3 192.0.2.4" || sp.Index != 44 || sp.PreviousTTL != 5 {
			t.Errorf("%+v", sp)
		}
		return
	}
	t.Errorf("the change is not there: %+v", s.Propagation())
}

// A role that nobody has is an alias, which resolvers keep as they keep an address.
func TestPropagationHasTheTTLAroundAVacancy(t *testing.T) {
	s, _ := fastServer(t, 0)
	for i, primary := range []*Target{nil, new(target("pg1", "10.0.0.9"))} {
		c := benchCluster()
		c.Primary = primary
		s.publish(buildAt(t, 43+uint64(i), benchZones(), []ClusterView{c}))
	}
	var ttls []uint32
	for _, sp := range s.Propagation() {
		if sp.Name == "primary.pg.example.test." {
			ttls = append(ttls, sp.PreviousTTL)
		}
	}
	if fmt.Sprint(ttls) != "[5 5]" {
		t.Errorf("the TTLs before the two changes: %v", ttls)
	}
}

// What is kept is bounded, whoever asks.
func TestPropagationIsBounded(t *testing.T) {
	s, _ := fastServer(t, 0)
	for i := range uint64(3 * maxSpreads) {
		c := benchCluster()
		c.Primary = new(target("pg1", fmt.Sprintf("10.0.1.%d", i%200)))
		view := buildAt(t, 100+i, benchZones(), []ClusterView{c})
		s.publish(view)
	}
	n := s.current.Load().ix.names()["primary.pg.example.test."]
	for i := range 2 * maxSpreadSeen {
		n.watch.Load().saw(netip.AddrFrom4([4]byte{10, 9, byte(i >> 8), byte(i)}))
	}
	got := s.Propagation()
	if len(got) != maxSpreads {
		t.Errorf("%d changes are kept", len(got))
	}
	for _, sp := range got {
		if sp.Index == n.watch.Load().Index && sp.Name == n.watch.Load().Name && (len(sp.Resolvers) != maxSpreadSeen || sp.OmittedResolvers != maxSpreadSeen) {
			t.Errorf("%d resolvers are kept, %d counted", len(sp.Resolvers), sp.OmittedResolvers)
		}
	}
}
