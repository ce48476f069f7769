package consensus

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
)

func useDefaultTimeouts(o *Options) { o.HeartbeatTimeout = time.Second }

// meteredConn counts the bytes in both directions.
type meteredConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.bytes.Add(int64(n))
	return n, err
}

func (c meteredConn) Write(p []byte) (int, error) {
	c.bytes.Add(int64(len(p)))
	return c.Conn.Write(p)
}

func TestIdleClusterSendsLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent atomic.Int64
		l := newSimulatedCluster(t, func(o *Options) {
			useDefaultTimeouts(o)
			dial := o.Dial
			o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				conn, err := dial(ctx, addr)
				return meteredConn{conn, &sent}, err
			}
		}, abc...)
		// A varying delay changes the estimate of the elapsed time with almost every hello.
		l.net.SetDelay(randomDelay(1, 100*time.Microsecond, 200*time.Microsecond, 0, 1))
		l.awaitUpgraded()
		time.Sleep(maxGapAge + 20*time.Second)
		sent.Store(0)
		time.Sleep(time.Minute)
		if perSecond := sent.Load() / 60; perSecond == 0 || perSecond > 1000 {
			t.Errorf("three idle witnesses send %d bytes per second", perSecond)
		}
	})
}

// No later request carries the commit index of the last write.
func TestFollowersLearnOfTheLastWriteOfAStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		l.net.SetDelay(func(string, string) time.Duration { return time.Millisecond })
		l.putKeys("/k", 20)
		time.Sleep(2 * maxCommitDelay)
		for _, f := range l.followers() {
			if got, want := f.State().Index, l.leader().State().Index; got != want {
				t.Errorf("%s has applied entry %d of %d", f.name, got, want)
			}
		}
	})
}

// unequalDelay places a at the central site, b near it, and c far from both.
func unequalDelay(from, to string) time.Duration {
	return map[string]time.Duration{"ab": 5, "ac": 30, "bc": 40}[min(from, to)+max(from, to)] * time.Millisecond
}

func TestWriteThroughADistantWitnessTakesOneLongRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		l.net.SetDelay(unequalDelay)
		// The witnesses can need 30 s to learn the new delays. The transfer follows after placementDelay.
		time.Sleep(placementDelay)
		waitUntil(t, "a is the leader", l.nodes["a"].IsLeader)
		var took []time.Duration
		for range 21 {
			time.Sleep(230 * time.Millisecond)
			began := time.Now()
			must.NoError(t, l.nodes["c"].waitApplied(t.Context(), put(t, l.nodes["c"].Node, "/k", "v").Index))
			took = append(took, time.Since(began))
		}
		slices.Sort(took)
		if want := 2 * (unequalDelay("a", "c") + unequalDelay("a", "b")); took[10] > want {
			t.Errorf("the median write took %s, but the network needs only %s", took[10], want)
		}
	})
}

func TestLeaderMovesToTheBestConnectedSite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		l.net.SetDelay(unequalDelay)
		l.isolateFor(10*time.Second, "a")
		time.Sleep(placementDelay / 2)
		if l.leader().name == "a" {
			t.Fatal("a witness that has just returned became the leader")
		}
		waitUntil(t, "a is the leader", l.nodes["a"].IsLeader)
	})
}

func TestRequestedLeaderStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		l.net.SetDelay(unequalDelay)
		must.NoError(t, l.awaitUpgraded().TransferLeadership(t.Context(), "c"))
		time.Sleep(3 * placementDelay)
		if leader := l.leader().name; leader != "c" {
			t.Errorf("the operator chose c, but %s is the leader", leader)
		}
	})
}

