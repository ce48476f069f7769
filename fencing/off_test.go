package fencing_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
)

const ms = time.Millisecond

// offAfter turns off d after the first command.
func offAfter(d time.Duration) func(time.Duration) fencing.PowerState {
	return func(since time.Duration) fencing.PowerState { return offIf(since >= d) }
}

// TestPollingSchedule: virtual time makes the intervals exact: 50 ms at first, 1 s after 5 s, 50 ms to confirm.
func TestPollingSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{state: offAfter(7500 * ms)}
		r := fencing.Off(t.Context(), host(fencing.Level{m}), fencing.Timing{ResendInterval: time.Hour})
		if r.Outcome != fencing.Confirmed {
			t.Fatal(r.Reason)
		}
		want := []time.Duration{0, 0} // first contact; and right after the command
		for at := 50 * ms; at <= 5050*ms; at += 50 * ms {
			want = append(want, at)
		}
		want = append(want, 6050*ms, 7050*ms, 8050*ms, 8100*ms)
		if fmt.Sprint(m.reads) != fmt.Sprint(want) {
			t.Errorf("read at %v\nwant    %v", m.reads, want)
		}
		if e := r.Evidence; e.DeviceTimeSeconds != 8.05 || e.OverheadSeconds != 0.05 {
			t.Errorf("device time %v s, overhead %v s", e.DeviceTimeSeconds, e.OverheadSeconds)
		}
	})
}

func TestTwoConsecutiveReadings(t *testing.T) {
	// Off in single readings at 0, 300 and 600 ms; really off from 2 s on.
	m := &machine{state: func(since time.Duration) fencing.PowerState {
		return offIf(since >= 2*time.Second || (since >= 0 && since%(300*ms) == 0))
	}}
	r := fence(t, fencing.Level{m})
	if r.Outcome != fencing.Confirmed || took(r) < 2*time.Second {
		t.Errorf("%s after %v: %s", r.Outcome, took(r), r.Reason)
	}
}

// TestUnansweredReadingBreaksTheRow: Off, silence, Off are not two consecutive readings.
func TestUnansweredReadingBreaksTheRow(t *testing.T) {
	n := 0
	m := &machine{state: always(fencing.PowerOff)}
	m.readErr = func(since time.Duration) error {
		n++
		return failIf(n%2 == 0, errors.New("no route to host"))
	}
	r := fence(t, fencing.Level{m})
	if r.Outcome == fencing.Confirmed {
		t.Error(r.Reason)
	}
}

// TestOutcomes: what one device does, and what becomes of it after how long.
func TestOutcomes(t *testing.T) {
	never := always(fencing.PowerOn)
	cases := map[string]struct {
		m        *machine
		want     fencing.Outcome
		took     time.Duration // exact, in virtual time
		commands int
		reason   string
	}{
		"off at once":         {&machine{}, fencing.Confirmed, 50 * ms, 1, "db1 is confirmed off"},
		"off meanwhile":       {&machine{offErr: func(int) error { return fencing.ErrAlreadyInState }}, fencing.Confirmed, 20 * time.Second, 1, "for 20s after the command"},
		"off, with errors":    {&machine{offErr: func(int) error { return errors.New("500") }}, fencing.Confirmed, 20 * time.Second, 8, "for 20s after the command"},
		"no effect":           {&machine{state: never}, fencing.Unknown, 20 * time.Second, 4, "did not confirm power-off within 20s"},
		"not ready for it":    {&machine{state: never, offErr: func(int) error { return fencing.ErrNotSent }}, fencing.Refused, 20 * time.Second, 9, "after 0 command(s)"},
		"stalled":             {&machine{stall: true}, fencing.Refused, 4900 * ms, 0, "did not respond within 4.9s"},
		"no route":            {&machine{readErr: func(time.Duration) error { return errors.New("no route") }}, fencing.Refused, time.Second, 0, "no route"},
		"401 at login":        {&machine{readErr: func(time.Duration) error { return permanent("401") }}, fencing.Refused, 0, 0, "401"},
		"403 to the command":  {&machine{offErr: func(int) error { return permanent("403") }}, fencing.Refused, 0, 1, "403"},
		"401 after it":        {&machine{readErr: failAfterCommand(permanent("401"))}, fencing.Unknown, 0, 1, "401"},
		"vanishes":            {&machine{readErr: failAfterCommand(errors.New("connection refused"))}, fencing.Unknown, 4900 * ms, 1, "stopped responding"},
		"proves nothing":      {&machine{proves: fencing.EvidenceUnknown}, fencing.Unknown, 50 * ms, 1, "did not say whether the host or an outlet is off"},
		"transition for ever": {&machine{state: always(fencing.PowerTransition)}, fencing.Unknown, 20 * time.Second, 4, "transition"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				started := time.Now()
				r := fencing.Off(t.Context(), host(fencing.Level{c.m}), fencing.Timing{})
				if r.Outcome != c.want || !strings.Contains(r.Reason, c.reason) {
					t.Errorf("%s: %s", r.Outcome, r.Reason)
				}
				if took := time.Since(started); took != c.took {
					t.Errorf("took %v, want %v", took, c.took)
				}
				if len(c.m.commands) != c.commands {
					t.Errorf("commands at %v, want %d", c.m.commands, c.commands)
				}
				if c.m.closed != 1 || c.m.closeErr != nil {
					t.Errorf("closed %d times, context %v", c.m.closed, c.m.closeErr)
				}
				if (r.Outcome == fencing.Confirmed) != (r.Evidence.Kind != fencing.EvidenceUnknown) {
					t.Errorf("outcome %s with grade %s", r.Outcome, r.Evidence.Kind)
				}
			})
		})
	}
}

