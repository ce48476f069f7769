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

// Names that fail again and again take no turn from one that has to change now, and another text of the
// same failure is no entry of the log each time.
func TestExternalRecordsTakeTurns(t *testing.T) {
	l := memlog.New()
	cfg := witness.Config{
		Zones:     []zone.ZoneSpec{{Name: "a.test", NS: []zone.NameServer{{Name: "ns", Address: "127.0.0.1"}}}},
		Pools:     []pool.PoolSpec{{Name: "web", Zone: "a.test", Check: pool.CheckSpec{Kind: pool.CheckNone}, Targets: []pool.TargetSpec{{Name: "a", Addresses: []string{"192.0.2.1"}, Priority: 1}}}},
		Providers: []zone.Provider{{Name: "p", Driver: "powerdns"}, {Name: "q", Driver: "powerdns"}},
	}
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		cfg.ExternalRecords = append(cfg.ExternalRecords, zone.ExternalSpec{Name: name, Zone: "corp.test", Record: name, Provider: "p", Pool: "web"})
	}
	cfg.ExternalRecords[4].Provider = "q"
	l.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	l.Must(t, witness.Configure{Config: cfg})
	for _, plan := range l.State().DueExternalUpdates() {
		l.Must(t, plan)
	}
	now := time.Now()
	f := &Updater{Node: l, busy: map[string]bool{"provider q": true}, again: map[string]time.Time{
		"a": now.Add(-time.Second), "b": now.Add(-2 * time.Second), "c": now.Add(-time.Hour), "d": now.Add(time.Second),
	}}
	turn := func(want string) {
		t.Helper()
		got := f.next(l.State(), now)
		if len(got) != 1 || got["provider p"].Name != want {
			t.Fatalf("the turn is of %v, want %s", got, want)
		}
	}
	turn("c")
	for name, item := range l.State().ExternalRecords() {
		if name == "c" {
			l.Must(t, zone.ExternalUpdateResult{Name: "c", Index: item.Index, OK: true, By: "w1"})
		}
	}
	turn("b") // c is written, and only looked at again when there is nothing else

	attempts := 0
	f.Log = slog.New(slog.DiscardHandler)
	f.DecryptSettings = func(string, map[string]string) (map[string]string, error) {
		attempts++
		return nil, fmt.Errorf("from port %d", attempts)
	}
	before := l.State().Index
	for i := range 5 {
		item := f.next(l.State(), now)["provider p"]
		if a := f.try(t.Context(), item, l.State().Config.Provider("p"), i == 0); a.told != (i == 0) || a.pause == 0 {
			t.Errorf("attempt %d: %+v", i, a)
		}
	}
	if got := l.State().Index - before; got != 1 {
		t.Errorf("%d entries for one failure", got)
	}

	item := f.next(l.State(), now)["provider p"]
	l.SetIsolated(true)
	if a := f.try(t.Context(), item, l.State().Config.Provider("p"), true); a.pause == 0 {
		t.Errorf("a leader that cannot prove that it leads tries again without a pause: %+v", a)
	}
	l.SetIsolated(false)
	if err := f.mayWrite(t.Context(), item); err != nil {
		t.Error(err)
	}
	l.Must(t, zone.ExternalUpdate{Name: item.Name, BaseIndex: item.Index, Values: []string{"192.0.2.9"}})
	if err := f.mayWrite(t.Context(), item); !errors.Is(err, errReplaced) {
		t.Errorf("a plan that was replaced while it was under way: %v", err)
	}

	// The pool has moved on, and the new plans are not in the log yet: the old ones name what is down, or off.
	item = f.next(l.State(), now)["provider p"]
	l.Must(t, pool.Decision{Pool: "web", BaseVersion: l.State().Pool("web").Version})
	if got := f.next(l.State(), now); len(got) > 0 {
		t.Errorf("an outdated plan has its turn: %v", got)
	}
	if err := f.mayWrite(t.Context(), item); !errors.Is(err, errReplaced) {
		t.Errorf("a plan that became outdated while it was under way: %v", err)
	}
}
