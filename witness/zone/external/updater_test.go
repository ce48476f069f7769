package external

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/libdns/libdns"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/dnsfailover/provider"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/leader"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/zone"
	"github.com/quorate/quorate/witness/zone/view"
)

const secret = "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0"

// checkRecordFollowsPool checks that a record in the provider's zone corp.test follows a pool. It
// also checks that a stale write of a paused leader is either refused or corrected.
func checkRecordFollowsPool(t *testing.T, driver string, settings map[string]string) {
	t.Helper()
	l := memlog.New()
	l.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	l.Must(t, witness.Configure{Config: witness.Config{
		Zones: []zone.ZoneSpec{{Name: "a.test", NS: []zone.NameServer{{Name: "ns", Address: "127.0.0.1"}}}},
		Pools: []pool.PoolSpec{
			{Name: "web", Zone: "a.test", Check: pool.CheckSpec{Kind: pool.CheckNone}, Targets: []pool.TargetSpec{
				{Name: "a", Addresses: []string{"192.0.2.1", "2001:db8::1"}, Priority: 1},
				{Name: "b", Addresses: []string{"192.0.2.2"}, Priority: 2},
			}},
		},
		Providers: []zone.Provider{{Name: "other", Driver: driver, Settings: settings}},
		ExternalRecords: []zone.ExternalSpec{
			{Name: "corp", Zone: "corp.test", Record: "www", Provider: "other", Pool: "web"},
		},
	}})
	plaintext := func(_ string, settings map[string]string) (map[string]string, error) { return settings, nil }
	f := &Updater{
		Node:            l,
		Log:             slog.New(slog.DiscardHandler),
		DecryptSettings: plaintext,
		Dial:            new(net.Dialer).DialContext,
	}
	run := func() (stop func()) {
		return memlog.Go(t, (&leader.Loop{
			Node: l,
			Log:  f.Log,
			Jobs: []leader.Job{{Interval: time.Second, RunOnChange: true, Reconcile: f.Reconcile, Wait: f.Wait}},
		}).Run)
	}
	stop := run()
	at := l.State().Config.Provider("other")
	p := must.Get(provider.Open(at.Driver, at.Settings, f.Dial))(t)
	answers := func() (out []string, err error) {
		found, err := p.GetRecords(t.Context(), "corp.test", "www")
		for _, r := range found {
			out = append(out, r.RR().Data)
		}
		return out, err
	}
	awaitWritten := func(want ...string) *zone.ExternalRecord {
		t.Helper()
		var got []string
		var err error
		for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(20 * time.Millisecond) {
			got, err = answers()
			for _, record := range l.State().ExternalRecords() {
				if err == nil && slices.Equal(got, want) && record.Written {
					return record
				}
			}
		}
		t.Fatalf("the server answers %v (%v), want %v", got, err, want)
		return nil
	}
	old := awaitWritten("192.0.2.1", "2001:db8::1")
	l.Must(t, pool.OverrideRequest{Pool: "web", Target: "a", State: entry.OverrideDown, By: "anna", Reason: "test"})
	awaitWritten("192.0.2.2")
	stop()
	if _, err := f.writeRecord(t.Context(), old, at); err == nil ||
		!strings.Contains(err.Error(), "already has a newer version of the record") {
		t.Errorf("an old plan is written over a new one: %v", err)
	}
	if got, err := answers(); err != nil || !slices.Equal(got, []string{"192.0.2.2"}) {
		t.Errorf("%v %v", got, err)
	}
	if provider.RecheckDelay(driver) == 0 {
		return
	}
	staleRecords := []libdns.Record{
		libdns.TXT{Name: "_quorate.www", Text: fmt.Sprint("quorate entry ", old.Index)},
		libdns.Address{Name: "www", IP: netip.MustParseAddr("192.0.2.1")},
	}
	must.NoError(t, p.ReplaceRecords(t.Context(), "corp.test", nil, staleRecords))
	clear(f.recheckAt) // A new leader would start without these times.
	run()
	awaitWritten("192.0.2.2")
}

// fakePowerDNS stores the record sets of a zone as PowerDNS does. The tests of the driver use the
// real server.
func fakePowerDNS(t *testing.T) http.HandlerFunc {
	type set struct {
		Name       string            `json:"name"`
		Type       string            `json:"type"`
		TTL        int               `json:"ttl"`
		ChangeType string            `json:"changetype,omitempty"`
		Records    []json.RawMessage `json:"records"`
	}
	var mu sync.Mutex
	sets := map[string]set{}
	return func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		var body struct {
			Sets []set `json:"rrsets"`
		}
		if r.Method == "GET" {
			body.Sets = slices.Collect(maps.Values(sets))
			if err := json.NewEncoder(w).Encode(body); err != nil {
				t.Error(err)
			}
			return
		}
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			t.Error(err)
		}
		for _, s := range body.Sets {
			delete(sets, s.Name+s.Type)
			if s.ChangeType == "REPLACE" {
				s.ChangeType = ""
				sets[s.Name+s.Type] = s
			}
		}
		w.WriteHeader(http.StatusNoContent)
	}
}

// PowerDNS has no conditional writes, so the updater must detect and correct a stale write of a
// paused leader.
func TestExternalRecordIsRechecked(t *testing.T) {
	server := httptest.NewServer(fakePowerDNS(t))
	defer server.Close()
	checkRecordFollowsPool(t, "powerdns", map[string]string{"url": server.URL, "token": secret})
}

// The provider is another Quorate installation, which accepts RFC 2136 updates.
func TestExternalRecord(t *testing.T) {
	other := memlog.New("x")
	other.Must(t, entry.Bootstrap{ClusterID: 2, Level: entry.MaxFeatureLevel},
		witness.Configure{
			Config: witness.Config{
				Zones: []zone.ZoneSpec{{Name: "corp.test", NS: []zone.NameServer{{Name: "ns", Address: "127.0.0.1"}}}},
			},
		})
	source := &view.Source{
		Node:       other,
		ContactAge: func() time.Duration { return 0 },
		Builder:    new(view.Builder),
		Log:        slog.New(slog.DiscardHandler),
	}
	writer := &view.Writer{Node: other}
	server, err := dnsfailover.NewServer(dnsfailover.Config{
		Addrs: []string{"127.0.0.1:0"}, Source: source,
		Updates: dnsfailover.UpdateConfig{
			Keys:  []dnsfailover.TSIGKey{{Name: "k", Secret: secret}},
			Write: writer.Write,
		},
	})
	must.NoError(t, err)
	memlog.Go(t, server.Run)
	<-server.Ready()
	checkRecordFollowsPool(t, "rfc2136", map[string]string{
		"server": server.Addrs()[0].String(),
		"key":    "k",
		"secret": secret,
	})
}
