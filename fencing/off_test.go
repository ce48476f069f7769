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

// offAfter returns a state function for a device that is off from d after the first command on.
func offAfter(d time.Duration) func(time.Duration) fencing.PowerState {
	return func(since time.Duration) fencing.PowerState { return offIf(since >= d) }
}

// The device is read every 50 ms at first, every second after 5 s, and 50 ms after the first Off to
// confirm it. Virtual time makes the intervals exact.
func TestPollingSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &scriptedDevice{state: offAfter(7500 * ms)}
		r := fencing.Off(t.Context(), newHost(fencing.Level{m}), fencing.Timing{ResendInterval: time.Hour})
		if r.Outcome != fencing.Confirmed {
			t.Fatal(r.Reason)
		}
		want := []time.Duration{0, 0} // These are the first contact and the reading right after the command.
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
	// Single readings at 0, 300 and 600 ms show Off. The machine is really off from 2 s on.
	m := &scriptedDevice{state: func(since time.Duration) fencing.PowerState {
		return offIf(since >= 2*time.Second || (since >= 0 && since%(300*ms) == 0))
	}}
	r := powerOff(t, fencing.Level{m})
	if r.Outcome != fencing.Confirmed || elapsedTime(r) < 2*time.Second {
		t.Errorf("%s after %v: %s", r.Outcome, elapsedTime(r), r.Reason)
	}
}

// Two Off readings with an unanswered reading between them are not consecutive.
func TestUnansweredReadingBreaksTheStreak(t *testing.T) {
	n := 0
	m := &scriptedDevice{state: constantState(fencing.PowerOff)}
	m.readErr = func(since time.Duration) error {
		n++
		return failIf(n%2 == 0, errors.New("no route to host"))
	}
	r := powerOff(t, fencing.Level{m})
	if r.Outcome == fencing.Confirmed {
		t.Error(r.Reason)
	}
}

