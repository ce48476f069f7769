package probe

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/sim"
)

// TestProbesOfAThousand checks that a thousand healthy clusters cost as few connections as two, and
// that all hosts of a cluster with a late renewal are probed at once.
func TestProbesOfAThousand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := memlog.New()
		l.Must(t, sim.ManyClusterCommands(1000)...)
		var dials atomic.Int64
		var cut atomic.Bool
		r := &Reporter{
			Node:     l,
			Sessions: &fakeNetwork{},
			Log:      slog.New(slog.DiscardHandler),
			Dial: func(context.Context, string, string) (net.Conn, error) {
				if dials.Add(1); cut.Load() {
					return nil, syscall.EHOSTUNREACH
				}
				conn, _ := net.Pipe()
				return conn, nil
			},
		}
		go func() { _ = r.Run(t.Context()) }()
		time.Sleep(100 * time.Second) // At startup, every host is probed once.
		dials.Store(0)
		time.Sleep(500 * time.Second)
		if each := dials.Load() / 500; each < 5 || each > 10 {
			t.Errorf("%d connections a second", each)
		}
		cut.Store(true)
		l.Must(t, host.Observe{
			Witness: "w2",
			Items:   []host.Observation{{Cluster: "c500", Kind: host.SignalRenewal, Down: true}},
		})
		time.Sleep(3500 * time.Millisecond) // A link that is seldom probed has a longer timeout.
		for _, name := range []string{"c500a", "c500b"} {
			if !slices.ContainsFunc(l.State().Host(name).Signals, func(s host.Signal) bool { return s.Down }) {
				t.Errorf("nothing is known of %s", name)
			}
		}
		old := &Reporter{
			Node:  l,
			reach: map[string]finding{"c500a": {known: true, down: true}, "c500b": {known: true, down: true}},
		}
		for host, want := range map[string]int{"c500a": 0, "c500b": 1} {
			if said := old.appendHostObservations(nil, l.State(), host, finding{}, time.Now()); len(said) != want {
				t.Errorf("an old probe produced the observations %v, which is not the expected number", said)
			}
		}
	})
}