func TestLeaderStaysUnlessAHealthyWitnessIsClearlyBetter(t *testing.T) {
	for name, c := range map[string]struct {
		change func([]Witness)
		want   string
	}{
		"clearly better":  {func([]Witness) {}, "a"},
		"slightly better": {func(w []Witness) { w[0].RTT["c"] = 70 * time.Millisecond }, ""},
		"not measured":    {func(w []Witness) { delete(w[0].RTT, "c") }, ""},
		"third is down":   {func(w []Witness) { w[2].LastContact = time.Time{} }, ""},
		"not a voter":     {func(w []Witness) { w[0].Voter = false }, ""},
	} {
		var witnesses []Witness
		for _, from := range abc {
			w := Witness{Name: from, Voter: true, LastContact: time.Now(), RTT: map[string]time.Duration{}}
			for _, to := range abc {
				w.RTT[to] = 2 * unequalDelay(from, to)
			}
			witnesses = append(witnesses, w)
		}
		c.change(witnesses)
		if got := betterLeader("b", witnesses); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// A leader that has stalled recently survives a longer silence. Failure detection returns to its
// normal speed afterwards.
func TestTimeoutsFollowRecentStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		lead := l.awaitUpgraded()
		term := lead.Term()
		lead.recordStall(800 * time.Millisecond)
		time.Sleep(2 * helloInterval)
		l.isolateFor(2500*time.Millisecond, lead.name)
		time.Sleep(stallMemory)
		if now := l.leader().Term(); now != term {
			t.Errorf("the overload changed the term from %d to %d", term, now)
		}
		if took := l.measureLeaderReplacement(t, l.net.Isolate); took > 1300*time.Millisecond {
			t.Errorf("after the overload, a vanished leader was replaced after %s", took)
		}
	})
}

func TestHelloBodyIsSentAgainAfterARestart(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		l.awaitUpgraded()
		time.Sleep(5*helloInterval + time.Second)
		a, b := l.nodes["a"], l.nodes["b"]
		b.peers.update("a", func(p *peerInfo) { p.hellos = helloCache{} })
		if _, err := b.decodeHello("a", must.Get(a.encodeHello("b"))(t)); !errors.Is(err, errHelloBodyUnknown) {
			t.Fatalf("a hello without a known body gave %v", err)
		}
		must.Get(a.exchangeHello(t.Context(), "b"))(t)
		if hello := must.Get(b.decodeHello("a", must.Get(a.encodeHello("b"))(t)))(t); hello.Meta["client"] == "" {
			t.Errorf("the next hello is incomplete: %+v", hello)
		}
	})
}

func TestRepeatConnDeliversEveryWrite(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var writes [][]byte
	for range 1000 {
		size := []int{0, 1, 130, maxRepeatedWrite, maxRepeatedWrite + 1, 5000}[random.IntN(6)]
		writes = append(writes, bytes.Repeat([]byte{byte(random.IntN(3))}, size))
	}
	near, far := net.Pipe()
	go func() {
		defer near.Close()
		conn := newRepeatConn(near)
		var reused []byte // Raft writes every message from the same buffer.
		for _, write := range writes {
			reused = append(reused[:0], write...)
			_, _ = conn.Write(reused) // The reader detects a failure.
		}
	}()
	got := must.Get(io.ReadAll(iotest.HalfReader(newRepeatConn(far))))(t)
	if !bytes.Equal(got, slices.Concat(writes...)) {
		t.Error("the received bytes differ from the sent ones")
	}
}

// droppingConn silently drops everything from the first repeated message on, once trigger is set.
// Only one connection reacts to each trigger.
type droppingConn struct {
	net.Conn
	trigger  *atomic.Bool
	dropping bool
}

func (c *droppingConn) Write(p []byte) (int, error) {
	if c.dropping || len(p) == 1 && c.trigger.CompareAndSwap(true, false) {
		c.dropping = true
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestOneStuckConnectionCausesNoElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var trigger atomic.Bool
		l := newSimulatedCluster(t, func(o *Options) {
			useDefaultTimeouts(o)
			dial := o.Dial
			o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				conn, err := dial(ctx, addr)
				return &droppingConn{Conn: conn, trigger: &trigger}, err
			}
		}, abc...)
		term := l.awaitUpgraded().Term()
		l.stop(l.follower().name)
		for range 5 {
			trigger.Store(true)
			time.Sleep(10 * time.Second)
			if trigger.Load() {
				t.Fatal("no connection became stuck")
			}
		}
		if now := l.leader().Term(); now != term {
			t.Errorf("the term changed from %d to %d", term, now)
		}
	})
}

// A leader that has run out of file descriptors cannot repeat a slow heartbeat.
func TestSlowHeartbeatsNeedNoSecondConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cannotDial atomic.Bool
		l := newSimulatedCluster(t, func(o *Options) {
			useDefaultTimeouts(o)
			dial := o.Dial
			o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				if cannotDial.Load() {
					return nil, syscall.EMFILE
				}
				return dial(ctx, addr)
			}
		}, abc...)
		l.net.SetDelay(func(string, string) time.Duration { return time.Millisecond })
		lead := l.awaitUpgraded()
		term := lead.Term()
		time.Sleep(10 * time.Second)
		cannotDial.Store(true)
		l.net.SetDelay(func(string, string) time.Duration { return 150 * time.Millisecond })
		time.Sleep(time.Minute)
		if !lead.IsLeader() || lead.Term() != term {
			t.Error("the leader stepped down, although its followers responded")
		}
	})
}

