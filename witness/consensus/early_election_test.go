package consensus

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// The leader must not change while nothing is broken, even over a long time and with network
// jitter.
func TestNoElectionWhileAllIsWell(t *testing.T) {
	type scenario struct {
		delay func(string, string) time.Duration
		tune  func(*Options)
	}
	forEachCase(t, map[string]scenario{
		"LAN": {randomDelay(1, 0, 5*time.Millisecond, 60*time.Millisecond, 50), nil},
		"WAN": {randomDelay(2, 40*time.Millisecond, 40*time.Millisecond, 250*time.Millisecond, 50), func(o *Options) {
			o.HeartbeatTimeout = time.Second
		}},
	}, func(t *testing.T, c scenario) {
		l := newSimulatedCluster(t, c.tune, abc...)
		l.net.SetDelay(c.delay)
		l.leader()
		l.awaitConvergence()
		lead, term := l.leader(), l.leader().Term()
		for range shortOrLong(12, 120) { // This takes two minutes, or twenty with -long.
			time.Sleep(10 * time.Second)
			put(t, l.nodes["b"].Node, "/k", "v")
		}
		if now := l.leader(); now != lead || now.Term() != term {
			t.Errorf("term %d became %d without a fault", term, now.Term())
		}
	})
}

// A vanished leader is replaced within 1.3 heartbeat timeouts, also in a cluster of five. Slow
// networks get a higher limit.
func TestVanishedLeaderIsReplacedInTime(t *testing.T) {
	type scenario struct {
		nodes []string
		delay func(string, string) time.Duration
		most  time.Duration
	}
	forEachCase(t, map[string]scenario{
		"three": {[]string{"a", "b", "c"}, nil, 390 * time.Millisecond},
		"five":  {[]string{"a", "b", "c", "d", "e"}, nil, 390 * time.Millisecond},
		"three, 1-3 ms": {
			[]string{"a", "b", "c"},
			randomDelay(3, time.Millisecond, 2*time.Millisecond, 0, 1),
			390 * time.Millisecond,
		},
		"three, 20 ms": {
			[]string{"a", "b", "c"},
			randomDelay(4, 20*time.Millisecond, time.Millisecond, 0, 1),
			700 * time.Millisecond,
		},
		"three, 5-50 ms": {
			[]string{"a", "b", "c"},
			randomDelay(5, 5*time.Millisecond, 45*time.Millisecond, 0, 1),
			2 * time.Second,
		},
	}, func(t *testing.T, c scenario) {
		l := newSimulatedCluster(t, nil, c.nodes...)
		l.net.SetDelay(c.delay)
		var took []time.Duration
		for range 25 {
			l.awaitConvergence()
			time.Sleep(3 * time.Second)
			took = append(took, l.measureLeaderReplacement(t, l.net.Isolate))
			l.net.Heal()
		}
		slices.Sort(took)
		t.Logf("median %s, longest %s", took[12], took[24])
		// Messages in flight occasionally split a vote, so one run may need a second attempt.
		if took[23] > c.most || took[24] > 3*c.most {
			t.Errorf("a vanished leader was replaced after %s and %s, want at most %s", took[23], took[24], c.most)
		}
	})
}

// measureLeaderReplacement applies a fault to the leader, and returns the time until a write
// through another witness is committed.
func (l *testCluster) measureLeaderReplacement(t *testing.T, fault func(name string)) time.Duration {
	t.Helper()
	old, f := l.leader(), l.follower()
	fault(old.name)
	began := time.Now()
	for time.Since(began) < 20*time.Second {
		if _, err := f.Propose(t.Context(), entry.Noop{}); err == nil {
			return time.Since(began)
		}
	}
	t.Fatal("no write 20 s after the fault")
	return 0
}

