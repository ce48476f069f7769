package fencing_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
)

// feed is a simulated outlet that obeys after a delay. It records the commands that it received and
// the times at which it really switched.
type feed struct {
	name      string
	delay     time.Duration
	stuckOn   bool      // stuckOn makes the feed accept the command but never switch off.
	stuckOff  bool      // stuckOff makes the feed accept the command but never switch on again.
	ignores   bool      // ignores lets a switch in progress continue despite a new command.
	onAgainAt time.Time // onAgainAt, unless zero, is when the feed switches on by itself.

	on       bool
	due      time.Time // due is when the latest command takes effect.
	want     bool
	changes  []change // changes lists the real changes of the state.
	commands []change // commands lists the commands received.
}

type change struct {
	on bool
	at time.Time
}

func newFeed(name string, delay time.Duration) *feed {
	return &feed{name: name, delay: delay, on: true}
}

// applyDueChanges applies the pending command and the spontaneous power-on if their time has come.
func (f *feed) applyDueChanges() {
	if !f.due.IsZero() && !time.Now().Before(f.due) {
		f.on = f.want
		f.changes = append(f.changes, change{f.on, f.due})
		f.due = time.Time{}
	}
	if !f.onAgainAt.IsZero() && !time.Now().Before(f.onAgainAt) {
		f.on, f.onAgainAt = true, time.Time{}
	}
}

// receiveCommand records a command and schedules the switch, unless the feed is stuck or already in
// that state.
func (f *feed) receiveCommand(on bool) error {
	f.applyDueChanges()
	f.commands = append(f.commands, change{on, time.Now()})
	if !f.ignores && f.want != on {
		f.due = time.Time{}
	}
	isStuck := f.stuckOn
	if on {
		isStuck = f.stuckOff
	}
	if isStuck || f.on == on {
		return nil
	}
	f.want, f.due = on, time.Now().Add(f.delay)
	return nil
}

func (f *feed) Name() string                { return f.name }
func (f *feed) Off(context.Context) error   { return f.receiveCommand(false) }
func (f *feed) On(context.Context) error    { return f.receiveCommand(true) }
func (f *feed) Close(context.Context) error { return nil }

func (f *feed) Read(context.Context) (fencing.Reading, error) {
	f.applyDueChanges()
	return fencing.Reading{State: powerState(f.on), At: time.Now(), OffEvidence: fencing.EvidenceFeedsOff}, nil
}

func (f *feed) Check(context.Context) (fencing.Readiness, error) { return fencing.Readiness{}, nil }

// switchTimes returns when the feed last went off and when it last went on. A time is zero if that
// never happened.
func (f *feed) switchTimes() (off, on time.Time) {
	for _, c := range f.changes {
		if c.on {
			on = c.at
		} else {
			off = c.at
		}
	}
	return off, on
}

// No feed goes on again before all feeds were off at the same moment. The slower feed alone
// determines the duration.
func TestRebootWaitsUntilAllFeedsAreOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newFeed("a", time.Second), newFeed("b", 4*time.Second)
		r := fencetest.PowerCycle(t, newHost(fencing.Level{a, b}), fencing.Timing{})
		aOff, aOn := a.switchTimes()
		bOff, bOn := b.switchTimes()
		if !aOn.After(bOff) || !bOn.After(aOff) {
			t.Errorf("a was off from %v to %v, b from %v to %v: the host had power all the time", aOff, aOn, bOff, bOn)
		}
		if took := elapsedTime(r); took != 4050*time.Millisecond {
			t.Errorf("off took %v, want that of the slower feed", took)
		}
		if !a.commands[0].at.Equal(b.commands[0].at) {
			t.Errorf("the feeds received their commands at %v and %v, want the same time",
				a.commands[0].at, b.commands[0].at)
		}
	})
}

// A PDU that restarts switches its outlet on again while the other feed is still going off. The
// host was never without power, so the power-off is not confirmed until both feeds are off at once.
func TestFeedsAreOffTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newFeed("a", time.Second), newFeed("b", 4*time.Second)
		a.onAgainAt = time.Now().Add(2 * time.Second)
		r := fencing.Off(t.Context(), newHost(fencing.Level{a, b}), fencing.Timing{})
		a.applyDueChanges()
		b.applyDueChanges()
		if r.Outcome == fencing.Confirmed && (a.on || b.on) {
			t.Errorf("off is confirmed, and a is on: %v, b is on: %v: %s", a.on, b.on, r.Reason)
		}
		evidence := r.Evidence.Devices[0]
		tooFewReadings := evidence.DroppedReadings == 0 && len(evidence.Readings) < 4
		if r.Outcome != fencing.Confirmed || len(a.commands) != 2 || tooFewReadings {
			t.Errorf("%s with %v: want a switched off once more, and both read off after that", r.Outcome, a.commands)
		}
	})
}

// A feed that is off stays off until a power-on is requested, even if the fencing as a whole
// failed.
func TestFeedStaysOffAfterFailedFencing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newFeed("a", time.Second), newFeed("b", time.Second)
		b.stuckOn = true
		if r := fencing.Off(t.Context(), newHost(fencing.Level{a, b}), fencing.Timing{}); r.Outcome != fencing.Unknown {
			t.Fatalf("%+v", r)
		}
		for _, f := range []*feed{a, b} {
			for _, o := range f.commands {
				if o.on {
					t.Errorf("%s received an unexpected power-on command at %v", f.name, o.at)
				}
			}
		}
		// The next attempt finds one feed off already.
		b.stuckOn = false
		if r := fencing.Off(t.Context(), newHost(fencing.Level{a, b}), fencing.Timing{}); r.Outcome !=
			fencing.Confirmed {
			t.Errorf("%s: %s", r.Outcome, r.Reason)
		}
	})
}

// The power-off is confirmed, and the failure of the following power-on is reported separately.
func TestRebootThatStaysOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFeed("a", time.Second)
		a.stuckOff = true
		fencetest.ExpectOutcome(t, fencing.Timing{}, fencing.Confirmed, "", a)
		r := fencing.On(t.Context(), newHost(fencing.Level{a}), fencing.Timing{OnAttemptTimeout: 5 * time.Second})
		if r.Outcome != fencing.Unknown || !strings.Contains(r.Reason, "db1 may still be off") {
			t.Errorf("%+v", r)
		}
	})
}