func failAfterCommand(err error) func(time.Duration) error {
	return func(since time.Duration) error { return failIf(since >= 0, err) }
}

// TestLevels: AND inside a level, the next level at once after a failure, and no level after a proof.
func TestLevels(t *testing.T) {
	stalled := &machine{name: "bmc", stall: true}
	a := &machine{name: "outlet-a", proves: fencing.EvidenceFeedsOff, state: offAfter(3 * time.Second)}
	b := &machine{name: "outlet-b", proves: fencing.EvidenceFeedsOff, state: offAfter(2 * time.Second)}
	unused := &machine{name: "unused"}
	r := fence(t, fencing.Level{stalled}, fencing.Level{a, b}, fencing.Level{unused})
	if r.Outcome != fencing.Confirmed || r.Evidence.Kind != fencing.EvidenceFeedsOff || r.Evidence.Level != 2 {
		t.Fatalf("%+v", r)
	}
	// 4.9 s for the stalled one, then the maximum of the outlets and not their sum.
	if took(r) != 7950*ms {
		t.Errorf("took %v", took(r))
	}
	if !a.started.Equal(b.started) || len(unused.reads) > 0 || unused.closed > 0 {
		t.Errorf("a at %v, b at %v, unused %v", a.started, b.started, unused.reads)
	}
	if len(r.Evidence.Devices) != 3 || r.Evidence.Devices[1].Identity != "serial outlet-a" {
		t.Errorf("%+v", r.Evidence.Devices)
	}
}

// TestOneFeedStaysOn is the dual-fed host whose second outlet never switches: never a success.
func TestOneFeedStaysOn(t *testing.T) {
	a := &machine{name: "a", proves: fencing.EvidenceFeedsOff}
	b := &machine{name: "b", proves: fencing.EvidenceFeedsOff, state: always(fencing.PowerOn)}
	r := fence(t, fencing.Level{a, b})
	if r.Outcome != fencing.Unknown || !strings.Contains(r.Reason, "Device b (fencing level 1) failed") || strings.Contains(r.Reason, "Device a (fencing level 1) failed") {
		t.Errorf("%s: %s", r.Outcome, r.Reason)
	}
}

// TestFailureStopsTheLevel: a level that cannot pass any more does not hold up the next one.
func TestFailureStopsTheLevel(t *testing.T) {
	wrong := &machine{name: "wrong", readErr: func(time.Duration) error { return permanent("401") }}
	slow := &machine{name: "slow", state: offAfter(10 * time.Second)}
	next := &machine{name: "next"}
	r := fence(t, fencing.Level{wrong, slow}, fencing.Level{next})
	if r.Outcome != fencing.Confirmed || took(r) > 200*ms {
		t.Errorf("%s after %v: %s", r.Outcome, took(r), r.Reason)
	}
	if slow.closed != 1 || slow.closeErr != nil {
		t.Errorf("the stopped device was closed %d times, context %v", slow.closed, slow.closeErr)
	}
}

