package consensus

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/entry"
)

// An outage of witnesses is recorded once, with its true length, as soon as a leader can record it.
// Restarts and leader changes are not recorded.
func TestWitnessOutagesAreRecordedOnce(t *testing.T) {
	// Both durations exceed unreachableAfter.
	minutes, longer := shortOrLong(1, 5), shortOrLong(1, 9)
	off, apart := time.Duration(minutes)*time.Minute, time.Duration(longer)*time.Minute
	away := []string{
		"witness-unreachable: |2 of 3 witnesses are up, so one more failure",
		fmt.Sprintf("witness-reachable: |after %dm", minutes),
	}
	none := []string{fmt.Sprintf("no-quorum: |for %dm", longer)}
	const allOff = "no-quorum: all witnesses were down|"
	type scenario struct {
		happens func(l *testCluster)
		want    []string // want has the prefix and a substring of each event, separated by "|".
	}
	forEachCase(t, map[string]scenario{
		"a restart of each, one after the other": {func(l *testCluster) {
			for _, name := range abc {
				l.crashAndRestart(0, name)
				time.Sleep(20 * time.Second)
			}
		}, nil},
		"the leader moves":  {crashAndRestartLeader, nil},
		"a follower is off": {func(l *testCluster) { l.crashAndRestart(off, l.follower().name) }, away},
		"the leader is off": {func(l *testCluster) { l.crashAndRestart(off, l.leader().name) }, away},
		"one is cut off alone, and leads afterwards": {func(l *testCluster) {
			f := l.follower()
			l.isolateFor(off, f.name)
			waitUntil(l.t, "it leads", func() bool {
				return f.IsLeader() || l.leader().TransferLeadership(l.t.Context(), f.name) == nil && f.IsLeader()
			})
		}, away},
		"all witnesses are isolated": {func(l *testCluster) { l.isolateFor(apart, abc...) }, none},
		"two are off": {func(l *testCluster) {
			f := l.followers()
			l.crashAndRestart(apart, f[0].name, f[1].name)
		}, none},
		"all are off": {
			func(l *testCluster) { stopAllWitnessesFor(l, apart, 0) },
			[]string{fmt.Sprintf("%s%dm", allOff, longer)},
		},
		"all are off, and their wall clocks are set back": {
			func(l *testCluster) { stopAllWitnessesFor(l, time.Minute, -30*365*24*time.Hour) },
			[]string{allOff + "from their wall clocks"},
		},
		"all are off, and no wall clock went on": {
			func(l *testCluster) { stopAllWitnessesFor(l, time.Minute, -time.Minute) },
			[]string{allOff + "from their wall clocks"},
		},
		"all are off, and the next leader is lost at once": {func(l *testCluster) {
			stopAllWitnessesFor(l, time.Minute, 0)
			crashAndRestartLeader(l)
		}, []string{allOff + "1m"}},
	}, func(t *testing.T, c scenario) {
		l := newSimulatedCluster(t, nil, abc...)
		l.awaitUpgraded()
		recordedEvents := func() []string {
			return l.matchingEvents("^(no-quorum|witness-unreachable|witness-reachable):")
		}
		time.Sleep(shortOrLong(2*gapReportDelay, time.Minute))
		if got := recordedEvents(); got != nil {
			t.Fatalf("before anything happens: %q", got)
		}
		c.happens(l)
		time.Sleep(shortOrLong(unreachableAfter+gapReportDelay, time.Minute))
		lead := l.leader()
		index, got := lead.State().Index, recordedEvents()
		if len(got) != len(c.want) {
			t.Fatalf("got %q, want %q", got, c.want)
		}
		for i, want := range c.want {
			begin, part, _ := strings.Cut(want, "|")
			if !strings.HasPrefix(got[i], begin) || !strings.Contains(got[i], part) {
				t.Errorf("got %q, want %q", got[i], want)
			}
			t.Log(got[i])
		}
		time.Sleep(shortOrLong(unreachableAfter+gapReportDelay, 10*time.Minute))
		if now := lead.State().Index; now != index {
			t.Errorf("%d entries while nothing happened", now-index)
		}
	})
}

// stopAllWitnessesFor crashes all witnesses and restarts them after length. Their wall clocks are
// then off by wrong.
func stopAllWitnessesFor(l *testCluster, length, wrong time.Duration) {
	l.put("/k", "the last entry before")
	l.configure = func(o *Options) { o.wall = func() time.Time { return time.Now().Add(wrong) } }
	l.crashAndRestart(length, abc...)
}