// TestOutcomes checks the outcome, the duration and the number of commands for each behavior of a
// single device.
func TestOutcomes(t *testing.T) {
	never := constantState(fencing.PowerOn)
	cases := map[string]struct {
		m        *scriptedDevice
		want     fencing.Outcome
		took     time.Duration // took is exact, because the time is virtual.
		commands int
		reason   string
	}{
		"off at once": {&scriptedDevice{}, fencing.Confirmed, 50 * ms, 1, "db1 is confirmed off"},
		"off meanwhile": {
			&scriptedDevice{offErr: func(int) error { return fencing.ErrAlreadyInState }},
			fencing.Confirmed,
			20 * time.Second,
			1,
			"for 20s after the command",
		},
		"off, with errors": {
			&scriptedDevice{offErr: func(int) error { return errors.New("500") }},
			fencing.Confirmed,
			20 * time.Second,
			8,
			"for 20s after the command",
		},
		"no effect": {
			&scriptedDevice{state: never}, fencing.Unknown, 20 * time.Second, 4, "did not confirm power-off within 20s",
		},
		"not ready for it": {
			&scriptedDevice{state: never, offErr: func(int) error { return fencing.ErrNotSent }},
			fencing.Refused,
			20 * time.Second,
			9,
			"commands sent: 0",
		},
		"stalled": {
			&scriptedDevice{stall: true}, fencing.Refused, 4900 * ms, 0, "did not respond within 4.9s",
		},
		"no route": {
			&scriptedDevice{readErr: func(time.Duration) error { return errors.New("no route") }},
			fencing.Refused,
			time.Second,
			0,
			"no route",
		},
		"401 at login": {
			&scriptedDevice{readErr: func(time.Duration) error { return permanentError("401") }},
			fencing.Refused,
			0,
			0,
			"401",
		},
		"403 to the command": {
			&scriptedDevice{offErr: func(int) error { return permanentError("403") }},
			fencing.Refused,
			0,
			1,
			"403",
		},
		"401 after it": {
			&scriptedDevice{readErr: failAfterCommand(permanentError("401"))},
			fencing.Unknown,
			0,
			1,
			"401",
		},
		"vanishes": {
			&scriptedDevice{readErr: failAfterCommand(errors.New("connection refused"))},
			fencing.Unknown,
			4900 * ms,
			1,
			"stopped responding",
		},
		"proves nothing": {
			&scriptedDevice{evidenceKind: fencing.EvidenceUnknown},
			fencing.Unknown,
			50 * ms,
			1,
			"cannot accept that result because of an internal error",
		},
		"transition for ever": {
			&scriptedDevice{state: constantState(fencing.PowerTransition)},
			fencing.Unknown,
			20 * time.Second,
			4,
			"may still change",
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				started := time.Now()
				r := fencing.Off(t.Context(), newHost(fencing.Level{c.m}), fencing.Timing{})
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

// failAfterCommand returns a read error function that fails with err from the first command on.
func failAfterCommand(err error) func(time.Duration) error {
	return func(since time.Duration) error { return failIf(since >= 0, err) }
}

// All devices of a level must be off. The next level starts at once after a failure, and no level
// is tried after a confirmation.
func TestLevels(t *testing.T) {
	stalled := &scriptedDevice{name: "bmc", stall: true}
	a := &scriptedDevice{name: "outlet-a", evidenceKind: fencing.EvidenceFeedsOff, state: offAfter(3 * time.Second)}
	b := &scriptedDevice{name: "outlet-b", evidenceKind: fencing.EvidenceFeedsOff, state: offAfter(2 * time.Second)}
	unused := &scriptedDevice{name: "unused"}
	r := powerOff(t, fencing.Level{stalled}, fencing.Level{a, b}, fencing.Level{unused})
	if r.Outcome != fencing.Confirmed || r.Evidence.Kind != fencing.EvidenceFeedsOff || r.Evidence.Level != 2 {
		t.Fatalf("%+v", r)
	}
	// The stalled device takes 4.9 s. The outlets then take the maximum of their times, not the
	// sum.
	if elapsedTime(r) != 7950*ms {
		t.Errorf("took %v", elapsedTime(r))
	}
	if !a.started.Equal(b.started) || len(unused.reads) > 0 || unused.closed > 0 {
		t.Errorf("a at %v, b at %v, unused %v", a.started, b.started, unused.reads)
	}
	if len(r.Evidence.Devices) != 3 || r.Evidence.Devices[1].Identity != "serial outlet-a" {
		t.Errorf("%+v", r.Evidence.Devices)
	}
}

// A host with two feeds, of which one never switches off, must never be confirmed off.
func TestOneFeedStaysOn(t *testing.T) {
	a := &scriptedDevice{name: "a", evidenceKind: fencing.EvidenceFeedsOff}
	b := &scriptedDevice{name: "b", evidenceKind: fencing.EvidenceFeedsOff, state: constantState(fencing.PowerOn)}
	r := powerOff(t, fencing.Level{a, b})
	blamesA := strings.Contains(r.Reason, "Device a (fencing level 1) failed")
	blamesB := strings.Contains(r.Reason, "Device b (fencing level 1) failed")
	if r.Outcome != fencing.Unknown || !blamesB || blamesA {
		t.Errorf("%s: %s", r.Outcome, r.Reason)
	}
}

// A level that can no longer succeed does not delay the next one.
func TestFailureStopsTheLevel(t *testing.T) {
	wrong := &scriptedDevice{name: "wrong", readErr: func(time.Duration) error { return permanentError("401") }}
	slow := &scriptedDevice{name: "slow", state: offAfter(10 * time.Second)}
	next := &scriptedDevice{name: "next"}
	r := powerOff(t, fencing.Level{wrong, slow}, fencing.Level{next})
	if r.Outcome != fencing.Confirmed || elapsedTime(r) > 200*ms {
		t.Errorf("%s after %v: %s", r.Outcome, elapsedTime(r), r.Reason)
	}
	if slow.closed != 1 || slow.closeErr != nil {
		t.Errorf("the stopped device was closed %d times, context %v", slow.closed, slow.closeErr)
	}
}

func TestWeakestEvidenceKind(t *testing.T) {
	r := powerOff(t, fencing.Level{&scriptedDevice{}, &scriptedDevice{evidenceKind: fencing.EvidenceFeedsOff}})
	if r.Evidence.Kind != fencing.EvidenceFeedsOff {
		t.Errorf("%s", r.Evidence.Kind)
	}
}

func TestOperationDeadlineAndCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		on := constantState(fencing.PowerOn)
		a, b := &scriptedDevice{name: "a", state: on}, &scriptedDevice{name: "b", state: on}
		r := fencing.Off(t.Context(), newHost(fencing.Level{a}, fencing.Level{b}), fencing.Timing{
			OffAttemptTimeout: 8 * time.Second,
			OperationTimeout:  10 * time.Second,
		})
		if r.Outcome != fencing.Unknown || elapsedTime(r) != 10*time.Second {
			t.Errorf("%s after %v: %s", r.Outcome, elapsedTime(r), r.Reason)
		}
		if !strings.Contains(r.Reason, "the fencing operation timed out after 10s") {
			t.Error(r.Reason)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		c := &scriptedDevice{}
		if r := fencing.Off(ctx, newHost(fencing.Level{c}), fencing.Timing{}); r.Outcome != fencing.Refused ||
			len(c.commands) > 0 {
			t.Errorf("%s: %s", r.Outcome, r.Reason)
		}
	})
}

func TestUnusableDeviceAndInvalidLevels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bad := fencing.NewUnusableDevice("bmc", errors.New("url is missing"))
		r := fencing.Off(t.Context(), newHost(fencing.Level{bad}, fencing.Level{&scriptedDevice{}}), fencing.Timing{})
		if r.Outcome != fencing.Confirmed || r.Evidence.Level != 2 {
			t.Errorf("%+v", r)
		}
		many := slices.Repeat(fencing.Level{&scriptedDevice{}}, fencing.MaxDevices+1)
		for name, h := range map[string]fencing.Host{
			"no level":    newHost(),
			"empty level": newHost(nil, fencing.Level{&scriptedDevice{}}),
			"too many":    newHost(many),
		} {
			if r := fencing.Off(t.Context(), h, fencing.Timing{}); r.Outcome != fencing.Refused {
				t.Errorf("%s: %+v", name, r)
			}
			if r := fencing.On(t.Context(), h, fencing.Timing{}); r.Outcome != fencing.Refused {
				t.Errorf("%s: %+v", name, r)
			}
		}
	})
}