func TestWeakestGrade(t *testing.T) {
	r := fence(t, fencing.Level{&machine{}, &machine{proves: fencing.EvidenceFeedsOff}})
	if r.Evidence.Kind != fencing.EvidenceFeedsOff {
		t.Errorf("%s", r.Evidence.Kind)
	}
}

func TestOperationDeadlineAndCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		on := always(fencing.PowerOn)
		a, b := &machine{name: "a", state: on}, &machine{name: "b", state: on}
		r := fencing.Off(t.Context(), host(fencing.Level{a}, fencing.Level{b}), fencing.Timing{OffAttemptTimeout: 8 * time.Second, OperationTimeout: 10 * time.Second})
		if r.Outcome != fencing.Unknown || took(r) != 10*time.Second {
			t.Errorf("%s after %v: %s", r.Outcome, took(r), r.Reason)
		}
		if !strings.Contains(r.Reason, "the power operation timed out after 10s") {
			t.Error(r.Reason)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		c := &machine{}
		if r := fencing.Off(ctx, host(fencing.Level{c}), fencing.Timing{}); r.Outcome != fencing.Refused || len(c.commands) > 0 {
			t.Errorf("%s: %s", r.Outcome, r.Reason)
		}
	})
}

func TestUnusableAndInvalid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bad := fencing.NewUnusableDevice("bmc", errors.New("url is missing"))
		r := fencing.Off(t.Context(), host(fencing.Level{bad}, fencing.Level{&machine{}}), fencing.Timing{})
		if r.Outcome != fencing.Confirmed || r.Evidence.Level != 2 {
			t.Errorf("%+v", r)
		}
		many := slices.Repeat(fencing.Level{&machine{}}, fencing.MaxDevices+1)
		for name, h := range map[string]fencing.Host{"no level": host(), "empty level": host(nil, fencing.Level{&machine{}}), "too many": host(many)} {
			if r := fencing.Off(t.Context(), h, fencing.Timing{}); r.Outcome != fencing.Refused {
				t.Errorf("%s: %+v", name, r)
			}
			if r := fencing.On(t.Context(), h, fencing.Timing{}); r.Outcome != fencing.Refused {
				t.Errorf("%s: %+v", name, r)
			}
		}
	})
}

// TestEvidenceIsBounded: devices that answer long nonsense until the deadline do not fill the log.
func TestEvidenceIsBounded(t *testing.T) {
	noise := strings.Repeat("\x00<é\"\n\xff\u2028", 100)
	var level fencing.Level
	for range fencing.MaxDevices {
		n := 0
		m := &machine{name: noise, offErr: func(int) error { return errors.New(noise) }}
		m.state = func(time.Duration) fencing.PowerState { return fencing.PowerState(strings.Repeat("x", 3)) }
		m.parts = func(time.Duration) []fencing.PartReading {
			return slices.Repeat([]fencing.PartReading{{Name: noise, State: fencing.PowerState(noise), Raw: noise}}, fencing.MaxParts+1)
		}
		m.readErr = func(time.Duration) error {
			n++
			return failIf(n > 1 && n%3 == 0, errors.New(noise))
		}
		level = append(level, m)
	}
	r := fence(t, level)
	data, err := json.Marshal(r)
	if err != nil || len(data) > fencing.MaxEvidenceBytes {
		t.Fatalf("%d bytes, %v", len(data), err)
	}
	d := r.Evidence.Devices[0]
	if d.DroppedReadings == 0 || d.DroppedSteps == 0 || d.Steps[0].Action != "first contact" {
		t.Errorf("dropped %d readings, %d steps; first step %q", d.DroppedReadings, d.DroppedSteps, d.Steps[0].Action)
	}
	t.Logf("%d bytes for %d devices", len(data), fencing.MaxDevices)
}