func TestStallsThatDoNotDelayAnElection(t *testing.T) {
	forEachCase(t, map[string]func(*testCluster){
		"a follower stalled": func(l *testCluster) { l.follower().recordStall(time.Second) },
		"a lease is short": func(l *testCluster) {
			l.leader().recordStall(time.Second)
			grantLease(l.t, l.leader().Node, 7, 4)
		},
	}, func(t *testing.T, prepare func(*testCluster)) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		l.awaitUpgraded()
		prepare(l)
		time.Sleep(3 * time.Second)
		if took := l.measureLeaderReplacement(t, l.net.Isolate); took > 1300*time.Millisecond {
			t.Errorf("a vanished leader was replaced after %s", took)
		}
	})
}

// No client can renew a lease while its leader has no contact with a majority.
func TestOverloadedLeaderExtendsLeasesAfterALossOfContact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		lead := l.awaitUpgraded()
		lead.recordStall(time.Second)
		grantLease(t, lead.Node, 7, 20)
		time.Sleep(18 * time.Second)
		l.isolateFor(3*time.Second, lead.name)
		time.Sleep(2 * time.Second)
		if ttl := must.Get(lead.KeepAlive(t.Context(), 7))(t); ttl == 0 {
			t.Error("the lease expired while it could not be renewed")
		}
	})
}

// The first stall of an overload comes without warning, so no timeout has been lengthened yet. One
// follower is stopped, because two followers would elect a new leader in this time.
func TestLeaderKeepsItsTermThroughASuddenSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		lead := l.awaitUpgraded()
		l.stop(l.follower().name)
		term := lead.Term()
		grantLease(t, lead.Node, 7, 5) // A short TTL limits the timeouts under overload.
		l.isolateFor(1400*time.Millisecond, lead.name)
		time.Sleep(3 * time.Second)
		must.Equal(t, l.leader().Term(), term, "as the term after the silence")
	})
}

func TestIsolatedLeaderStepsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		lead := l.awaitUpgraded()
		l.isolate(lead.name)
		time.Sleep(2100 * time.Millisecond)
		must.Equal(t, lead.IsLeader(), false, "for the leadership after two heartbeat timeouts")
	})
}

// The deadline of the lease passes at different moments of the silence, including before the leader
// notices the silence.
func TestSuddenSilenceDelaysLeaseExpiry(t *testing.T) {
	const ttl = 5
	for remaining := 100 * time.Millisecond; remaining < 1400*time.Millisecond; remaining += 200 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
			lead := l.awaitUpgraded()
			l.stop(l.follower().name)
			grantLease(t, lead.Node, 7, ttl)
			time.Sleep(ttl*time.Second - remaining)
			l.isolateFor(1400*time.Millisecond, lead.name)
			time.Sleep(500 * time.Millisecond)
			if must.Get(l.leader().KeepAlive(t.Context(), 7))(t) == 0 {
				t.Errorf("a lease with %s left expired while it could not be renewed", remaining)
			}
		})
	}
}

// The silence ends between two checks of the lease deadlines.
func TestShortestSilenceStartsAGracePeriod(t *testing.T) {
	for offset := time.Duration(0); offset < 200*time.Millisecond; offset += 20 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
			lead := l.awaitUpgraded()
			l.stop(l.follower().name)
			grantLease(t, lead.Node, 7, 20)
			time.Sleep(2*time.Second + offset)
			l.isolateFor(1010*time.Millisecond, lead.name)
			time.Sleep(time.Second)
			_, isKnown := lead.SinceRenewal(7)
			must.Equal(t, isKnown, false, "for the age of a renewal just after the silence")
		})
	}
}

// Silences do not add up, so the lease of a dead primary expires once a grace period has ended.
func TestRepeatedSilencesDoNotKeepALeaseAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		lead := l.awaitUpgraded()
		l.stop(l.follower().name)
		grantLease(t, lead.Node, 7, 20)
		for range 5 {
			l.isolateFor(1400*time.Millisecond, lead.name)
			time.Sleep(5 * time.Second)
		}
		must.Equal(t, lead.hasLease(7), false, "for a lease that was not renewed for 32 s")
	})
}

