package probe

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// log is asked what a witness has reported.
type log struct {
	*memlog.Node
	t *testing.T
}

func (l *log) count() int { return len(memlog.Commands[host.Observe](l.Node)) }

// signal is what w1 has said of h1; the zero value if nothing.
func (l *log) signal(kind string) host.Signal {
	for _, s := range l.State().Host("h1").Signals {
		if s.Kind == kind && s.Witness == "w1" {
			return s
		}
	}
	return host.Signal{}
}

// after waits, and wants w1 to say then that h1 is down in this way, or not to say so.
func (l *log) after(d time.Duration, kind string, down bool, otherwise string) {
	l.t.Helper()
	if time.Sleep(d); l.signal(kind).Down != down {
		l.t.Fatal(otherwise)
	}
}

// world is the network that the probes see.
type world struct {
	mu    sync.Mutex
	open  map[string]bool
	conns map[string]int
	told  bool
	err   error // of every dial

	hearing OverloadTracker
}

func (w *world) dial(_ context.Context, _, addr string) (net.Conn, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return nil, w.err
	}
	if !w.open[addr] {
		return nil, syscall.ECONNREFUSED
	}
	a, b := net.Pipe()
	_ = b.Close()
	return a, nil
}

func (w *world) SessionChanges() map[string]bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	was := w.told
	if w.told = w.conns["10.0.0.1"] > 0; w.told == was {
		return nil
	}
	return map[string]bool{"10.0.0.1": w.told}
}

func (w *world) set(f func()) {
	w.mu.Lock()
	f()
	w.mu.Unlock()
}

const (
	restAPI = "10.0.0.1:8008"
	sql     = "10.0.0.1:5432"
)

// watch runs a reporter over one host with one member and calls check in the
// same bubble.
func watch(t *testing.T, check func(l *log, w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		l := &log{memlog.New(), t}
		w := &world{open: map[string]bool{restAPI: true, sql: true}, conns: map[string]int{"10.0.0.1": 2}}
		l.Must(t, oneMember("10.0.0.1", `{"role":"master","state":"running","api_url":"http://`+restAPI+`/patroni","conn_url":"postgres://`+sql+`/postgres"}`)...)
		w.hearing.State = l.State
		r := &Reporter{Node: l, Overload: &w.hearing, Sessions: w, Dial: w.dial, Log: slog.New(slog.DiscardHandler)}
		must.Run(t, r.Run)
		time.Sleep(15 * time.Second) // until the link is known
		check(l, w)
	})
}

func TestHealthyHostCostsOneEntry(t *testing.T) {
	watch(t, func(l *log, _ *world) {
		time.Sleep(time.Hour)
		if s := l.signal(host.SignalSession); s.Down || s.Kind == "" {
			t.Errorf("session: %+v, want a known connection", s)
		}
		if l.signal(host.SignalReach).Kind != "" || l.count() != 1 {
			t.Errorf("a healthy host cost %d entries in an hour, want 1 (its session)", l.count())
		}
	})
}

func TestReachNeedsAllServicesSilent(t *testing.T) {
	watch(t, func(l *log, w *world) {
		w.set(func() { w.open[sql] = false })
		l.after(time.Minute, host.SignalReach, false, "a host whose Patroni answers is called unreachable")
		w.set(func() { w.open[restAPI] = false })
		l.after(900*time.Millisecond, host.SignalReach, false, "called unreachable after fewer than three rounds")
		l.after(time.Second, host.SignalReach, true, "three failed rounds are no sign")
		w.set(func() { w.open[restAPI] = true })
		l.after(time.Second, host.SignalReach, false, "a host that answers again is still called unreachable")
	})
}

func TestFencedHostThatAnswersIsRunning(t *testing.T) {
	watch(t, func(l *log, w *world) {
		l.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
		w.set(func() { w.open = map[string]bool{} })
		l.after(5*time.Second, host.SignalReach, true, "the host is not reported as unreachable")
		s := l.State()
		if c := s.Cluster(s.Placements["h1"].Cluster); c.Primary != "" {
			l.ExpireLease(t, c.PrimaryLease)
		}
		confirm := cluster.Request{Kind: cluster.RequestConfirmOff, Host: "h1", By: "anna", Reason: "a test"}
		l.Must(t, cluster.RequestCmd{Request: confirm})
		l.Must(t, cluster.DecisionCmd{Decision: *witness.Decide(l.View())})
		if time.Sleep(time.Minute); !l.State().Host("h1").IsOff() {
			t.Fatal("a silent host does not count as off")
		}
		w.set(func() { w.open[restAPI] = true })
		if time.Sleep(time.Minute); l.State().Host("h1").IsOff() {
			t.Error("a host that accepts connections still counts as off")
		}
	})
}

func TestDownIsAssertedAgain(t *testing.T) {
	watch(t, func(l *log, w *world) {
		w.set(func() { w.open = map[string]bool{} })
		time.Sleep(3 * time.Second)
		before := l.count()
		time.Sleep(10 * host.SignalRefreshInterval)
		if again := l.count() - before; again < 8 || again > 12 {
			t.Errorf("asserted again %d times in ten intervals", again)
		}
	})
}

func TestSessionLostAfterGrace(t *testing.T) {
	watch(t, func(l *log, w *world) {
		w.set(func() { w.conns = nil })
		time.Sleep(500 * time.Millisecond)
		w.set(func() { w.conns = map[string]int{"10.0.0.1": 1} })
		l.after(5*time.Second, host.SignalSession, false, "a client that only reconnected is called gone")
		w.set(func() { w.conns = nil })
		l.after(2*time.Second, host.SignalSession, true, "a client without connections is not called gone")
	})
}

func TestReportsWhatItMissedWhileCutOff(t *testing.T) {
	watch(t, func(l *log, w *world) {
		l.SetIsolated(true)
		w.set(func() { w.open = map[string]bool{} })
		time.Sleep(5 * time.Second)
		l.SetIsolated(false)
		l.after(time.Second, host.SignalReach, true, "what happened while cut off is not reported afterwards")
	})
}

func TestMemberWithoutKeyIsNotProbed(t *testing.T) {
	watch(t, func(l *log, w *world) {
		w.set(func() { w.open = map[string]bool{} })
		l.Must(t, cluster.Txn{Req: kv.DeleteTxn(kv.DeleteRequest{Key: []byte("/service/demo/members/pg1")})})
		time.Sleep(10 * time.Second)
		if l.signal(host.SignalReach).Kind != "" {
			t.Error("a host without a reporting member got a verdict")
		}
	})
}

// oneMember declares the cluster demo with pg1 on h1 at an address, and gives pg1 its key.
func oneMember(address, key string) []entry.Command {
	return []entry.Command{
		witness.Configure{Config: witness.Config{
			Hosts:    []host.Host{{Name: "h1", Addresses: []string{address}}},
			Clusters: []cluster.ClusterSpec{{Name: "demo", Kind: patroni.Name, Fencing: cluster.FencingNone, Members: []cluster.MemberSpec{{Name: "pg1", Host: "h1"}}}},
		}},
		memlog.PutDemoKey("members/pg1", key, 0),
	}
}
