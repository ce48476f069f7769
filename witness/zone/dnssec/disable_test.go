package dnssec

import (
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/witness/zone"
)

// DNSSEC is disabled at least a day after all servers of the parent zone have removed the DS
// record. Until then the zone stays signed and requests the removal. During a rollover, the zone
// requests a DS record for the new key only.
func TestZoneLeavesDNSSEC(t *testing.T) {
	z := newZone(t)
	expectCDS := func(when, cds string) { // cds is "unsigned", or the key tags in the CDS records.
		t.Helper()
		z.runDueJobs()
		server, got := startServer(t, z.State()), []string{}
		set, by := querySignedSet(t, server, dns.TypeDNSKEY, nil)
		if len(by) == 0 {
			got = append(got, "unsigned")
		}
		set, _ = querySignedSet(t, server, dns.TypeCDS, set)
		for _, rr := range set {
			got = append(got, strings.Fields(rr.String())[4])
		}
		if strings.Join(got, " ") != cds {
			t.Fatalf("%s: %v, want %q\n%s", when, got, cds, z.logOutput.String())
		}
	}
	none := startParentServer(t, 3600)
	z.pollParents(none)
	first := z.addReadyKey()
	expectCDS("a new key", first.ID)
	one := startParentServer(t, 48*3600, first.DS)
	z.pollParents(one)
	second := z.addReadyKey()
	expectCDS("a roll-over", second.ID)

	z.propose(zone.AdvanceZoneKey{Zone: "a.test.", ID: first.ID, Stage: zone.KeyEnding, By: "anna"})
	expectCDS("ordered", "0")
	z.pollParents(none, one)
	z.Advance(100 * time.Hour)
	expectCDS("one server has a DS record", "0")
	if !strings.Contains(z.logOutput.String(), "the server still has DS records for these key tags: "+first.ID) {
		t.Errorf("the log does not give the reason: %s", z.logOutput.String())
	}
	z.pollParents(none, none)
	z.Advance(47 * time.Hour) // The last DS record may be cached for two days.
	expectCDS("forgotten by the parent zone, not by all", "0")
	z.pollParents(none, one)
	z.Advance(100 * time.Hour)
	expectCDS("one server has a DS record again", "0")
	z.pollParents(none, none)
	z.pollParents(none, "127.0.0.1:1") // An unreachable server does not count as having a DS record.
	z.Advance(47 * time.Hour)
	expectCDS("forgotten by the parent zone once more", "0")
	z.Advance(time.Hour)
	expectCDS("forgotten", "unsigned")
}
