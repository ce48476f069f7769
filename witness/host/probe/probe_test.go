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

// signalLog is an in-memory Raft log with helpers that inspect the reports of a witness.
type signalLog struct {
	*memlog.Node
	t *testing.T
}

// observeCount returns the number of Observe entries in the log.
func (l *signalLog) observeCount() int { return len(memlog.Commands[host.Observe](l.Node)) }

// ownSignal returns the signal that w1 has reported for h1, or the zero value.
func (l *signalLog) ownSignal(kind string) host.Signal {
	for _, s := range l.State().Host("h1").Signals {
		if s.Kind == kind && s.Witness == "w1" {
			return s
		}
	}
	return host.Signal{}
}

// expectSignalAfter sleeps for d, and then fails the test unless the Down flag of w1's signal for
// h1 equals down.
func (l *signalLog) expectSignalAfter(d time.Duration, kind string, down bool, failureMessage string) {
	l.t.Helper()
	time.Sleep(d)
	if l.ownSignal(kind).Down != down {
		l.t.Fatal(failureMessage)
	}
}

// fakeNetwork is the network that the probes see.
type fakeNetwork struct {
	mu                sync.Mutex
	open              map[string]bool
	conns             map[string]int
	reportedConnected bool
	err               error // err makes every dial fail if it is set.

	overload OverloadTracker
}

func (w *fakeNetwork) dial(_ context.Context, _, addr string) (net.Conn, error) {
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

func (w *fakeNetwork) SessionChanges() map[string]bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	was := w.reportedConnected
	w.reportedConnected = w.conns["10.0.0.1"] > 0
	if w.reportedConnected == was {
		return nil
	}
	return map[string]bool{"10.0.0.1": w.reportedConnected}
}

func (w *fakeNetwork) withLock(f func()) {
	w.mu.Lock()
	f()
	w.mu.Unlock()
}

const (
	restAPI = "10.0.0.1:8008"
	sql     = "10.0.0.1:5432"
)

// withReporter runs a Reporter for one host with one member, and calls check in the same synctest
// bubble.
func withReporter(t *testing.T, check func(l *signalLog, w *fakeNetwork)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		l := &signalLog{memlog.New(), t}
		w := &fakeNetwork{open: map[string]bool{restAPI: true, sql: true}, conns: map[string]int{"10.0.0.1": 2}}
		l.Must(t, singleMemberCommands("10.0.0.1", `{"role":"master","state":"running","api_url":"http://`+restAPI+
			`/patroni","conn_url":"postgres://`+sql+`/postgres"}`)...)
		w.overload.State = l.State
		r := &Reporter{Node: l, Overload: &w.overload, Sessions: w, Dial: w.dial, Log: slog.New(slog.DiscardHandler)}
		must.Run(t, r.Run)
		time.Sleep(15 * time.Second) // Wait until the link has been measured.
		check(l, w)
	})
}

func TestHealthyHostCostsOneEntry(t *testing.T) {
	withReporter(t, func(l *signalLog, _ *fakeNetwork) {
		time.Sleep(time.Hour)
		if s := l.ownSignal(host.SignalSession); s.Down || s.Kind == "" {
			t.Errorf("session: %+v, want a known connection", s)
		}
		if l.ownSignal(host.SignalReach).Kind != "" || l.observeCount() != 1 {
			t.Errorf("a healthy host cost %d entries in an hour, want 1 (its session)", l.observeCount())
		}
	})
}

func TestHostIsUnreachableOnlyIfNoServiceResponds(t *testing.T) {
	withReporter(t, func(l *signalLog, w *fakeNetwork) {
		w.withLock(func() { w.open[sql] = false })
		l.expectSignalAfter(time.Minute, host.SignalReach, false, "a host whose Patroni answers is called unreachable")
		w.withLock(func() { w.open[restAPI] = false })
		l.expectSignalAfter(900*time.Millisecond, host.SignalReach, false,
			"called unreachable after fewer than three rounds")
		l.expectSignalAfter(time.Second, host.SignalReach, true, "three failed rounds are no sign")
		w.withLock(func() { w.open[restAPI] = true })
		l.expectSignalAfter(time.Second, host.SignalReach, false,
			"a host that answers again is still called unreachable")
	})
}

