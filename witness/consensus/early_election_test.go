package consensus

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// Nothing may change leaders while nothing is broken, however long it lasts and
// however uneven the network is.
func TestNoElectionWhileAllIsWell(t *testing.T) {
	type scenario struct {
		delay func(string, string) time.Duration
		tune  func(*Options)
	}
	each(t, map[string]scenario{
		"LAN": {jitter(1, 0, 5*time.Millisecond, 60*time.Millisecond, 50), nil},
		"WAN": {jitter(2, 40*time.Millisecond, 40*time.Millisecond, 250*time.Millisecond, 50), func(o *Options) {
			o.HeartbeatTimeout = time.Second
		}},
	}, func(t *testing.T, c scenario) {
		l := newLab(t, c.tune, abc...)
		l.net.SetDelay(c.delay)
		l.leader()
		l.settle()
		lead, term := l.leader(), l.leader().Term()
		for range size(12, 120) { // two minutes, or twenty
			time.Sleep(10 * time.Second)
			put(t, l.live["b"].Node, "/k", "v")
		}
		if now := l.leader(); now != lead || now.Term() != term {
			t.Errorf("term %d became %d without a fault", term, now.Term())
		}
	})
}

// A vanished leader is replaced within 1.3 heartbeat timeouts, also if messages
// take a while, and also in a cluster of five.
func TestVanishedLeaderIsReplacedInTime(t *testing.T) {
	type scenario struct {
		nodes []string
		delay func(string, string) time.Duration
		most  time.Duration
	}
	each(t, map[string]scenario{
		"three":          {[]string{"a", "b", "c"}, nil, 390 * time.Millisecond},
		"five":           {[]string{"a", "b", "c", "d", "e"}, nil, 390 * time.Millisecond},
		"three, 1-3 ms":  {[]string{"a", "b", "c"}, jitter(3, time.Millisecond, 2*time.Millisecond, 0, 1), 390 * time.Millisecond},
		"three, 20 ms":   {[]string{"a", "b", "c"}, jitter(4, 20*time.Millisecond, time.Millisecond, 0, 1), 700 * time.Millisecond},
		"three, 5-50 ms": {[]string{"a", "b", "c"}, jitter(5, 5*time.Millisecond, 45*time.Millisecond, 0, 1), 2 * time.Second},
	}, func(t *testing.T, c scenario) {
		l := newLab(t, nil, c.nodes...)
		l.net.SetDelay(c.delay)
		var took []time.Duration
		for range 25 {
			l.settle()
			time.Sleep(3 * time.Second)
			took = append(took, l.replace(t, l.net.Isolate))
			l.net.Heal()
		}
		slices.Sort(took)
		t.Logf("median %s, longest %s", took[12], took[24])
		// Messages in flight may split one vote in many: a second attempt.
		if took[23] > c.most || took[24] > 3*c.most {
			t.Errorf("a vanished leader was replaced after %s and %s, want at most %s", took[23], took[24], c.most)
		}
	})
}

// replace breaks the leader and returns how long it took until a write was
// confirmed through another witness.
func (l *lab) replace(t *testing.T, fault func(name string)) time.Duration {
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

// The address of a dead process refuses connections: that is noticed after the
// leader lease timeout already.
func TestDeadLeaderIsReplacedAtOnce(t *testing.T) {
	trio(t, func(t *testing.T, l *lab) {
		var longest time.Duration
		for range 25 {
			l.settle()
			time.Sleep(3 * time.Second)
			name := l.leader().name
			// As a kernel ends a process: its connections break, its port refuses, and none of
			// its own code runs.
			longest = max(longest, l.replace(t, func(name string) {
				_ = l.live[name].transport.ln.Close()
				l.live[name].transport.isolate(true)
			}))
			_ = l.end(name)
			l.start(name)
		}
		t.Logf("longest %s", longest)
		if longest > 250*time.Millisecond {
			t.Errorf("a dead leader was replaced after %s", longest)
		}
	})
}

// A follower that alone does not hear the leader changes nothing: the other one
// hears it and refuses.
func TestFollowerCutFromLeaderDeposesNobody(t *testing.T) {
	trio(t, func(t *testing.T, l *lab) {
		l.settle()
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
		if counter(t, cut.Node, "early_elections_total", "silent") == 0 {
			t.Error("the follower never stood: this test shows nothing")
		}
		l.heal()
		if lead.Term() != term {
			t.Errorf("term %d became %d when the link was healed", term, lead.Term())
		}
		w := newEarlyElection(cut.Node, cut.rt())
		w.leader, w.normal.HeartbeatTimeout, w.normal.ElectionTimeout = lead.name, cut.opts.HeartbeatTimeout, cut.opts.ElectionTimeout
		rank, _, _ := w.rank()
		until(t, "the follower has the timeouts of one that has no reason to stand", func() bool {
			c, want := cut.rt().ReloadableConfig(), w.idleTimeouts(rank)
			return c.HeartbeatTimeout == want.HeartbeatTimeout && c.ElectionTimeout == want.ElectionTimeout
		})
	})
}

// A leader, and a witness that was itself paused, trigger no election.
func TestNoEarlyElectionWithoutCause(t *testing.T) {
	trio(t, func(t *testing.T, l *lab) {
		l.settle()
		lead, f := l.leader(), l.follower()
		for _, f := range l.followers() {
			l.net.Isolate(f.name)
		}
		time.Sleep(140 * time.Millisecond) // it leads still, and hears nobody
		w := newEarlyElection(lead.Node, lead.rt())
		for range 5 {
			time.Sleep(10 * time.Millisecond)
			w.check(t.Context(), time.Now())
		}
		if got := counter(t, lead.Node, "early_elections_total", ""); got != 0 {
			t.Errorf("the leader woke itself %v times", got)
		}
		l.heal()
		before := counter(t, f.Node, "early_elections_total", "")
		p := newEarlyElection(f.Node, f.rt())
		p.last = time.Now().Add(-10 * time.Second)
		p.check(t.Context(), time.Now().Add(350*time.Millisecond)) // the last contact looks old after a pause
		if got := counter(t, f.Node, "early_elections_total", "") - before; got != 0 {
			t.Error("a witness blamed the leader for its own pause")
		}
	})
}

// A witness that is alone has nobody to wait for: it leads at once.
func TestAloneLeadsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		l := newLab(t, func(o *Options) { o.HeartbeatTimeout = 10 * time.Second }, "a")
		l.leader()
		if took := time.Since(began); took > time.Second {
			t.Errorf("it led after %s", took)
		}
	})
}

// How long writes stand still when a leader vanishes without a word. Virtual
// time: this measures the protocol and its timeouts, not the machine.
func TestFirstWriteAfterTheLeaderVanished(t *testing.T) {
	trio(t, func(t *testing.T, l *lab) {
		var took []time.Duration
		for range 40 {
			took = append(took, l.replace(t, l.net.Isolate))
			l.heal()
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
