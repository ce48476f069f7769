package fencing_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
)

// onAfter returns a state function for a device that is off until d after the first command.
func onAfter(d time.Duration) func(time.Duration) fencing.PowerState {
	return func(since time.Duration) fencing.PowerState { return powerState(since >= d) }
}

// A BMC needs power from its outlets, so the last level is powered on first.
func TestOnStartsWithTheLastLevel(t *testing.T) {
	bmc := &scriptedDevice{name: "bmc", state: onAfter(time.Second)}
	a := &scriptedDevice{name: "a", state: onAfter(2 * time.Second)}
	b := &scriptedDevice{name: "b", state: constantState(fencing.PowerOn)}
	r := powerOn(t, fencing.Level{bmc}, fencing.Level{a, b})
	if r.Outcome != fencing.Confirmed {
		t.Fatal(r.Reason)
	}
	if len(b.commands) > 0 || bmc.started.Sub(a.started) != 2*time.Second {
		t.Errorf("b got %v; the BMC was asked %v after the outlets", b.commands, bmc.started.Sub(a.started))
	}
}

// A device that fails does not keep the other devices off.
func TestOnContinuesAfterAFailure(t *testing.T) {
	bmc := &scriptedDevice{name: "bmc", state: onAfter(0)}
	dead := &scriptedDevice{name: "dead", stall: true}
	other := &scriptedDevice{name: "other", state: onAfter(8 * time.Second)}
	r := powerOn(t, fencing.Level{bmc}, fencing.Level{dead, other})
	if r.Outcome != fencing.Unknown || len(bmc.commands) != 1 || len(other.commands) == 0 {
		t.Errorf("%s: %s; bmc %v, other %v", r.Outcome, r.Reason, bmc.commands, other.commands)
	}
}

// The power-on command is repeated while the device refuses it, for as long as a BMC may need to
// settle.
func TestOnConflict(t *testing.T) {
	m := &scriptedDevice{}
	m.state = func(time.Duration) fencing.PowerState { return powerState(len(m.commands) >= 6) }
	m.offErr = func(n int) error { return failIf(n < 6, errors.New("409 conflict")) }
	r := powerOn(t, fencing.Level{m})
	if r.Outcome != fencing.Confirmed || len(m.commands) != 6 {
		t.Errorf("%s: %s; commands at %v", r.Outcome, r.Reason, m.commands)
	}
}

// TestState checks how Check combines the readings of several devices into the state of the host.
func TestState(t *testing.T) {
	bmc := func(s fencing.PowerState) *scriptedDevice {
		return &scriptedDevice{name: "bmc", state: constantState(s)}
	}
	outlet := func(s fencing.PowerState) *scriptedDevice {
		m := bmc(s)
		m.evidenceKind = fencing.EvidenceFeedsOff
		return m
	}
	const (
		on      = fencing.PowerOn
		off     = fencing.PowerOff
		between = fencing.PowerTransition
		unknown = fencing.PowerUnknown
	)
	dead := &scriptedDevice{name: "dead", stall: true}
	cases := map[string]struct {
		host fencing.Host
		want fencing.PowerState
	}{
		"on":                         {newHost(fencing.Level{bmc(on)}), on},
		"off":                        {newHost(fencing.Level{bmc(off)}), off},
		"off, outlets on":            {newHost(fencing.Level{bmc(off)}, fencing.Level{outlet(on), outlet(on)}), off},
		"BMC dead, outlets off":      {newHost(fencing.Level{dead}, fencing.Level{outlet(off), outlet(off)}), off},
		"BMC dead, one outlet off":   {newHost(fencing.Level{dead}, fencing.Level{outlet(off), outlet(on)}), unknown},
		"BMC dead, outlets on":       {newHost(fencing.Level{dead}, fencing.Level{outlet(on)}), unknown},
		"one of two outlets off":     {newHost(fencing.Level{outlet(off), outlet(on)}), on},
		"they contradict each other": {newHost(fencing.Level{bmc(on)}, fencing.Level{outlet(off)}), unknown},
		"going off":                  {newHost(fencing.Level{bmc(between)}), between},
		"dead":                       {newHost(fencing.Level{dead}), unknown},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				started := time.Now()
				if s := fencing.Check(t.Context(), c.host, fencing.Timing{}); s.State != c.want {
					t.Errorf("%+v, want %s", s, c.want)
				}
				if took := time.Since(started); took > 5*time.Second {
					t.Errorf("took %v", took)
				}
			})
		})
	}
}

// passiveDevice marks a device as one that switches nothing.
type passiveDevice struct{ fencing.Device }

func (passiveDevice) Passive() {}

// runningDevice is a device that always reads On.
type runningDevice struct{ fencing.Device }

func (runningDevice) Read(context.Context) (fencing.Reading, error) {
	return fencing.Reading{State: fencing.PowerOn, OffEvidence: fencing.EvidenceObservedOff}, nil
}

// A passive device, such as an operator in the last level, does not prevent a confirmed power-on. A
// host with only passive devices cannot be powered on.
func TestOnLeavesPassiveDevicesOut(t *testing.T) {
	t.Parallel()
	person := passiveDevice{fencing.NewUnusableDevice("person", errors.New("by hand only"))}
	bmc := runningDevice{fencing.NewUnusableDevice("bmc", errors.New("not asked"))}
	r := fencing.On(t.Context(), fencing.Host{Name: "db1", Levels: []fencing.Level{{bmc, person}, {person}}},
		fencing.Timing{})
	if r.Outcome != fencing.Confirmed || len(r.Evidence.Devices) != 1 {
		t.Errorf("%s, %d devices: %s", r.Outcome, len(r.Evidence.Devices), r.Reason)
	}
	r = fencing.On(t.Context(), fencing.Host{Name: "db1", Levels: []fencing.Level{{person}}}, fencing.Timing{})
	if r.Outcome != fencing.Refused {
		t.Errorf("%s: %s", r.Outcome, r.Reason)
	}
}

// An operator who powers on a hung host must be told that it was never off.
func TestOnReportsAlreadyOn(t *testing.T) {
	m := &scriptedDevice{state: constantState(fencing.PowerOn)}
	r := powerOn(t, fencing.Level{m})
	if r.Outcome != fencing.Confirmed || len(m.commands) > 0 || !strings.Contains(r.Reason, "already on") {
		t.Errorf("%s, commands %v: %s", r.Outcome, m.commands, r.Reason)
	}
}