func TestFencedHostThatAnswersIsRunning(t *testing.T) {
	withReporter(t, func(l *signalLog, w *fakeNetwork) {
		l.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
		w.withLock(func() { w.open = map[string]bool{} })
		l.expectSignalAfter(5*time.Second, host.SignalReach, true, "the host is not reported as unreachable")
		s := l.State()
		if c := s.Cluster(s.Placements["h1"].Cluster); c.Primary != "" {
			l.ExpireLease(t, c.PrimaryLease)
		}
		confirm := cluster.Request{Kind: cluster.RequestConfirmOff, Host: "h1", By: "anna", Reason: "a test"}
		l.Must(t, cluster.RequestCmd{Request: confirm})
		l.Must(t, cluster.DecisionCmd{Decision: *witness.Decide(l.View())})
		time.Sleep(time.Minute)
		if !l.State().Host("h1").IsOff() {
			t.Fatal("an unreachable host does not count as off")
		}
		w.withLock(func() { w.open[restAPI] = true })
		time.Sleep(time.Minute)
		if l.State().Host("h1").IsOff() {
			t.Error("a host that accepts connections still counts as off")
		}
	})
}

func TestDownIsAssertedAgain(t *testing.T) {
	withReporter(t, func(l *signalLog, w *fakeNetwork) {
		w.withLock(func() { w.open = map[string]bool{} })
		time.Sleep(3 * time.Second)
		before := l.observeCount()
		time.Sleep(10 * host.SignalRefreshInterval)
		if again := l.observeCount() - before; again < 8 || again > 12 {
			t.Errorf("asserted again %d times in ten intervals", again)
		}
	})
}

func TestSessionLostAfterGrace(t *testing.T) {
	withReporter(t, func(l *signalLog, w *fakeNetwork) {
		w.withLock(func() { w.conns = nil })
		time.Sleep(500 * time.Millisecond)
		w.withLock(func() { w.conns = map[string]int{"10.0.0.1": 1} })
		l.expectSignalAfter(5*time.Second, host.SignalSession, false, "a client that only reconnected is called gone")
		w.withLock(func() { w.conns = nil })
		l.expectSignalAfter(2*time.Second, host.SignalSession, true, "a client without connections is not called gone")
	})
}

func TestReportsWhatItMissedWhileCutOff(t *testing.T) {
	withReporter(t, func(l *signalLog, w *fakeNetwork) {
		l.SetIsolated(true)
		w.withLock(func() { w.open = map[string]bool{} })
		time.Sleep(5 * time.Second)
		l.SetIsolated(false)
		l.expectSignalAfter(time.Second, host.SignalReach, true,
			"what happened while cut off is not reported afterwards")
	})
}

func TestMemberWithoutKeyIsNotProbed(t *testing.T) {
	withReporter(t, func(l *signalLog, w *fakeNetwork) {
		w.withLock(func() { w.open = map[string]bool{} })
		l.Must(t, cluster.Txn{Req: kv.DeleteTxn(kv.DeleteRequest{Key: []byte("/service/demo/members/pg1")})})
		time.Sleep(10 * time.Second)
		if l.ownSignal(host.SignalReach).Kind != "" {
			t.Error("a host without a reporting member got a verdict")
		}
	})
}

// singleMemberCommands returns the commands that configure the cluster demo with pg1 on h1 at the
// address, and write the member key of pg1.
func singleMemberCommands(address, key string) []entry.Command {
	return []entry.Command{
		witness.Configure{Config: witness.Config{
			Hosts: []host.Host{{Name: "h1", Addresses: []string{address}}},
			Clusters: []cluster.ClusterSpec{
				{
					Name:    "demo",
					Kind:    patroni.Name,
					Fencing: cluster.FencingNone,
					Members: []cluster.MemberSpec{{Name: "pg1", Host: "h1"}},
				},
			},
		}},
		memlog.PutDemoKey("members/pg1", key, 0),
	}
}
