package connlimit

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
)

func TestFairQueueTakesTurnsAtEachLevel(t *testing.T) {
	var q fairQueue[string]
	remove := map[string]func() bool{}
	for _, item := range strings.Fields("a/x/1 a/x/2 a/x/3 a/y/1 b/x/1 b/x/2 c/x/1") {
		remove[item] = q.push(strings.Split(item, "/")[:2], item)
	}
	must.Equal(t, remove["c/x/1"](), true, "for an item in the queue")
	var order []string
	for item, ok := q.pop(); ok; item, ok = q.pop() {
		order = append(order, item)
	}
	must.Equal(t, strings.Join(order, " "), "a/x/1 b/x/1 a/y/1 b/x/2 a/x/2 a/x/3", "as the order")
	must.Equal(t, remove["a/x/1"](), false, "for an item that has left the queue")
	must.Equal(t, len(q.branches), 0, "as the number of branches in an empty queue")
}

// talkativeConn is a connection whose client always has data to read.
type talkativeConn struct {
	net.Conn
	remote net.Addr
}

func (c talkativeConn) Read(p []byte) (int, error)  { return len(p), nil }
func (c talkativeConn) Write(p []byte) (int, error) { return len(p), nil }
func (c talkativeConn) Close() error                { return nil }
func (c talkativeConn) RemoteAddr() net.Addr        { return c.remote }

// handshakeFixture simulates the TLS server of one port, in virtual time.
type handshakeFixture struct {
	*Limiter
	running sync.WaitGroup

	mu        sync.Mutex
	completed []string // completed holds the remote addresses in order of completion.
	failed    map[string]error
	rejected  []string
}

func withHandshakeFixture(t *testing.T, test func(t *testing.T, f *handshakeFixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &handshakeFixture{failed: map[string]error{}}
		f.Limiter = &Limiter{
			MaxUnauthenticated: 1000,
			Handshakes:         &HandshakeScheduler{Concurrency: 1},
			IsConfiguredAddr:   func(a netip.Addr) bool { return a.String() == "192.0.2.1" },
			OnReject:           func(remote, _, _ string) { f.rejected = append(f.rejected, remote) },
		}
		test(t, f)
		f.running.Wait()
		time.Sleep(2 * maxHandshakeWait)
		s := f.Handshakes
		s.mu.Lock()
		defer s.mu.Unlock()
		_, hasRegular := s.regular.pop()
		_, hasExcess := s.excess.pop()
		must.Equal(t, s.running, 0, "as the number of turns in an idle scheduler")
		must.Equal(t, hasRegular || hasExcess, false, "for a waiting handshake in an idle scheduler")
		must.Equal(t, s.backlog, 0, "as the backlog of an idle scheduler")
		must.Equal(t, s.excessPacer.isRunning || s.backlogPacer.isRunning, false, "for a timer of an idle scheduler")
	})
}

func (f *handshakeFixture) connect(remote string) (*scheduledConn, *Conn) {
	addr := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(remote))
	conn := &scheduledConn{Conn: talkativeConn{remote: addr}, ctx: context.Background(), limiter: f.Limiter}
	return conn, f.Admit(addr, func() {})
}

// startHandshake reads a ClientHello, computes for the given time and sends a certificate. It
// returns when the handshake computes or waits for a turn.
func (f *handshakeFixture) startHandshake(remote string, work time.Duration) *Conn {
	conn, slot := f.connect(remote)
	f.running.Go(func() {
		defer conn.finish()
		_, err := conn.Read(make([]byte, 1))
		if err == nil {
			time.Sleep(work)
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		if err != nil {
			f.failed[remote] = err
			return
		}
		f.completed = append(f.completed, remote)
		_, _ = conn.Write(make([]byte, 1000))
	})
	synctest.Wait()
	return slot
}

func TestFloodDoesNotDelayAnotherClient(t *testing.T) {
	for name, test := range map[string]struct {
		floodAddr, floodOwner, client string
	}{
		"many addresses against a configured host":       {floodAddr: "198.51.100.%d:1", client: "192.0.2.1:1"},
		"one address against an unfamiliar client":       {floodAddr: "198.51.100.1:%d", client: "192.0.2.7:1"},
		"a configured host against an unfamiliar client": {floodAddr: "192.0.2.1:%d", client: "192.0.2.7:1"},
		"a tenant with many addresses against a configured host": {
			floodAddr: "198.51.100.%d:1", floodOwner: "tenant", client: "192.0.2.1:1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHandshakeFixture(t, func(t *testing.T, f *handshakeFixture) {
				for n := range 200 {
					remote := fmt.Sprintf(test.floodAddr, n+1)
					if test.floodOwner != "" {
						_, slot := f.connect(remote)
						f.Identify(remote, test.floodOwner)
						slot.Release()
					}
					f.startHandshake(remote, time.Millisecond)
				}
				f.startHandshake(test.client, time.Millisecond)
				f.running.Wait()
				must.Equal(t, len(f.completed), 201, "as the number of handshakes with enough CPU time")
				// An unfamiliar client shares the regular handshakes with an unfamiliar flood.
				if place := slices.Index(f.completed, test.client); place > regularBurst+2 {
					t.Errorf("the client had to wait for %d handshakes of the flood", place)
				}
			})
		})
	}
}

