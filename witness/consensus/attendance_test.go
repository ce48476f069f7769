package consensus

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/entry"
)

// What happens to the witnesses themselves is written down once, as soon as somebody
// can, with its true length; what is no news is not.
func TestWitnessesTellOfThemselves(t *testing.T) {
	// Both are beyond silentAfter.
	minutes, longer := size(1, 5), size(1, 9)
	off, apart := time.Duration(minutes)*time.Minute, time.Duration(longer)*time.Minute
	away := []string{"witness-unreachable: |2 of 3 witnesses are up, so one more failure", fmt.Sprintf("witness-reachable: |after %dm", minutes)}
	none := []string{fmt.Sprintf("no-quorum: |for %dm", longer)}
	const allOff = "no-quorum: all witnesses were down|"
	type scenario struct {
		happens func(l *lab)
		want    []string // beginning and a part of each event
	}
	each(t, map[string]scenario{
		"a restart of each, one after the other": {func(l *lab) {
			for _, name := range abc {
				l.outage(0, name)
				time.Sleep(20 * time.Second)
			}
		}, nil},
		"the leader moves":  {loseLeader, nil},
		"a follower is off": {func(l *lab) { l.outage(off, l.follower().name) }, away},
		"the leader is off": {func(l *lab) { l.outage(off, l.leader().name) }, away},
		"one is cut off alone, and leads afterwards": {func(l *lab) {
			f := l.follower()
			l.partition(off, f.name)
			until(l.t, "it leads", func() bool {
				return f.IsLeader() || l.leader().TransferLeadership(l.t.Context(), f.name) == nil && f.IsLeader()
			})
		}, away},
		"nobody reaches anybody": {func(l *lab) { l.partition(apart, abc...) }, none},
		"two are off": {func(l *lab) {
			f := l.followers()
			l.outage(apart, f[0].name, f[1].name)
		}, none},
		"all are off": {func(l *lab) { blackout(l, apart, 0) }, []string{fmt.Sprintf("%s%dm", allOff, longer)}},
		"all are off, and their wall clocks are set back": {func(l *lab) { blackout(l, time.Minute, -30*365*24*time.Hour) }, []string{allOff + "from their wall clocks"}},
		"all are off, and no wall clock went on":          {func(l *lab) { blackout(l, time.Minute, -time.Minute) }, []string{allOff + "from their wall clocks"}},
		"all are off, and the next leader is lost at once": {func(l *lab) {
			blackout(l, time.Minute, 0)
			loseLeader(l)
		}, []string{allOff + "1m"}},
	}, func(t *testing.T, c scenario) {
		l := newLab(t, nil, abc...)
		l.upgraded()
		told := func() []string { return l.events("^(no-quorum|witness-unreachable|witness-reachable):") }
		time.Sleep(size(2*gapsKnown, time.Minute))
		if got := told(); got != nil {
			t.Fatalf("before anything happens: %q", got)
		}
		c.happens(l)
		time.Sleep(size(silentAfter+gapsKnown, time.Minute))
		lead := l.leader()
		index, got := lead.State().Index, told()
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
		time.Sleep(size(silentAfter+gapsKnown, 10*time.Minute))
		if now := lead.State().Index; now != index {
			t.Errorf("%d entries while nothing happened", now-index)
		}
	})
}

// blackout turns all witnesses off for a while; their wall clocks are wrong by so much afterwards.
func blackout(l *lab, length, wrong time.Duration) {
	l.put("/k", "the last entry before")
	l.tune = func(o *Options) { o.wall = func() time.Time { return time.Now().Add(wrong) } }
	l.outage(length, abc...)
}

// loseLeader crashes the leader, and starts it again when there is another one.
func loseLeader(l *lab) {
	name := l.leader().name
	l.crash(name)
	l.leader()
	l.start(name)
}

// Reports count the time in which nobody led, whoever was lost with the leader;
// leases do not.
func TestTimeWithoutALeaderIsCounted(t *testing.T) {
	each(t, map[string]func(l *lab){
		"the leader vanishes":                 func(l *lab) { l.crash(l.leader().name) },
		"nobody reaches anybody for a minute": func(l *lab) { l.partition(time.Minute, abc...) },
		"the leader vanishes after a restart of the others": func(l *lab) {
			for _, f := range l.followers() {
				l.outage(0, f.name)
				time.Sleep(3 * helloEvery)
			}
			l.crash(l.leader().name)
		},
		"all are off for a minute": func(l *lab) { l.outage(time.Minute, abc...) },
	}, func(t *testing.T, fault func(l *lab)) {
		l := newLab(t, nil, abc...)
		lead := l.upgraded()
		put(t, lead.Node, "/k", "before")
		before, began := lead.State(), time.Now()
		time.Sleep(30 * time.Second) // without an entry
		fault(l)
		lead = l.leader()
		done, passed := put(t, lead.Node, "/k", "after"), time.Since(began)
		// Another may lead by now and have confirmed it: then this state is older.
		must.NoError(t, lead.waitApplied(t.Context(), done.Index))
		after := lead.State()
		if got := after.Elapsed().Sub(before.Elapsed()); (got - passed).Abs() > 300*time.Millisecond {
			t.Errorf("%s passed, the state says %s", passed, got)
		}
		if stood := passed - after.Now.Sub(before.Now); stood < 30*time.Second {
			t.Errorf("the clock of leases stood still for %s only", stood)
		}
	})
}

// TestWhatWasMissedIsLate: and what happens is not, also for a witness whose clock is wrong.
func TestWhatWasMissedIsLate(t *testing.T) {
	for _, wrong := range []time.Duration{0, 24 * time.Hour, -24 * time.Hour} {
		trio(t, func(t *testing.T, l *lab) {
			lead := l.upgraded()
			note := func(text string) {
				must.Get(lead.Propose(t.Context(), audit.Note{Node: "a", Kind: audit.NoteDisk, Text: text}))(t)
				time.Sleep(size(2*lateAfter, time.Minute))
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
			time.Sleep(size(2*lateAfter, time.Minute))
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
