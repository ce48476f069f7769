package fencing_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/must"
)

// cloudDevice is a device that allows five minutes for a power-off.
type cloudDevice struct{ *scriptedDevice }

func (cloudDevice) TimingOverrides() fencing.Timing {
	return fencing.Timing{OffAttemptTimeout: 5 * time.Minute}
}

// newCloudLevel returns a level whose instance is stopping for the given time after the command.
func newCloudLevel(stopping time.Duration) fencing.Level {
	return fencing.Level{cloudDevice{&scriptedDevice{state: func(sinceCommand time.Duration) fencing.PowerState {
		switch {
		case sinceCommand < 0:
			return fencing.PowerOn
		case sinceCommand < stopping:
			return fencing.PowerTransition
		}
		return fencing.PowerOff
	}}}}
}

// operatorDevice is a device that cannot switch anything.
type operatorDevice struct{ fencing.Device }

func (operatorDevice) Passive() {}

func TestSlowDevice(t *testing.T) {
	alreadyOff := func() fencing.Level { return fencing.Level{&scriptedDevice{state: constantState(fencing.PowerOff)}} }
	operator := fencing.Level{operatorDevice{fencing.NewUnusableDevice("operator", fencing.ErrNotSent)}}
	for name, c := range map[string]struct {
		levels    []fencing.Level
		wantLevel int
	}{
		"gets more time":              {[]fencing.Level{newCloudLevel(70 * time.Second)}, 1},
		"leaves no time for operator": {[]fencing.Level{newCloudLevel(70 * time.Second), operator}, 1},
		"is preferred":                {[]fencing.Level{newCloudLevel(45 * time.Second), alreadyOff()}, 1},
		"leaves time for next level":  {[]fencing.Level{newCloudLevel(time.Hour), alreadyOff()}, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := fencing.Off(t.Context(), newHost(c.levels...), fencing.Timing{})
			must.Equal(t, r.Evidence.Level, c.wantLevel, name, r.Reason)
		})
	}
}

func TestLaterOperationConfirmsAVerySlowDevice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := newHost(newCloudLevel(3 * time.Minute))
		for _, want := range []fencing.Outcome{fencing.Unknown, fencing.Unknown, fencing.Confirmed} {
			r := fencing.Off(t.Context(), host, fencing.Timing{})
			must.Equal(t, r.Outcome, want, r.Reason)
		}
	})
}