func TestHandshakeWithoutATurnIsRejected(t *testing.T) {
	withHandshakeFixture(t, func(t *testing.T, f *handshakeFixture) {
		const work = turnTimePerHandshake * 3 / 4
		last := ""
		for n := range 2 * maxHandshakeWait / work {
			last = fmt.Sprint("192.0.2.1:", int(n)+1)
			f.startHandshake(last, work)
		}
		f.running.Wait()
		must.Equal(t, len(f.completed), int(maxHandshakeWait/work)+1, "as the number of completed handshakes")
		must.Equal(t, errors.Is(f.failed[last], os.ErrDeadlineExceeded), true, "for the error of the last handshake")
		must.Equal(t, len(f.rejected), len(f.failed), "as the number of reported rejections")
	})
}

func TestReleasedConnectionLeavesTheQueue(t *testing.T) {
	withHandshakeFixture(t, func(t *testing.T, f *handshakeFixture) {
		f.startHandshake("192.0.2.1:1", maxTurn/2)
		f.startHandshake("192.0.2.1:2", 0).Release()
		synctest.Wait()
		f.mu.Lock()
		defer f.mu.Unlock()
		must.Equal(t, errors.Is(f.failed["192.0.2.1:2"], net.ErrClosed), true, "for the error of the handshake")
	})
}

func TestBlockedHandshakeLosesItsTurn(t *testing.T) {
	withHandshakeFixture(t, func(t *testing.T, f *handshakeFixture) {
		f.startHandshake("192.0.2.1:1", time.Hour)
		f.startHandshake("192.0.2.1:2", 0)
		f.running.Wait()
		must.Equal(t, fmt.Sprint(f.completed), "[192.0.2.1:2 192.0.2.1:1]", "as the order of completion")
	})
}

func TestExcessHandshakesPause(t *testing.T) {
	withHandshakeFixture(t, func(t *testing.T, f *handshakeFixture) {
		f.Handshakes.setPaused(&f.Handshakes.excessPacer, true)
		for n := range 100 {
			f.startHandshake(fmt.Sprintf("198.51.100.%d:1", n+1), 0)
		}
		f.startHandshake("192.0.2.1:1", 0)
		f.mu.Lock()
		must.Equal(t, len(f.completed), regularBurst+1, "as the number of handshakes during the pause")
		f.mu.Unlock()
		f.Handshakes.setPaused(&f.Handshakes.excessPacer, false)
		f.running.Wait()
		must.Equal(t, len(f.completed), 101, "as the number of handshakes after the pause")
	})
}

// The pause of a backlog stops neither a few new handshakes, nor one that has already cost CPU time.
func TestOnlyALargeBacklogPauses(t *testing.T) {
	for waiting, wantCompleted := range map[int]int{maxHarmlessBacklog: maxHarmlessBacklog, maxHarmlessBacklog + 1: 0} {
		withHandshakeFixture(t, func(t *testing.T, f *handshakeFixture) {
			started, _ := f.connect("192.0.2.1:1")
			defer started.finish()
			must.Get(started.Read(make([]byte, 1)))(t)
			must.Get(started.Write(nil))(t)
			for n := range waiting {
				f.startHandshake(fmt.Sprint("192.0.2.1:", n+2), 0)
			}
			f.Handshakes.setPaused(&f.Handshakes.backlogPacer, true)
			began := time.Now()
			must.Get(started.Read(make([]byte, 1)))(t)
			must.Equal(t, time.Since(began), 0, "as the wait of the started handshake")
			started.releaseTurn()
			synctest.Wait()
			f.mu.Lock()
			must.Equal(t, len(f.completed), wantCompleted, "as the number of handshakes during the pause")
			f.mu.Unlock()
			f.Handshakes.setPaused(&f.Handshakes.backlogPacer, false)
			f.running.Wait()
			must.Equal(t, len(f.completed), waiting, "as the number of handshakes after the pause")
		})
	}
}