// Devices that return long garbage until the deadline must not produce more than MaxEvidenceBytes
// of evidence.
func TestEvidenceIsBounded(t *testing.T) {
	noise := strings.Repeat("\x00<é\"\n\xff\u2028", 100)
	var level fencing.Level
	for range fencing.MaxDevices {
		n := 0
		m := &scriptedDevice{name: noise, offErr: func(int) error { return errors.New(noise) }}
		m.state = func(time.Duration) fencing.PowerState { return fencing.PowerState(strings.Repeat("x", 3)) }
		m.parts = func(time.Duration) []fencing.PartReading {
			return slices.Repeat([]fencing.PartReading{{Name: noise, State: fencing.PowerState(noise), Raw: noise}},
				fencing.MaxParts+1)
		}
		m.readErr = func(time.Duration) error {
			n++
			return failIf(n > 1 && n%3 == 0, errors.New(noise))
		}
		level = append(level, m)
	}
	r := powerOff(t, level)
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

// A device that reports Off while its meter still shows the earlier load reads as unknown until the
// meter falls. The confirmation is delayed only by that lag. If the lag exceeds one attempt, a
// later attempt confirms the power-off.
func TestLaggingPowerMeter(t *testing.T) {
	for _, c := range []struct{ lag, attempts, longer time.Duration }{
		{lag: 100 * ms, attempts: 1, longer: 150 * ms},
		{lag: 3 * time.Second, attempts: 1, longer: 150 * ms},
		{lag: 15 * time.Second, attempts: 1, longer: 1100 * ms},
		// The confirming attempt never saw the device on, so Off has to last.
		{lag: 45 * time.Second, attempts: 3, longer: 21 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := &scriptedDevice{
				evidenceKind: fencing.EvidenceFeedsOff,
				state: func(since time.Duration) fencing.PowerState {
					switch {
					case since < 0:
						return fencing.PowerOn
					case since < c.lag:
						return fencing.PowerUnknown
					}
					return fencing.PowerOff
				},
			}
			began := time.Now()
			for n := time.Duration(1); ; n++ {
				r := fencing.Off(t.Context(), newHost(fencing.Level{m}), fencing.Timing{})
				if r.Outcome == fencing.Confirmed || n == c.attempts {
					if took := time.Since(began); r.Outcome != fencing.Confirmed || took > c.lag+c.longer {
						t.Errorf("a meter that lags by %v: %s after %v and %d attempts: %s",
							c.lag, r.Outcome, took, n, r.Reason)
					}
					return
				}
			}
		})
	}
}

