package raft

import (
	"testing"
	"testing/synctest"
	"time"

	"quorate/witness"
)

// Reports count the time in which nobody led, whoever was lost with the leader;
// leases do not.
func TestTimeWithoutALeaderIsCounted(t *testing.T) {
	for name, fault := range map[string]func(l *lab){
		"the leader vanishes": func(l *lab) { l.crash(l.leader().opts.Name) },
		"nobody reaches anybody for a minute": func(l *lab) {
			for _, name := range []string{"a", "b", "c"} {
				l.net.Isolate(name)
			}
			time.Sleep(time.Minute)
			l.net.Heal()
		},
		"the leader vanishes after a restart of the others": func(l *lab) {
			for _, f := range l.followers() {
				l.crash(f.opts.Name)
				l.start(f.opts.Name)
				time.Sleep(3 * helloEvery)
			}
			l.crash(l.leader().opts.Name)
		},
		"all are off for a minute": func(l *lab) {
			for _, name := range []string{"a", "b", "c"} {
				l.crash(name)
			}
			time.Sleep(time.Minute)
			for _, name := range []string{"a", "b", "c"} {
				l.start(name)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLab(t, nil, "a", "b", "c")
				lead := l.leader()
				until(t, "the feature level", func() bool { return lead.State().Level == witness.Level })
				put(t, lead.Node, "/k", "before")
				before, began := lead.State(), time.Now()
				time.Sleep(30 * time.Second) // without an entry
				fault(l)
				lead = l.leader()
				done, passed := put(t, lead.Node, "/k", "after"), time.Since(began)
				// Another may lead by now and have confirmed it: then this state is older.
				if err := lead.waitApplied(t.Context(), done.Index); err != nil {
					t.Fatal(err)
				}
				after := lead.State()
				if got := after.Elapsed() - before.Elapsed(); (got - passed).Abs() > 300*time.Millisecond {
					t.Errorf("%s passed, the state says %s", passed, got)
				}
				if stood := passed - (after.Now - before.Now); stood < 30*time.Second {
					t.Errorf("the clock of leases stood still for %s only", stood)
				}
			})
		})
	}
}