// crashAndRestartLeader crashes the leader, and restarts it once another leader is elected.
func crashAndRestartLeader(l *testCluster) {
	name := l.leader().name
	l.crash(name)
	l.leader()
	l.start(name)
}

// The elapsed time for reports includes periods without a leader, whichever witnesses failed. The
// cluster time for leases does not.
func TestTimeWithoutALeaderIsCounted(t *testing.T) {
	forEachCase(t, map[string]func(l *testCluster){
		"the leader vanishes":                     func(l *testCluster) { l.crash(l.leader().name) },
		"all witnesses are isolated for a minute": func(l *testCluster) { l.isolateFor(time.Minute, abc...) },
		"the leader vanishes after a restart of the others": func(l *testCluster) {
			for _, f := range l.followers() {
				l.crashAndRestart(0, f.name)
				time.Sleep(3 * helloInterval)
			}
			l.crash(l.leader().name)
		},
		"all are off for a minute": func(l *testCluster) { l.crashAndRestart(time.Minute, abc...) },
	}, func(t *testing.T, fault func(l *testCluster)) {
		l := newSimulatedCluster(t, nil, abc...)
		lead := l.awaitUpgraded()
		put(t, lead.Node, "/k", "before")
		before, began := lead.State(), time.Now()
		time.Sleep(30 * time.Second) // No entry is written during this time.
		fault(l)
		lead = l.leader()
		done, passed := put(t, lead.Node, "/k", "after"), time.Since(began)
		// Another leader may have committed the write by now, so this node's state may be older.
		must.NoError(t, lead.waitApplied(t.Context(), done.Index))
		after := lead.State()
		if got := after.Elapsed().Sub(before.Elapsed()); (got - passed).Abs() > 300*time.Millisecond {
			t.Errorf("%s passed, but the state advanced by %s", passed, got)
		}
		if stood := passed - after.Now.Sub(before.Now); stood < 30*time.Second {
			t.Errorf("the clock of leases stood still for %s only", stood)
		}
	})
}

// The events of replayed and missed entries are marked as late, and those of new entries are not,
// even if the wall clock of the witness is wrong.
func TestEventsOfMissedEntriesAreMarkedLate(t *testing.T) {
	for _, wrong := range []time.Duration{0, 24 * time.Hour, -24 * time.Hour} {
		withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
			lead := l.awaitUpgraded()
			note := func(text string) {
				must.Get(lead.Propose(t.Context(), audit.Note{Witness: "a", Kind: audit.NoteDisk, Text: text}))(t)
				time.Sleep(shortOrLong(2*lateAfter, time.Minute))
			}
			o := l.follower().opts
			note("seen")
			l.crash(o.Name)
			note("missed")

			o.Listener = must.Get(l.net.Listen(o.Name))(t)
			o.wall = func() time.Time { return time.Now().Add(wrong) }
			n := must.Get(Open(o))(t)
			got := map[string]bool{}
			n.OnEvents(func(_ uint64, evs []entry.Event, late bool) { got[evs[0].Text()] = late })
			l.run(o.Name, n)
			time.Sleep(shortOrLong(2*lateAfter, time.Minute))
			note("new")
			l.crash(o.Name)
			for text, want := range map[string]bool{"seen": true, "missed": true, "new": false} {
				if late, told := got[text]; !told || late != want {
					t.Errorf("with a clock that is wrong by %s, %q: %v", wrong, text, got)
				}
			}
		})
	}
}

// A restarted witness no longer knows that it had a quorum while another witness was isolated.
func TestRollingRestartDoesNotReportAnOldIsolation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		l.awaitUpgraded()
		time.Sleep(10 * time.Second)
		l.isolateFor(10*time.Second, "a")
		time.Sleep(70 * time.Second)
		waitUntil(t, "a is the leader", func() bool { return l.leader().TransferLeadership(t.Context(), "a") == nil })
		for _, name := range []string{"b", "c"} {
			l.crashAndRestart(time.Second, name)
			time.Sleep(10 * time.Second)
		}
		if events := l.matchingEvents("had no quorum"); len(events) > 0 {
			t.Errorf("the quorum was never lost, but the events are %q", events)
		}
	})
}
