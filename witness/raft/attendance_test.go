package raft

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"quorate/witness"
)

// told returns the events that speak of the witnesses themselves.
func told(s *witness.State) []string {
	var out []string
	for _, ev := range s.Events(0) {
		switch ev.Kind {
		case "no-majority", "witness-silent", "witness-back":
			out = append(out, ev.Kind+": "+ev.Text)
		}
	}
	return out
}

// What happens to the witnesses themselves is written down once, as soon as somebody
// can, with its true length; what is no news is not.
func TestWitnessesTellOfThemselves(t *testing.T) {
	restart := func(l *lab, name string) { l.crash(name); l.start(name) }
	for name, c := range map[string]struct {
		happens func(l *lab)
		want    []string // beginning and a part of each event
	}{
		"a restart of each, one after the other": {func(l *lab) {
			for _, name := range []string{"a", "b", "c"} {
				restart(l, name)
				time.Sleep(20 * time.Second)
			}
		}, nil},
		"the leader moves": {func(l *lab) { l.crash(l.leader().opts.Name); l.leader(); l.start(missing(l)) }, nil},
		"a follower is off for five minutes": {func(l *lab) {
			name := l.followers()[0].opts.Name
			l.crash(name)
			time.Sleep(5 * time.Minute)
			l.start(name)
		}, []string{"witness-silent: |2 of 3 witnesses are alive: one more failure", "witness-back: |after 5m"}},
		"the leader is off for five minutes": {func(l *lab) {
			name := l.leader().opts.Name
			l.crash(name)
			time.Sleep(5 * time.Minute)
			l.start(name)
		}, []string{"witness-silent: |2 of 3", "witness-back: |after 5m"}},
		"one is cut off alone, and leads afterwards": {func(l *lab) {
			f := l.followers()[0]
			l.net.Isolate(f.opts.Name)
			time.Sleep(5 * time.Minute)
			l.net.Heal()
			until(l.t, "it leads", func() bool {
				return f.IsLeader() || l.leader().TransferLeadership(l.t.Context(), f.opts.Name) == nil && f.IsLeader()
			})
		}, []string{"witness-silent: |2 of 3", "witness-back: |after 5m"}},
		"nobody reaches anybody for nine minutes": {func(l *lab) {
			for _, name := range []string{"a", "b", "c"} {
				l.net.Isolate(name)
			}
			time.Sleep(9 * time.Minute)
			l.net.Heal()
		}, []string{"no-majority: |for 9m"}},
		"two are off for nine minutes": {func(l *lab) {
			lead := l.leader().opts.Name
			var off []string
			for _, f := range l.followers() {
				if f.opts.Name != lead {
					off = append(off, f.opts.Name)
				}
			}
			for _, name := range off {
				l.crash(name)
			}
			time.Sleep(9 * time.Minute)
			for _, name := range off {
				l.start(name)
			}
		}, []string{"no-majority: |for 9m"}},
		"all are off for nine minutes":                    {func(l *lab) { blackout(l, 9*time.Minute, 0) }, []string{"no-majority: all witnesses were off at once|9m"}},
		"all are off, and their wall clocks are set back": {func(l *lab) { blackout(l, time.Minute, -30*365*24*time.Hour) }, []string{"no-majority: all witnesses were off at once|by their wall clocks"}},
		"all are off, and no wall clock went on":          {func(l *lab) { blackout(l, time.Minute, -time.Minute) }, []string{"no-majority: all witnesses were off at once|by their wall clocks"}},
		"all are off, and the next leader is lost at once": {func(l *lab) {
			blackout(l, time.Minute, 0)
			name := l.leader().opts.Name
			l.crash(name)
			l.leader()
			l.start(name)
		}, []string{"no-majority: all witnesses were off at once|1m"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLab(t, nil, "a", "b", "c")
				lead := l.leader()
				until(t, "the feature level", func() bool { return lead.State().Level == witness.Level })
				time.Sleep(time.Minute)
				if got := told(lead.State()); got != nil {
					t.Fatalf("before anything happens: %q", got)
				}
				c.happens(l)
				time.Sleep(time.Minute)
				lead = l.leader()
				index, got := lead.State().Index, told(lead.State())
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
				time.Sleep(10 * time.Minute)
				if now := lead.State().Index; now != index {
					t.Errorf("%d entries while nothing happened", now-index)
				}
			})
		})
	}
}

// blackout turns all witnesses off for a while; their wall clocks are wrong by so much afterwards.
func blackout(l *lab, length, wrong time.Duration) {
	put(l.t, l.leader().Node, "/k", "the last entry before")
	l.tune = func(o *Options) { o.wall = func() time.Time { return time.Now().Add(wrong) } }
	for _, name := range []string{"a", "b", "c"} {
		l.crash(name)
	}
	time.Sleep(length)
	for _, name := range []string{"a", "b", "c"} {
		l.start(name)
	}
}

func missing(l *lab) string {
	for name := range l.peers {
		if l.live[name] == nil {
			return name
		}
	}
	return ""
}
