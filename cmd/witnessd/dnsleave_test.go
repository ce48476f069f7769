package main

import (
	"bytes"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"quorate/dnsfailover/parent"
	"quorate/witness"
	"quorate/witness/httpapi"
	"quorate/witness/zone/view"
)

// A zone leaves DNSSEC when each server of its parent has forgotten its DS record, and a day later: until then it
// is signed, and asks for that. A roll-over asks for the new key alone.
func TestZoneLeavesDNSSEC(t *testing.T) {
	log := foreignLog{httpapi.NewMemory(httpapi.NodeInfo{Name: "w1", Quorum: true, Term: 1})}
	propose := func(c witness.Command) {
		t.Helper()
		if _, err := log.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	propose(witness.Bootstrap{ClusterID: 1, Level: witness.Level})
	var told bytes.Buffer
	keys := &zoneKeys{node: log, seal: clearSeal{}, log: slog.New(slog.NewTextHandler(&told, nil)), name: "w1", parent: parent.Asker{Dial: new(net.Dialer).DialContext}}
	builder := &view.Builder{Open: keys.open}
	ask := func(parents ...string) {
		t.Helper()
		propose(witness.Configure{Config: witness.Config{Zones: []witness.ZoneSpec{{Name: "a.test", Parent: parents, NS: []witness.NameServer{{Name: "ns", Address: "127.0.0.1"}}}}}})
		clear(keys.asked)
		keys.askParents(t.Context())
	}
	shows := func(when, cds string) { // "unsigned", or what the zone asks of its parent
		t.Helper()
		if err := keys.look(t.Context()); err != nil {
			t.Fatal(err)
		}
		view, err := builder.View(log.State())
		if err != nil {
			t.Fatal(err)
		}
		server, got := serveView(t, view), []string{}
		set, by := signedSet(t, server, dns.TypeDNSKEY, nil)
		if len(by) == 0 {
			got = append(got, "unsigned")
		}
		public := []*dns.DNSKEY{}
		for _, rr := range set {
			public = append(public, rr.(*dns.DNSKEY))
		}
		set, _ = signedSet(t, server, dns.TypeCDS, public)
		for _, rr := range set {
			got = append(got, strings.Fields(rr.String())[4])
		}
		if strings.Join(got, " ") != cds {
			t.Fatalf("%s: %v, want %q\n%s", when, got, cds, told.String())
		}
	}
	add := func() witness.ZoneKey {
		t.Helper()
		k, err := keys.create("a.test", false)
		if err != nil {
			t.Fatal(err)
		}
		propose(witness.AddZoneKey{Key: k, By: "anna"})
		log.Advance(3 * time.Hour)
		return k
	}
	none := parentWith(t, 3600)
	ask(none)
	first := add()
	shows("a new key", first.ID)
	one := parentWith(t, 48*3600, first.DS)
	ask(one)
	second := add()
	shows("a roll-over", second.ID)

	propose(witness.MoveZoneKey{Zone: "a.test.", ID: first.ID, Stage: witness.KeyEnding, By: "anna"})
	shows("ordered", "0")
	ask(none, one)
	log.Advance(100 * time.Hour)
	shows("one server has a DS record", "0")
	if !strings.Contains(told.String(), "it still has DS records: "+first.ID) {
		t.Errorf("nobody is told why: %s", told.String())
	}
	ask(none, none)
	log.Advance(47 * time.Hour) // the last one could be kept for two days
	shows("forgotten by the parent zone, not by all", "0")
	ask(none, one)
	log.Advance(100 * time.Hour)
	shows("one server has a DS record again", "0")
	ask(none, none)
	ask(none, "127.0.0.1:1") // nobody knows: that is no DS record
	log.Advance(47 * time.Hour)
	shows("forgotten by the parent zone once more", "0")
	log.Advance(time.Hour)
	shows("forgotten", "unsigned")
}
