package raft

import (
	"testing"
	"testing/synctest"
	"time"

	"quorate/witness"
)

// TestWhatWasMissedIsLate: and what happens is not, also for a witness whose clock is wrong.
func TestWhatWasMissedIsLate(t *testing.T) {
	for _, wrong := range []time.Duration{0, 24 * time.Hour, -24 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			l := newLab(t, nil, "a", "b", "c")
			lead := l.leader()
			until(t, "the feature level", func() bool { return lead.State().Level == witness.Level })
			note := func(text string) {
				if _, err := lead.Propose(t.Context(), witness.AuditNote{Node: "a", Kind: witness.NoteDisk, Text: text}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute)
			}
			o := l.followers()[0].opts
			note("seen")
			l.crash(o.Name)
			note("missed")

			var err error
			if o.Listener, err = l.net.Listen(o.Name); err != nil {
				t.Fatal(err)
			}
			o.wall = func() time.Time { return time.Now().Add(wrong) }
			n, err := Open(o)
			if err != nil {
				t.Fatal(err)
			}
			got := map[string]bool{}
			n.OnEvents(func(_ uint64, evs []witness.Event, late bool) { got[evs[0].Text] = late })
			l.run(o.Name, n)
			time.Sleep(time.Minute)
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
