package fencing_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
)

// outletReadings returns one part reading for each of up to three states.
func outletReadings(states ...fencing.PowerState) []fencing.PartReading {
	names := []string{"outlet 3", "outlet 5", "outlet 7"}
	parts := make([]fencing.PartReading, len(states))
	for i, s := range states {
		parts[i] = fencing.PartReading{Name: names[i], State: s, Raw: string(s)}
	}
	return parts
}

func TestCombinedState(t *testing.T) {
	const (
		on      = fencing.PowerOn
		off     = fencing.PowerOff
		between = fencing.PowerTransition
		unknown = fencing.PowerUnknown
	)
	for _, c := range []struct {
		parts []fencing.PartReading
		want  fencing.PowerState
	}{
		{nil, unknown},
		{outletReadings(off), off},
		{outletReadings(off, off), off},
		{outletReadings(on, on), on},
		{outletReadings(off, on), between},
		{outletReadings(off, between), between},
		{outletReadings(off, unknown), unknown},
		{outletReadings(unknown, off, off), unknown},
		{outletReadings(off, on, unknown), unknown},
		{outletReadings(on, on, off), between},
	} {
		if got := fencing.CombinedState(c.parts); got != c.want {
			t.Errorf("%v together are %s, want %s", c.parts, got, c.want)
		}
	}
}

// A driver that reports Off while one of its own outlets is on is not trusted.
func TestOffWithAnOutletOnIsNotTrusted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &scriptedDevice{
			state: constantState(fencing.PowerOff),
			parts: func(time.Duration) []fencing.PartReading {
				return outletReadings(fencing.PowerOff, fencing.PowerOn)
			},
		}
		if r := fencing.Off(t.Context(), newHost(fencing.Level{m}), fencing.Timing{}); r.Outcome != fencing.Unknown {
			t.Errorf("%s: %s", r.Outcome, r.Reason)
		}
		if s := fencing.Check(t.Context(), newHost(fencing.Level{m}), fencing.Timing{}); s.State == fencing.PowerOff {
			t.Errorf("%+v", s)
		}
	})
}

// Two outlets of one device take as long as the slower one, and each has its own evidence.
func TestPartsTakeAsLongAsTheSlowest(t *testing.T) {
	m := &scriptedDevice{evidenceKind: fencing.EvidenceFeedsOff}
	m.parts = func(since time.Duration) []fencing.PartReading {
		return outletReadings(offAfter(2*time.Second)(since), offAfter(3*time.Second)(since))
	}
	r := powerOff(t, fencing.Level{m})
	if r.Outcome != fencing.Confirmed || r.Evidence.DeviceTimeSeconds != 3 || len(m.commands) != 1 {
		t.Fatalf("%s after %v s, commands at %v: %s", r.Outcome, r.Evidence.DeviceTimeSeconds, m.commands, r.Reason)
	}
	parts := r.Evidence.Devices[0].Parts
	if len(parts) != 2 || parts[0].Part != "outlet 3" || parts[1].Part != "outlet 5" {
		t.Fatalf("%+v", parts)
	}
	for _, p := range parts {
		n := len(p.Readings)
		endsWithTwoOff := n == 3 && p.Readings[n-1].State == fencing.PowerOff &&
			p.Readings[n-2].State == fencing.PowerOff
		if !endsWithTwoOff || p.Readings[0].State != fencing.PowerOn {
			t.Errorf("%s: %+v", p.Part, p.Readings)
		}
	}
}
