package redfish_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/test/must"
)

// The wait for a host that is already off is skipped only if the BMC shows that it has not
// restarted since it reported On, and accepts ForceOff.
func TestWaitIsSkippedOnlyWithTheSameBootTime(t *testing.T) {
	for name, c := range map[string]struct {
		before, after []simulated.Fault
		skips         bool
	}{
		"the same boot time": {skips: true},
		"no boot time": {
			before: []simulated.Fault{simulated.NoResetTime},
			after:  []simulated.Fault{simulated.NoResetTime},
		},
		"just restarted":              {after: []simulated.Fault{simulated.JustRestarted}},
		"restarted with an old clock": {after: []simulated.Fault{simulated.RestartedWithOldClock}},
		"ForceOff is refused":         {after: []simulated.Fault{simulated.ConflictWhenOff}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(25 * 365 * 24 * time.Hour) // Virtual time starts in 2000, which is no plausible boot time.
				bmc := startBMC(t, simulated.Config{InMemory: true})
				h := fencing.Host{Name: "db1", Levels: []fencing.Level{{openDevice(t, deviceConfig(bmc)).Via(bmc)}}}
				must.NoError(t, bmc.SetFaults(c.before...))
				on := fencing.Check(t.Context(), h, fencing.Timing{}).Devices[0].Reading
				must.Equal(t, on.State, fencing.PowerOn)
				time.Sleep(5 * time.Minute)
				must.NoError(t, bmc.SetPower("1", simulated.Off))
				must.NoError(t, bmc.SetFaults(c.after...))
				silent := func(context.Context) bool { return true }
				h.Histories = []fencing.History{{BootTime: on.BootTime, HostUnreachable: silent}}
				began := time.Now()
				r := fencing.Off(t.Context(), h, fencing.Timing{})
				skipped := r.Outcome == fencing.Confirmed && time.Since(began) < 20*time.Second
				must.Equal(t, skipped, c.skips, r.Reason)
			})
		})
	}
}
