package dnssec

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness/entry"
)

// startParentServer returns the address of a name server for the zone "test" that has the given DS
// records for a.test.
func startParentServer(t *testing.T, ttl int, ds ...string) string {
	t.Helper()
	records := "a NS ns.elsewhere.example.\n"
	for _, text := range ds {
		records += fmt.Sprintf("a %d DS %s\n", ttl, strings.SplitN(text, " DS ", 2)[1])
	}
	l := memlog.New()
	l.Must(t, entry.Bootstrap{ClusterID: 2, Level: entry.MaxFeatureLevel}, configureZone("test", records))
	return startServer(t, l.State())
}

// A key becomes active only when all name servers of the parent zone have its DS record. The old
// key is removed when its DS record has expired from caches.
func TestKeyRolloverWaitsForParentDSRecords(t *testing.T) {
	z := newZone(t)
	expectStages := func(want string) {
		t.Helper()
		var got []string
		for _, k := range z.State().ZoneKeys() {
			got = append(got, k.Stage)
		}
		if strings.Join(got, " ") != want {
			t.Fatalf("the keys are %v, want %s\n%s", got, want, z.logOutput.String())
		}
	}

	first := z.addReadyKey()
	none, one := startParentServer(t, 3600), startParentServer(t, 3600, first.DS)
	z.pollParents(none, one)
	expectStages("ready")
	if !strings.Contains(z.logOutput.String(), "the server has no DS record") {
		t.Errorf("the log does not give the reason: %s", z.logOutput.String())
	}
	z.pollParents(one, "127.0.0.1:1")
	expectStages("ready")
	z.Advance(24 * time.Hour) // The parent zone is queried less often by now.
	z.pollParents(one, "127.0.0.1:1")
	before := z.logOutput.Len()
	z.keys.PollParents(t.Context(), z.View(), z.propose)
	if z.logOutput.Len() != before {
		t.Error("a parent zone that has no DS record for a day is asked again at once")
	}
	z.pollParents(one, one)
	expectStages("active")

	second := z.addReadyKey()
	// The old DS record may be cached for two days.
	z.pollParents(one, startParentServer(t, 48*3600, first.DS))
	expectStages("active ready")
	z.pollParents(one, startParentServer(t, 3600, second.DS))
	expectStages("active ready")
	both := startParentServer(t, 3600, first.DS, second.DS)
	z.pollParents(both, startParentServer(t, 3600, second.DS))
	expectStages("leaving active")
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
