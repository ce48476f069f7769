package dnssec

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness/entry"
)

// parentWith returns the address of a name server of the zone "test" with these DS records for a.test.
func parentWith(t *testing.T, ttl int, ds ...string) string {
	t.Helper()
	records := "a NS ns.elsewhere.example.\n"
	for _, text := range ds {
		records += fmt.Sprintf("a %d DS %s\n", ttl, strings.SplitN(text, " DS ", 2)[1])
	}
	l := memlog.New()
	l.Must(t, entry.Bootstrap{ClusterID: 2, Level: entry.MaxFeatureLevel}, declare("test", records))
	return serve(t, l.State())
}

// A key is taken to be named by the parent zone when all its name servers name it, and no sooner. The
// old one goes when its DS record is forgotten.
func TestParentIsAsked(t *testing.T) {
	z := newZone(t)
	stages := func(want string) {
		t.Helper()
		var got []string
		for _, k := range z.State().ZoneKeys() {
			got = append(got, k.Stage)
		}
		if strings.Join(got, " ") != want {
			t.Fatalf("the keys are %v, want %s\n%s", got, want, z.told.String())
		}
	}

	first := z.ready()
	none, one := parentWith(t, 3600), parentWith(t, 3600, first.DS)
	z.ask(none, one)
	stages("ready")
	if !strings.Contains(z.told.String(), "the server has no DS record") {
		t.Errorf("nobody is told why: %s", z.told.String())
	}
	z.ask(one, "127.0.0.1:1")
	stages("ready")
	z.Advance(24 * time.Hour) // it is asked less often by now
	z.ask(one, "127.0.0.1:1")
	before := z.told.Len()
	z.keys.PollParents(t.Context(), z.View(), z.propose)
	if z.told.Len() != before {
		t.Error("a parent zone that has no DS record for a day is asked again at once")
	}
	z.ask(one, one)
	stages("active")

	second := z.ready()
	z.ask(one, parentWith(t, 48*3600, first.DS)) // the old one can be kept for two days
	stages("active ready")
	z.ask(one, parentWith(t, 3600, second.DS))
	stages("active ready")
	both := parentWith(t, 3600, first.DS, second.DS)
	z.ask(both, parentWith(t, 3600, second.DS))
	stages("leaving active")
	if k := z.State().ZoneKeys()[0]; k.Until.Sub(k.Since) != 48*time.Hour {
		t.Errorf("the old key goes after %s", k.Until.Sub(k.Since))
	}
	text := ""
	for _, e := range z.State().Events(z.State().LastEventSeq()) {
		text = e.Text()
	}
	if !strings.Contains(text, "w1 (queried "+both+", ") {
		t.Errorf("the event is %q", text)
	}
}