// The address of a dead process refuses connections, so the followers only wait for half the
// heartbeat timeout.
func TestDeadLeaderIsReplacedAtOnce(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		var longest time.Duration
		for range 25 {
			l.awaitConvergence()
			time.Sleep(3 * time.Second)
			name := l.leader().name
			// This simulates a killed process. Its connections break, its port refuses new ones,
			// and it does not shut down gracefully.
			longest = max(longest, l.measureLeaderReplacement(t, func(name string) {
				_ = l.nodes[name].transport.ln.Close()
				l.nodes[name].transport.setIsolated(true)
			}))
			_ = l.stopAndWait(name)
			l.start(name)
		}
		t.Logf("longest %s", longest)
		if longest > 250*time.Millisecond {
			t.Errorf("a dead leader was replaced after %s", longest)
		}
	})
}

// A follower that is the only one to lose contact with the leader cannot depose it, because the
// other follower still hears the leader and rejects the pre-vote.
func TestPartitionedFollowerCannotDeposeTheLeader(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		l.awaitConvergence()
		lead, cut := l.leader(), l.follower()
		term := lead.Term()
		l.net.Cut(lead.name, cut.name)
		for range 60 {
			time.Sleep(time.Second)
			put(t, lead.Node, "/k", "v")
			if !lead.IsLeader() || lead.Term() != term {
				t.Fatalf("the leader of term %d was deposed by one follower", term)
			}
		}
		if readCounter(t, cut.Node, "early_elections_total", "silent") == 0 {
			t.Error("the follower never stood: this test shows nothing")
		}
		l.healAndConverge()
		if lead.Term() != term {
			t.Errorf("term %d became %d when the link was healed", term, lead.Term())
		}
		w := newEarlyElection(cut.Node, cut.runningRaft())
		w.leader = lead.name
		rank, _, _ := w.candidateRank()
		waitUntil(t, "the follower has the timeouts of one that has no reason to stand", func() bool {
			c, want := cut.runningRaft().ReloadableConfig(), w.idleTimeouts(rank)
			return c.HeartbeatTimeout == want.heartbeat && c.ElectionTimeout == want.election
		})
	})
}

// Neither a leader nor a witness that was itself paused triggers an early election.
func TestNoEarlyElectionWithoutCause(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		l.awaitConvergence()
		lead, f := l.leader(), l.follower()
		for _, f := range l.followers() {
			l.net.Isolate(f.name)
		}
		time.Sleep(140 * time.Millisecond) // The node is still the leader, but hears no follower.
		w := newEarlyElection(lead.Node, lead.runningRaft())
		for range 5 {
			time.Sleep(10 * time.Millisecond)
			w.triggerIfDue(t.Context(), time.Now())
		}
		if got := readCounter(t, lead.Node, "early_elections_total", ""); got != 0 {
			t.Errorf("the leader woke itself %v times", got)
		}
		l.healAndConverge()
		before := readCounter(t, f.Node, "early_elections_total", "")
		p := newEarlyElection(f.Node, f.runningRaft())
		p.lastCheck = time.Now().Add(-10 * time.Second)
		// After a pause, the last contact looks old.
		p.triggerIfDue(t.Context(), time.Now().Add(350*time.Millisecond))
		if got := readCounter(t, f.Node, "early_elections_total", "") - before; got != 0 {
			t.Error("a witness blamed the leader for its own pause")
		}
	})
}

// A sole witness becomes the leader without waiting for a timeout.
func TestSingleWitnessBecomesLeaderImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		l := newSimulatedCluster(t, func(o *Options) { o.HeartbeatTimeout = 10 * time.Second }, "a")
		l.leader()
		if took := time.Since(began); took > time.Second {
			t.Errorf("it led after %s", took)
		}
	})
}

// This measures how long writes are blocked when the leader vanishes without closing its
// connections. It uses virtual time, so it measures the protocol and its timeouts, not the machine.
func TestFirstWriteAfterTheLeaderVanished(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		var took []time.Duration
		for range 40 {
			took = append(took, l.measureLeaderReplacement(t, l.net.Isolate))
			l.healAndConverge()
			time.Sleep(time.Second)
		}
		slices.Sort(took)
		p90 := took[len(took)*9/10]
		t.Logf("p50 %s, p90 %s, max %s", took[len(took)/2], p90, took[len(took)-1])
		if p90 > 2*time.Second {
			t.Errorf("nine of ten changes take up to %s", p90)
		}
	})
}
