package fencing_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
)

// Earlier Off readings count only if the power-off continues their series.
func TestEarlierOffReadings(t *testing.T) {
	poweringOn := func(since time.Duration) fencing.PowerState {
		if since > 0 && since < time.Second {
			return fencing.PowerTransition
		}
		return fencing.PowerOff
	}
	for name, c := range map[string]struct {
		gap       time.Duration
		state     func(time.Duration) fencing.PowerState
		shortened bool
	}{
		"continued":   {time.Second, constantState(fencing.PowerOff), true},
		"after a gap": {fencing.MaxReadingGap + time.Second, constantState(fencing.PowerOff), false},
		"interrupted": {time.Second, poweringOn, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &scriptedDevice{state: c.state}
				h := newHost(fencing.Level{m})
				h.Histories = []fencing.History{
					{OffSince: time.Now().Add(-time.Minute), OffUntil: time.Now().Add(-c.gap)},
				}
				r := fencing.Off(t.Context(), h, fencing.Timing{})
				if r.Outcome != fencing.Confirmed || (elapsedTime(r) < 20*time.Second) != c.shortened {
					t.Errorf("%s after %v: %s", r.Outcome, elapsedTime(r), r.Reason)
				}
				if len(m.commands) == 0 || m.reads[len(m.reads)-1] <= m.commands[len(m.commands)-1] {
					t.Errorf("want a command and then a reading, got commands at %v and readings at %v",
						m.commands, m.reads)
				}
			})
		})
	}
}
