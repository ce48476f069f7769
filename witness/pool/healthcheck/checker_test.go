package healthcheck

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/zone"
)

func configWithPool(check pool.CheckSpec, addresses ...string) witness.Config {
	return witness.Config{
		Zones: []zone.ZoneSpec{{Name: "a.test", NS: []zone.NameServer{{Name: "ns", Address: "192.0.2.53"}}}},
		Pools: []pool.PoolSpec{
			{Name: "web", Zone: "a.test", Check: check, Targets: []pool.TargetSpec{{Name: "a", Addresses: addresses}}},
		},
	}
}

// testEnv is an in-memory Raft log, and a fake network in which only the addresses in open accept
// connections.
type testEnv struct {
	*memlog.Node
	open sync.Map
}

func newTestEnv(open string) *testEnv {
	l := &testEnv{Node: memlog.New()}
	l.open.Store(open, true)
	return l
}

func (l *testEnv) dial(_ context.Context, _, addr string) (net.Conn, error) {
	if open, _ := l.open.Load(addr); open != true {
		return nil, errors.New("connection refused")
	}
	conn, _ := net.Pipe()
	return conn, nil
}

func (l *testEnv) countReports() int { return len(memlog.Commands[host.Observe](l.Node)) }

// recordedStatus returns the result of w1 for the only target in the state: "up", "down", or "" if
// there is none.
func (l *testEnv) recordedStatus() string {
	results := l.State().Pool("web").Targets[0].Results
	switch {
	case len(results) == 0:
		return ""
	case results[0].Down:
		return "down"
	}
	return "up"
}

func TestCheckerReportsOnlyChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestEnv("10.0.0.1:80")
		c := &Checker{Node: l, Dial: l.dial, Log: slog.New(slog.DiscardHandler)}
		must.Run(t, c.Run)
		l.Must(t, witness.Configure{Config: configWithPool(pool.CheckSpec{Port: 80}, "10.0.0.1", "10.0.0.2")})
		expect := func(after time.Duration, want string, entries int) {
			t.Helper()
			time.Sleep(after)
			if got := l.recordedStatus(); got != want || l.countReports() != entries {
				t.Fatalf("%q in %d entries, want %q in %d", got, l.countReports(), want, entries)
			}
		}
		expect(5*time.Second, "up", 1)
		expect(time.Hour, "up", 1)
		l.open.Store("10.0.0.1:80", false)
		expect(1500*time.Millisecond, "up", 1) // There have been fewer than three failures.
		expect(3*time.Second, "down", 2)
		l.open.Store("10.0.0.2:80", true) // One working address is enough.
		expect(4*time.Second, "up", 3)
		l.SetIsolated(true)
		l.open.Store("10.0.0.2:80", false)
		expect(10*time.Second, "up", 3)
		l.SetIsolated(false)
		expect(2*time.Second, "down", 4)
		l.Must(t, witness.Configure{Config: witness.Config{}, ConfirmedLosses: []string{"web"}})
		time.Sleep(10 * time.Second)
		if l.countReports() != 4 || len(c.watches) != 0 {
			t.Errorf("got %d entries and %d checks after the pool was removed, want 4 and 0",
				l.countReports(), len(c.watches))
		}
	})
}

func TestWebChecks(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/moved":
			http.Redirect(w, r, "http://192.0.2.1/", http.StatusFound)
		case "/bad":
			w.WriteHeader(http.StatusServiceUnavailable)
		case "/slow":
			<-r.Context().Done()
			// A return would send status 200, which a TLS client can still read while it disconnects.
			panic(http.ErrAbortHandler)
		default:
			fmt.Fprintf(w, "host %s is fine", r.Host)
		}
	})
	plain, secure := httptest.NewServer(handler), httptest.NewTLSServer(handler)
	defer plain.Close()
	defer secure.Close()
	for _, tt := range []struct {
		path, text string
		status     int
		want       string // This is part of the expected error, or "" for a healthy target.
	}{
		{"/", "", 0, ""},
		{"/", "host www.a.test is fine", 0, ""},
		{"/", "host www.a.test is fine", 200, ""},
		{"/", "something else", 0, "does not contain"},
		{"/moved", "", 0, ""},
		{"/moved", "", 200, "status 302"},
		{"/bad", "", 0, "status 503"},
		{"/bad", "", 503, ""},
		{"/slow", "", 0, "deadline"},
	} {
		for kind, server := range map[string]*httptest.Server{pool.CheckHTTP: plain, pool.CheckHTTPS: secure} {
			port := server.Listener.Addr().(*net.TCPAddr).Port
			timeout := 20 * time.Second
			if tt.path == "/slow" {
				timeout = 200 * time.Millisecond
			}
			spec := pool.CheckSpec{
				Kind:         kind,
				Port:         uint16(port),
				Path:         tt.path,
				BodyContains: tt.text,
				Status:       tt.status,
				Timeout:      entry.Duration(timeout),
			}
			j := checkJob{spec: withDefaults(spec, "www.a.test"), addresses: []string{"127.0.0.1"}}
			err := j.checkOnce(t.Context(), (&net.Dialer{}).DialContext)
			if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%s %+v: %v", kind, tt, err)
			}
		}
	}
}

// TestCheckerRechecksDisputedTarget checks that another witness's failed check triggers a check at
// once, and not at the end of a long interval.
func TestCheckerRechecksDisputedTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestEnv("10.0.0.1:80")
		c := &Checker{Node: l, Dial: l.dial, Log: slog.New(slog.DiscardHandler)}
		check := pool.CheckSpec{Port: 80, Interval: entry.Duration(time.Hour), Rise: 1, Fall: 1}
		l.Must(t, witness.Configure{Config: configWithPool(check, "10.0.0.1")})
		must.Run(t, c.Run)
		time.Sleep(2 * time.Hour)
		if l.recordedStatus() != "up" {
			t.Fatal("nothing is seen yet")
		}
		l.open.Clear()
		l.Must(t, host.Observe{
			Witness: "w2",
			Items:   []host.Observation{{Kind: host.SignalCheck, Pool: "web", Target: "a", Down: true}},
		})
		time.Sleep(3 * time.Second)
		if l.recordedStatus() != "down" {
			t.Error("the other witness is not followed")
		}
	})
}
