package dnsfailover

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/miekg/dns"
)

// After a failover, each resolver that queries the changed name, or an alias of it, is recorded
// once. Queries for other names are not recorded, and neither are views without a change.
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
		c.Primary = new(newTarget("pg1", primary))
		view := buildAt(t, index, benchZones(), []ClusterView{c}, benchPools()...)
		source.Set(view)
		s.publishView(view)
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
	ask("db.example.test.", "192.0.2.3", 2|32)                // This name is an alias.
	ask("PRIMARY.pg.example.test.", "::ffff:192.0.2.4", 2|64) // This variant may take the slow path.
	ask("mail.example.test.", "192.0.2.5", 2|32)
	for _, sp := range s.Propagation() {
		if sp.Name != "primary.pg.example.test." {
			continue
		}
		var seen []string
		for _, f := range sp.Resolvers {
			seen = append(seen, f.Resolver.String())
		}
		if got := strings.Join(seen, " "); got != "192.0.2.2 192.0.2.3 192.0.2.4" || sp.Index != 44 ||
			sp.PreviousTTL != 5 {
			t.Errorf("%+v", sp)
		}
		return
	}
	t.Errorf("the change is not there: %+v", s.Propagation())
}

// A vacant role is a CNAME, which resolvers cache like an address. Changes to and from it therefore
// report a TTL.
func TestPropagationReportsTTLForVacantRole(t *testing.T) {
	s, _ := fastServer(t, 0)
	for i, primary := range []*Target{nil, new(newTarget("pg1", "10.0.0.9"))} {
		c := benchCluster()
		c.Primary = primary
		s.publishView(buildAt(t, 43+uint64(i), benchZones(), []ClusterView{c}))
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

// The numbers of tracked changes and resolvers are limited.
func TestPropagationIsBounded(t *testing.T) {
	s, _ := fastServer(t, 0)
	for i := range uint64(3 * maxTrackedChanges) {
		c := benchCluster()
		c.Primary = new(newTarget("pg1", fmt.Sprintf("10.0.1.%d", i%200)))
		view := buildAt(t, 100+i, benchZones(), []ClusterView{c})
		s.publishView(view)
	}
	n := s.current.Load().ix.nodesByName()["primary.pg.example.test."]
	for i := range 2 * maxTrackedResolvers {
		n.tracker.Load().recordFetch(netip.AddrFrom4([4]byte{10, 9, byte(i >> 8), byte(i)}))
	}
	got := s.Propagation()
	if len(got) != maxTrackedChanges {
		t.Errorf("%d changes are kept", len(got))
	}
	for _, sp := range got {
		tracker := n.tracker.Load()
		isLatest := sp.Index == tracker.Index && sp.Name == tracker.Name
		isAtLimit := len(sp.Resolvers) == maxTrackedResolvers && sp.OmittedResolvers == maxTrackedResolvers
		if isLatest && !isAtLimit {
			t.Errorf("%d resolvers are kept, %d counted", len(sp.Resolvers), sp.OmittedResolvers)
		}
	}
}