// slowDevice is a scripted device whose readings each take latency.
type slowDevice struct {
	scriptedDevice
	latency time.Duration
}

func (s *slowDevice) Read(ctx context.Context) (fencing.Reading, error) {
	r, err := s.scriptedDevice.Read(ctx)
	time.Sleep(s.latency)
	return r, err
}

// Readings are requested every 50 ms although each response takes 20 ms. A device that takes 90 ms
// still gets a pause of half of the interval.
func TestPollIntervalIncludesResponseTime(t *testing.T) {
	for takes, want := range map[time.Duration][]time.Duration{
		20 * ms: {0, 20 * ms, 70 * ms, 120 * ms, 170 * ms, 220 * ms, 270 * ms, 320 * ms, 390 * ms},
		90 * ms: {0, 90 * ms, 205 * ms, 320 * ms, 460 * ms},
	} {
		m := &slowDevice{scriptedDevice: scriptedDevice{state: offAfter(300 * ms)}, latency: takes}
		if takes == 90*ms {
			m.state = offAfter(200 * ms)
		}
		r := powerOff(t, fencing.Level{m})
		if r.Outcome != fencing.Confirmed || fmt.Sprint(m.reads) != fmt.Sprint(want) {
			t.Errorf("answers take %v: %s, read at %v, want %v", takes, r.Outcome, m.reads, want)
		}
	}
}

// suspendedContext is the context of a process that resumes after being suspended beyond its
// deadline. The deadline has passed, but the context is not canceled yet.
type suspendedContext struct{ context.Context }

func (suspendedContext) Deadline() (time.Time, bool) { return time.Now().Add(-time.Second), true }

// A process that wakes up after its deadline sends no command, because its successor may have sent
// the opposite command since.
func TestNoCommandAfterTheDeadline(t *testing.T) {
	ctx := suspendedContext{context.Background()}
	f := newFeed("outlet 1", 0)
	host := fencing.Host{Name: "db1", Levels: []fencing.Level{{f}}}
	if res := fencing.Off(ctx, host, fencing.Timing{}); len(f.commands) > 0 || res.Outcome != fencing.Refused {
		t.Errorf("off: %d commands, %s", len(f.commands), res.Outcome)
	}
	f.on = false
	if res := fencing.On(ctx, host, fencing.Timing{}); len(f.commands) > 0 || res.Outcome == fencing.Confirmed {
		t.Errorf("on: %d commands, %s: %s", len(f.commands), res.Outcome, res.Reason)
	}
}

// An error from BeforeCommand prevents every command, and a slow BeforeCommand is followed by a new
// reading before the command.
func TestBeforeCommandHook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := &scriptedDevice{}, &scriptedDevice{}
		h := newHost(fencing.Level{first}, fencing.Level{second})
		h.BeforeCommand = func() error { return errors.New("taken back") }
		if r := fencing.Off(t.Context(), h, fencing.Timing{}); r.Outcome != fencing.Refused ||
			len(first.commands)+len(second.commands) > 0 {
			t.Errorf("%s after %v and %v", r.Outcome, first.commands, second.commands)
		}

		slow := &scriptedDevice{}
		h = newHost(fencing.Level{slow})
		h.BeforeCommand = func() error { time.Sleep(6 * time.Second); return nil }
		r := fencing.Off(t.Context(), h, fencing.Timing{})
		if r.Outcome != fencing.Confirmed {
			t.Errorf("%s; the command at %v needs a fresh reading before it: %v", r.Outcome, slow.commands, slow.reads)
			return
		}
		commandAt := slow.commands[0]
		if slow.reads[1] != commandAt || commandAt < 6*time.Second || slow.reads[2] != commandAt {
			t.Errorf("%s; the command at %v needs a fresh reading before it: %v", r.Outcome, slow.commands, slow.reads)
		}
	})
}
