package dnssec

import (
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/witness/zone"
)

// A zone leaves DNSSEC when each server of its parent has forgotten its DS record, and a day later: until then it
// is signed, and asks for that. A roll-over asks for the new key alone.
func TestZoneLeavesDNSSEC(t *testing.T) {
	z := newZone(t)
	shows := func(when, cds string) { // "unsigned", or what the zone asks of its parent
		t.Helper()
		z.look()
		server, got := serve(t, z.State()), []string{}
		set, by := signedSet(t, server, dns.TypeDNSKEY, nil)
		if len(by) == 0 {
			got = append(got, "unsigned")
		}
		set, _ = signedSet(t, server, dns.TypeCDS, set)
		for _, rr := range set {
			got = append(got, strings.Fields(rr.String())[4])
		}
		if strings.Join(got, " ") != cds {
			t.Fatalf("%s: %v, want %q\n%s", when, got, cds, z.told.String())
		}
	}
	none := parentWith(t, 3600)
	z.ask(none)
	first := z.ready()
	shows("a new key", first.ID)
	one := parentWith(t, 48*3600, first.DS)
	z.ask(one)
	second := z.ready()
	shows("a roll-over", second.ID)

	z.propose(zone.AdvanceZoneKey{Zone: "a.test.", ID: first.ID, Stage: zone.KeyEnding, By: "anna"})
	shows("ordered", "0")
	z.ask(none, one)
	z.Advance(100 * time.Hour)
	shows("one server has a DS record", "0")
	if !strings.Contains(z.told.String(), "the server still has DS records: "+first.ID) {
		t.Errorf("nobody is told why: %s", z.told.String())
	}
	z.ask(none, none)
	z.Advance(47 * time.Hour) // the last one could be kept for two days
	shows("forgotten by the parent zone, not by all", "0")
	z.ask(none, one)
	z.Advance(100 * time.Hour)
	shows("one server has a DS record again", "0")
	z.ask(none, none)
	z.ask(none, "127.0.0.1:1") // nobody knows: that is no DS record
	z.Advance(47 * time.Hour)
	shows("forgotten by the parent zone once more", "0")
	z.Advance(time.Hour)
	shows("forgotten", "unsigned")
}