// A leader without a majority cannot tell which witnesses and primaries have failed. What it
// concludes in that time must not be committed when the contact returns.
func TestLeaderDecidesNothingDuringASilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		lead := l.awaitUpgraded()
		l.stop(l.follower().name)
		grantLease(t, lead.Node, 7, 20)
		l.isolate(lead.name)
		time.AfterFunc(1400*time.Millisecond, l.net.Heal)
		time.Sleep(1250 * time.Millisecond)
		must.Equal(t, len(lead.View().Unresponsive), 0, "as the number of followers that count as failed")
		if _, err := lead.ProposeLocal(t.Context(), entry.Noop{}); !errors.Is(err, entry.ErrNoQuorum) {
			t.Errorf("a decision during the silence gave %v", err)
		}
		time.Sleep(time.Second)
		must.Equal(t, len(lead.View().Unresponsive), 0, "as the number of failed followers just after the silence")
		if _, err := lead.ProposeLocal(t.Context(), entry.Noop{}); !errors.Is(err, entry.ErrNoQuorum) {
			t.Errorf("a decision just after the silence gave %v", err)
		}
		_, isKnown := lead.SinceRenewal(7)
		must.Equal(t, isKnown, false, "for the age of a renewal just after the silence")
		time.Sleep(4 * time.Second)
		since, _ := lead.SinceRenewal(7)
		must.Equal(t, since > 6*time.Second, true, "for the full age of the renewal")
		must.Equal(t, len(lead.View().Unresponsive), 1, "as the number of failed followers after the silence")
		must.Get(lead.ProposeLocal(t.Context(), entry.Noop{}))(t)
	})
}

// A failed transfer of the leadership must not slow down a follower that returns later.
func TestReturningFollowerCatchesUpAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		for _, seconds := range []time.Duration{15, 25, 40} {
			name := l.follower().name
			l.stop(name)
			if seconds > 15 && l.leader().TransferLeadership(t.Context(), name) == nil {
				t.Fatal("a stopped witness became the leader")
			}
			l.put("/k", "v")
			time.Sleep(seconds * time.Second)
			began := time.Now()
			l.start(name)
			l.awaitConvergence()
			if took := time.Since(began); took > 2*time.Second {
				t.Errorf("after %d s of downtime, the follower received the log after %s", seconds, took)
			}
		}
	})
}

func TestFailedTransfersDoNotBlockWrites(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		name := l.follower().name
		l.stop(name)
		for range 3 {
			l.put("/k", "v")
			time.Sleep(time.Second)
			if l.leader().TransferLeadership(t.Context(), name) == nil {
				t.Fatal("a stopped witness became the leader")
			}
		}
		time.Sleep(30 * time.Second)
		l.put("/k", "v")
	})
}

// countedConn decrements open when it is closed for the first time.
type countedConn struct {
	net.Conn
	open     *atomic.Int32
	isClosed atomic.Bool
}

func (c *countedConn) Close() error {
	if !c.isClosed.Swap(true) {
		c.open.Add(-1)
	}
	return c.Conn.Close()
}

// A leader opens several Raft connections to each peer. Each idle one occupies buffers on both
// witnesses.
func TestFormerLeaderClosesItsRaftConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outgoing := map[string]*atomic.Int32{"a": {}, "b": {}, "c": {}}
		l := newSimulatedCluster(t, func(o *Options) {
			dial, open := o.Dial, outgoing[o.Name]
			o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				conn, err := dial(ctx, addr)
				if err != nil {
					return nil, err
				}
				open.Add(1)
				return &countedConn{Conn: conn, open: open}, nil
			}
		}, abc...)
		l.net.SetDelay(func(string, string) time.Duration { return time.Millisecond })
		former := l.awaitUpgraded()
		for _, follower := range l.followers() {
			fillRaftPool(t, former, follower.name)
		}
		must.NoError(t, former.transferLeadershipTo(t.Context(), former.runningRaft(), ""))
		time.Sleep(10 * time.Second)
		term := l.leader().Term()
		time.Sleep(2 * time.Minute)
		if open := outgoing[former.name].Load(); open != 2 {
			t.Errorf("the former leader has %d outgoing connections, want one to each peer for internal calls", open)
		}
		if now := l.leader().Term(); now != term {
			t.Errorf("the term changed from %d to %d", term, now)
		}
	})
}
