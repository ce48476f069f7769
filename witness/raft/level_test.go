package raft

import (
	"testing"
	"testing/synctest"
	"time"

	"quorate/witness"
)

// A rolling upgrade: the feature level rises when the last witness is upgraded,
// and not before. An older version is not taken in afterwards.
func TestLevelRisesWithTheLastUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const old = witness.Level - 1
		version := old
		l := newLab(t, func(o *Options) { o.level = new(version) }, "a", "b", "c")
		l.leader()
		put(t, l.live["a"].Node, "/k", "v")
		version = witness.Level
		for _, name := range []string{"a", "b", "c"} {
			time.Sleep(10 * time.Second) // hellos are exchanged
			if got := l.leader().State().Level; got != old {
				t.Fatalf("level %d before %s is upgraded, want %d", got, name, old)
			}
			l.crash(name)
			l.start(name)
			l.leader()
		}
		until(t, "the level rises", func() bool { return l.leader().State().Level == witness.Level })
		l.settle()

		version = old
		l.start("d")
		err := l.leader().AddMember(t.Context(), "d", "d")
		if witness.ErrorCode(err) != witness.CodeRefused {
			t.Errorf("a witness of an older version is taken in: %v", err)
		}
		until(t, "it is no member any more", func() bool { return len(l.leader().Members()) == 3 })
	})
}

// A version on trial may have to make room for the one before it, which could not start
// on the log of a higher level: it waits until it is kept.
func TestLevelWaitsForATrial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		version, trial := witness.Level-1, false
		l := newLab(t, func(o *Options) { o.level, o.Trial = new(version), trial }, "a", "b", "c")
		l.leader()
		version = witness.Level
		for _, name := range []string{"a", "b", "c"} {
			trial = name == "c"
			l.crash(name)
			l.start(name)
			l.leader()
		}
		time.Sleep(time.Minute)
		if got := l.leader().State().Level; got != witness.Level-1 {
			t.Errorf("level %d while c may go back", got)
		}
		l.live["c"].Settled()
		until(t, "the level rises", func() bool { return l.leader().State().Level == witness.Level })
	})
}