func TestStartedHandshakeGoesFirstForAFewTurns(t *testing.T) {
	withHandshakeFixture(t, func(t *testing.T, f *handshakeFixture) {
		conn, _ := f.connect("192.0.2.1:1")
		defer conn.finish()
		must.Get(conn.Read(make([]byte, 1)))(t)
		must.Get(conn.Write(nil))(t)
		for n := range 20 {
			f.startHandshake(fmt.Sprint("192.0.2.1:", n+2), time.Millisecond)
		}
		for turn := range maxPreferredTurns + 1 {
			began := time.Now()
			must.Get(conn.Read(make([]byte, 1)))(t)
			wentFirst := time.Since(began) <= time.Millisecond
			must.Equal(t, wentFirst, turn < maxPreferredTurns, fmt.Sprint("for turn ", turn))
		}
	})
}

// One long turn may be a stall of the server, so only several of them lower the client's priority.
func TestLongTurnsCountAsMoreHandshakes(t *testing.T) {
	for longTurns, wantExcess := range map[int]bool{1: false, 4: true} {
		withHandshakeFixture(t, func(t *testing.T, f *handshakeFixture) {
			f.Handshakes.Concurrency = longTurns
			started, _ := f.connect("192.0.2.1:1")
			defer started.finish()
			must.Get(started.Read(make([]byte, 1)))(t)
			started.releaseTurn()
			for n := range longTurns {
				slow, _ := f.connect(fmt.Sprint("192.0.2.1:", n+2))
				must.Get(slow.Read(make([]byte, 1)))(t)
				must.Get(slow.Write(nil))(t)
				must.Get(slow.Read(make([]byte, 1)))(t)
				f.running.Go(func() {
					time.Sleep(5 * maxTurn)
					slow.finish()
				})
			}
			f.running.Wait()
			must.Get(started.Read(make([]byte, 1)))(t)
			must.Equal(t, started.request.isExcess, wantExcess, fmt.Sprint("after ", longTurns, " long turns"))
		})
	}
}

// The server may process buffered data after a write, without another read.
func TestWriteKeepsTheTurn(t *testing.T) {
	withHandshakeFixture(t, func(t *testing.T, f *handshakeFixture) {
		conn, _ := f.connect("192.0.2.1:1")
		defer conn.finish()
		must.Get(conn.Read(make([]byte, 1)))(t)
		must.Get(conn.Write(nil))(t)
		f.startHandshake("192.0.2.1:2", 0)
		f.mu.Lock()
		defer f.mu.Unlock()
		must.Equal(t, len(f.completed), 0, "as the number of other handshakes during the turn")
	})
}

func TestHandshakeSizeIsLimited(t *testing.T) {
	withHandshakeFixture(t, func(t *testing.T, f *handshakeFixture) {
		conn, _ := f.connect("192.0.2.1:1")
		buffer := make([]byte, 2*maxHandshakeBytes)
		must.Equal(t, must.Get(conn.Read(buffer))(t), maxHandshakeBytes, "as the size of the first read")
		_, err := conn.Read(buffer)
		must.Equal(t, errors.Is(err, errHandshakeTooLarge), true, "for the error of the second read")
		conn.finish()
		must.Equal(t, must.Get(conn.Read(buffer))(t), len(buffer), "as the size of a read after the handshake")
	})
}

func TestFloodAtAnotherPortLeavesAClientRegular(t *testing.T) {
	withHandshakeFixture(t, func(t *testing.T, f *handshakeFixture) {
		isExcessAt := func(l *Limiter, remote string) bool {
			l.Admit(net.TCPAddrFromAddrPort(netip.MustParseAddrPort(remote)), func() {})
			return l.newTurnRequest(remote).isExcess
		}
		for n := range regularBurst {
			isExcessAt(f.Limiter, fmt.Sprint("198.51.100.1:", n+1))
		}
		must.Equal(t, isExcessAt(f.Limiter, "192.0.2.7:1"), true, "at the flooded port")
		must.Equal(t, isExcessAt(&Limiter{Handshakes: f.Handshakes}, "192.0.2.7:2"), false, "at another port")
		f.AddFamiliar("192.0.2.7:7400", "w2")
		must.Equal(t, isExcessAt(f.Limiter, "192.0.2.7:3"), false, "for a familiar address at the flooded port")
	})
}
