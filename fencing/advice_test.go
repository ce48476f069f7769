package fencing_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/must"
)

// During a site failure the fence device is unreachable and its settings are correct.
func TestAdviceFitsTheFailure(t *testing.T) {
	const unreachable, settings, check = "is unreachable", "Resolve the problem with", "Check the fence device"
	noRoute := errors.New("no route to host")
	for name, c := range map[string]struct {
		readErr func(since time.Duration) error
		want    string
	}{
		"no answer at all": {func(time.Duration) error { return noRoute }, unreachable},
		"silent after the command": {
			func(since time.Duration) error { return failIf(since >= 0, noRoute) },
			unreachable,
		},
		"wrong password": {
			func(time.Duration) error { return fmt.Errorf("%w: 401", fencing.ErrPermanent) },
			settings,
		},
		"command without effect": {func(time.Duration) error { return nil }, check},
	} {
		t.Run(name, func(t *testing.T) {
			device := &scriptedDevice{name: "bmc", state: constantState(fencing.PowerOn), readErr: c.readErr}
			r := powerOff(t, fencing.Level{device})
			for _, advice := range []string{unreachable, settings, check} {
				if strings.Contains(r.Reason, advice) != (advice == c.want) {
					t.Errorf("want only the advice %q: %s", c.want, r.Reason)
				}
			}
		})
	}
}

type storageDevice struct{ fencing.Device }

func (storageDevice) FencesStorage() {}

func TestFailedStorageFenceIsNotCalledAPowerOff(t *testing.T) {
	newStuck := func() fencing.Device { return &scriptedDevice{state: constantState(fencing.PowerOn)} }
	for want, device := range map[string]fencing.Device{
		"did not confirm the storage fence": newStuck(),
		"Check the health of the storage":   newStuck(),
		"was not fenced":                    fencing.NewUnusableDevice("ceph", errors.New("wrong key")),
	} {
		reason := powerOff(t, fencing.Level{storageDevice{device}}).Reason
		must.Contain(t, reason, want, "may still write to its storage")
		must.Equal(t, strings.Contains(reason, "power"), false, reason)
	}
	afterBMC := powerOff(t, fencing.Level{newStuck()}, fencing.Level{storageDevice{newStuck()}})
	must.Contain(t, afterBMC.Reason, "may still be running", "the power state of the host")

	// The two timeouts are equal by default, so each case shortens the one that must expire first.
	for want, timing := range map[string]fencing.Timing{
		"the removal of the storage fence": {OnAttemptTimeout: 10 * time.Second},
		"the fencing operation timed out":  {OperationTimeout: 10 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			blocked := storageDevice{&scriptedDevice{state: constantState(fencing.PowerOff)}}
			unblock := fencing.On(t.Context(), newHost(fencing.Level{blocked}), timing)
			must.Contain(t, unblock.Evidence.Devices[0].Error, want)
		})
	}
}
