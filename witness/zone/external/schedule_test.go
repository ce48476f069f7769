package external

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/zone"
)

// Records that keep failing do not delay a record that must change now. A repeated failure with
// varying text does not add a log entry each time.
func TestExternalRecordsTakeTurns(t *testing.T) {
	l := memlog.New()
	cfg := witness.Config{
		Zones: []zone.ZoneSpec{{Name: "a.test", NS: []zone.NameServer{{Name: "ns", Address: "127.0.0.1"}}}},
		Pools: []pool.PoolSpec{
			{
				Name:    "web",
				Zone:    "a.test",
				Check:   pool.CheckSpec{Kind: pool.CheckNone},
				Targets: []pool.TargetSpec{{Name: "a", Addresses: []string{"192.0.2.1"}, Priority: 1}},
			},
		},
		Providers: []zone.Provider{{Name: "p", Driver: "powerdns"}, {Name: "q", Driver: "powerdns"}},
	}
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		cfg.ExternalRecords = append(cfg.ExternalRecords, zone.ExternalSpec{
			Name:     name,
			Zone:     "corp.test",
			Record:   name,
			Provider: "p",
			Pool:     "web",
		})
	}
	cfg.ExternalRecords[4].Provider = "q"
	l.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	l.Must(t, witness.Configure{Config: cfg})
	for _, plan := range l.State().DueExternalUpdates() {
		l.Must(t, plan)
	}
	now := time.Now()
	f := &Updater{Node: l, busy: map[string]bool{"provider q": true}, retryAt: map[string]time.Time{
		"a": now.Add(-time.Second), "b": now.Add(-2 * time.Second), "c": now.Add(-time.Hour), "d": now.Add(time.Second),
	}}
	turn := func(want string) {
		t.Helper()
		got := f.selectRecords(l.State(), now)
		if len(got) != 1 || got["provider p"].Name != want {
			t.Fatalf("the turn is of %v, want %s", got, want)
		}
	}
	turn("c")
	for name, record := range l.State().ExternalRecords() {
		if name == "c" {
			l.Must(t, zone.ExternalUpdateResult{Name: "c", Index: record.Index, OK: true, By: "w1"})
		}
	}
	turn("b") // Record c is written, so it is checked again only when nothing else is due.

	attempts := 0
	f.Log = slog.New(slog.DiscardHandler)
	f.DecryptSettings = func(string, map[string]string) (map[string]string, error) {
		attempts++
		return nil, fmt.Errorf("from port %d", attempts)
	}
	before := l.State().Index
	for i := range 5 {
		record := f.selectRecords(l.State(), now)["provider p"]
		if a := f.attemptWrite(t.Context(), record, l.State().Config.Provider("p"), i == 0); a.reportedFailure != (i ==
			0) || a.recordDelay == 0 {
			t.Errorf("attempt %d: %+v", i, a)
		}
	}
	if got := l.State().Index - before; got != 1 {
		t.Errorf("%d entries for one failure", got)
	}

	record := f.selectRecords(l.State(), now)["provider p"]
	l.SetIsolated(true)
	if a := f.attemptWrite(t.Context(), record, l.State().Config.Provider("p"), true); a.recordDelay == 0 {
		t.Errorf("a leader that cannot prove that it leads tries again without a pause: %+v", a)
	}
	l.SetIsolated(false)
	if err := f.checkMayWrite(t.Context(), record); err != nil {
		t.Error(err)
	}
	l.Must(t, zone.ExternalUpdate{Name: record.Name, BaseIndex: record.Index, Values: []string{"192.0.2.9"}})
	if err := f.checkMayWrite(t.Context(), record); !errors.Is(err, errSuperseded) {
		t.Errorf("a plan that was replaced while it was under way: %v", err)
	}

	// The pool has changed, and the new updates are not in the log yet. The old updates may name
	// targets that are down or fenced.
	record = f.selectRecords(l.State(), now)["provider p"]
	l.Must(t, pool.Decision{Pool: "web", BaseVersion: l.State().Pool("web").Version})
	if got := f.selectRecords(l.State(), now); len(got) > 0 {
		t.Errorf("an outdated plan has its turn: %v", got)
	}
	if err := f.checkMayWrite(t.Context(), record); !errors.Is(err, errSuperseded) {
		t.Errorf("a plan that became outdated while it was under way: %v", err)
	}
}