// TestMeterThatLags: a device that says off beside the watts of before reads unknown until its meter falls. That is all that the
// proof takes longer, and a meter that needs longer than an attempt still lets the next one prove it.
func TestMeterThatLags(t *testing.T) {
	for _, c := range []struct{ lag, attempts, longer time.Duration }{
		{lag: 100 * ms, attempts: 1, longer: 150 * ms},
		{lag: 3 * time.Second, attempts: 1, longer: 150 * ms},
		{lag: 15 * time.Second, attempts: 1, longer: 1100 * ms},
		{lag: 45 * time.Second, attempts: 3, longer: 21 * time.Second}, // it was not seen on by the attempt that proves it, so that off has to last
	} {
		synctest.Test(t, func(t *testing.T) {
			m := &machine{proves: fencing.EvidenceFeedsOff, state: func(since time.Duration) fencing.PowerState {
				switch {
				case since < 0:
					return fencing.PowerOn
				case since < c.lag:
					return fencing.PowerUnknown
				}
				return fencing.PowerOff
			}}
			began := time.Now()
			for n := time.Duration(1); ; n++ {
				r := fencing.Off(t.Context(), host(fencing.Level{m}), fencing.Timing{})
				if r.Outcome == fencing.Confirmed || n == c.attempts {
					if took := time.Since(began); r.Outcome != fencing.Confirmed || took > c.lag+c.longer {
						t.Errorf("a meter that lags by %v: %s after %v and %d attempts: %s", c.lag, r.Outcome, took, n, r.Reason)
					}
					return
				}
			}
		})
	}
}

// slow takes a while for each answer.
type slow struct {
	machine
	takes time.Duration
}

func (s *slow) Read(ctx context.Context) (fencing.Reading, error) {
	r, err := s.machine.Read(ctx)
	time.Sleep(s.takes)
	return r, err
}

// TestIntervalCountsTheAnswer: readings are asked for every 50 ms although each answer takes 20, and a device that takes
// 90 keeps half of the interval for itself.
func TestIntervalCountsTheAnswer(t *testing.T) {
	for takes, want := range map[time.Duration][]time.Duration{
		20 * ms: {0, 20 * ms, 70 * ms, 120 * ms, 170 * ms, 220 * ms, 270 * ms, 320 * ms, 390 * ms},
		90 * ms: {0, 90 * ms, 205 * ms, 320 * ms, 460 * ms},
	} {
		m := &slow{machine: machine{state: offAfter(300 * ms)}, takes: takes}
		if takes == 90*ms {
			m.state = offAfter(200 * ms)
		}
		r := fence(t, fencing.Level{m})
		if r.Outcome != fencing.Confirmed || fmt.Sprint(m.reads) != fmt.Sprint(want) {
			t.Errorf("answers take %v: %s, read at %v, want %v", takes, r.Outcome, m.reads, want)
		}
	}
}

// stopped is the context of a process that was stopped beyond its deadline and goes on: nothing has ended it yet.
type stopped struct{ context.Context }

func (stopped) Deadline() (time.Time, bool) { return time.Now().Add(-time.Second), true }

// A process that wakes up after its time sends no command: its successor may have done the opposite since.
func TestNoCommandAfterTheTimeIsOver(t *testing.T) {
	ctx := stopped{context.Background()}
	f := newFeed("outlet 1", 0)
	host := fencing.Host{Name: "db1", Levels: []fencing.Level{{f}}}
	if res := fencing.Off(ctx, host, fencing.Timing{}); len(f.orders) > 0 || res.Outcome != fencing.Refused {
		t.Errorf("off: %d commands, %s", len(f.orders), res.Outcome)
	}
	f.on = false
	if res := fencing.On(ctx, host, fencing.Timing{}); len(f.orders) > 0 || res.Outcome == fencing.Confirmed {
		t.Errorf("on: %d commands, %s: %s", len(f.orders), res.Outcome, res.Reason)
	}
}

func TestBeginComesBeforeEveryCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := &machine{}, &machine{}
		h := host(fencing.Level{first}, fencing.Level{second})
		h.BeforeCommand = func() error { return errors.New("taken back") }
		if r := fencing.Off(t.Context(), h, fencing.Timing{}); r.Outcome != fencing.Refused || len(first.commands)+len(second.commands) > 0 {
			t.Errorf("%s after %v and %v", r.Outcome, first.commands, second.commands)
		}

		slow := &machine{}
		h = host(fencing.Level{slow})
		h.BeforeCommand = func() error { time.Sleep(6 * time.Second); return nil }
		if r := fencing.Off(t.Context(), h, fencing.Timing{}); r.Outcome != fencing.Confirmed || slow.reads[1] != slow.commands[0] || slow.commands[0] < 6*time.Second || slow.reads[2] != slow.commands[0] {
			t.Errorf("%s; the command at %v needs a fresh reading before it: %v", r.Outcome, slow.commands, slow.reads)
		}
	})
}
