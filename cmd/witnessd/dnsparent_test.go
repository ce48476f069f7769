package main

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"quorate/dnsfailover/parent"
	"quorate/witness"
	"quorate/witness/httpapi"
	"quorate/witness/zone/view"
)

// parentWith returns the address of a name server of the zone "test" with these DS records for a.test.
func parentWith(t *testing.T, ttl int, ds ...string) string {
	t.Helper()
	records := "a NS ns.elsewhere.example.\n"
	for _, text := range ds {
		records += fmt.Sprintf("a %d DS %s\n", ttl, strings.SplitN(text, " DS ", 2)[1])
	}
	s := witness.New()
	for i, c := range []witness.Command{
		witness.Bootstrap{ClusterID: 2, Level: witness.Level},
		witness.Configure{Config: witness.Config{Zones: []witness.ZoneSpec{{Name: "test", Records: records, NS: []witness.NameServer{{Name: "ns", Address: "127.0.0.1"}}}}}},
	} {
		var res witness.Result
		if s, res, _ = s.Apply(witness.Entry{Index: uint64(i + 1), Term: 1, Cmd: c}); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	view, err := new(view.Builder).View(s)
	if err != nil {
		t.Fatal(err)
	}
	return serveView(t, view)
}

// A key is taken to be named by the parent zone when all its name servers name it, and no sooner. The
// old one goes when its DS record is forgotten.
func TestParentIsAsked(t *testing.T) {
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
	ask := func(parents ...string) {
		t.Helper()
		propose(witness.Configure{Config: witness.Config{Zones: []witness.ZoneSpec{{Name: "a.test", Parent: parents, NS: []witness.NameServer{{Name: "ns", Address: "127.0.0.1"}}}}}})
		clear(keys.asked)
		keys.askParents(t.Context())
	}
	ask()
	ready := func() witness.ZoneKey {
		t.Helper()
		k, err := keys.create("a.test", false)
		if err != nil {
			t.Fatal(err)
		}
		propose(witness.AddZoneKey{Key: k, By: "anna"})
		log.Advance(3 * time.Hour)
		if err := keys.look(t.Context()); err != nil {
			t.Fatal(err)
		}
		return k
	}
	stages := func(want string) {
		t.Helper()
		var got []string
		for _, k := range log.State().ZoneKeys() {
			got = append(got, k.Stage)
		}
		if strings.Join(got, " ") != want {
			t.Fatalf("the keys are %v, want %s\n%s", got, want, told.String())
		}
	}

	first := ready()
	none, one := parentWith(t, 3600), parentWith(t, 3600, first.DS)
	ask(none, one)
	stages("ready")
	if !strings.Contains(told.String(), "it has no DS record") {
		t.Errorf("nobody is told why: %s", told.String())
	}
	ask(one, "127.0.0.1:1")
	stages("ready")
	log.Advance(24 * time.Hour) // it is asked less often by now
	ask(one, "127.0.0.1:1")
	before := told.Len()
	keys.askParents(t.Context())
	if told.Len() != before {
		t.Error("a parent zone that has no DS record for a day is asked again at once")
	}
	ask(one, one)
	stages("active")

	second := ready()
	ask(one, parentWith(t, 48*3600, first.DS)) // the old one can be kept for two days
	stages("active ready")
	ask(one, parentWith(t, 3600, second.DS))
	stages("active ready")
	both := parentWith(t, 3600, first.DS, second.DS)
	ask(both, parentWith(t, 3600, second.DS))
	stages("leaving active")
	if k := log.State().ZoneKeys()[0]; k.Until-k.Since != 48*time.Hour {
		t.Errorf("the old key goes after %s", k.Until-k.Since)
	}
	text := ""
	for _, e := range log.State().Events(log.State().LastEvent()) {
		text = e.Text
	}
	if !strings.Contains(text, "says w1, which has asked "+both) {
		t.Errorf("the event is %q", text)
	}
}
