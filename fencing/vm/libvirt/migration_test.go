//go:build integration && vmclients

package libvirt

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm/libvirt/fakelibvirt"
	"github.com/quorate/quorate/test/must"
)

var (
	lastSeenOnHV1 = fencing.VMHistory{Hypervisor: "hv1.example.org"}
	lastSeenOnHV2 = fencing.VMHistory{Hypervisor: "hv2.example.org"}
)

func migrate(from, to *fakelibvirt.Host) { from.BeginMigration(to).AdvanceTo(fakelibvirt.Confirmed) }

func TestVMThatMigratedToAnUnlistedHypervisorIsNotOff(t *testing.T) {
	for name, c := range map[string]struct {
		listed  int // listed is the number of hypervisors in the settings. hv3 is never among them.
		history fencing.VMHistory
		prepare func(*fixture)
	}{
		"only the source is listed":           {1, lastSeenOnHV1, func(*fixture) {}},
		"the VM was wrongly confirmed off":    {1, fencing.VMHistory{IsOff: true}, func(*fixture) {}},
		"the VM was never checked":            {2, fencing.VMHistory{}, func(*fixture) {}},
		"the other hypervisor lacks the VM":   {2, lastSeenOnHV1, func(*fixture) {}},
		"the other hypervisor defines the VM": {2, lastSeenOnHV1, func(f *fixture) { f.hv2.Define() }},
		"the target was removed from the settings": {
			2, fencing.VMHistory{Hypervisor: "hv3.example.org"}, func(f *fixture) { f.hv2.Define() },
		},
		"the VM has left both hypervisors": {2, lastSeenOnHV2, func(f *fixture) {
			f.hv2.Define()
			migrate(f.hv1, f.hv2)
			migrate(f.hv2, f.hv1)
		}},
		"a migration to the other hypervisor has failed": {2, lastSeenOnHV1, func(f *fixture) {
			f.hv2.Define()
			failing := f.hv1.BeginMigration(f.hv2)
			failing.AdvanceTo(fakelibvirt.Prepared)
			f.hv1.ShutDown()
			failing.AdvanceTo(fakelibvirt.Confirmed)
			f.hv1.Start()
		}},
		"both hypervisors have the same host name": {2, lastSeenOnHV1, func(f *fixture) { f.hv2.Name = "hv1" }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture("hv1", "hv2", "hv3")
				defer f.Close()
				device := f.openDevice(f.Hosts[:c.listed]...)
				device.RecallVM(c.history)
				c.prepare(f)
				migrate(f.hv1, f.Hosts[2])

				readiness, _ := device.Check(t.Context())
				must.Contain(t, fmt.Sprint(readiness.Errors), "the VM has migrated away from hv1", "`url`")
				result := fencing.Off(t.Context(), hostWith(device), fencing.Timing{})
				must.Equal(t, result.Outcome, fencing.Refused, result.Reason)
				must.Equal(t, errors.Is(device.On(t.Context()), fencing.ErrPermanent), true)
				must.Equal(t, f.hv1.IsRunning() || f.hv2.IsRunning(), false, "the VM must not run twice")
			})
		})
	}
}

func TestMigrationToAnUnlistedHypervisorDuringThePowerOff(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		interceptOnce(f.hv1, fakelibvirt.Destroy, func() fakelibvirt.Fault {
			migrate(f.hv1, f.hv2)
			return fakelibvirt.Fault{}
		})
		result := fencing.Off(t.Context(), hostWith(f.openDevice(f.hv1)), fencing.Timing{})
		must.Contain(t, result.Reason, "the VM has migrated away from hv1")
	})
}

// In each case, hv1 keeps reporting that the VM has migrated away.
func TestVMThatMigratedToAListedHypervisorIsConfirmedOff(t *testing.T) {
	restart := func(f *fixture) { f.hv2.ShutDown(); f.hv2.RestartDaemon(0) }
	for name, c := range map[string]struct {
		history fencing.VMHistory
		after   func(*fixture)
	}{
		"it still runs":                   {lastSeenOnHV1, func(*fixture) {}},
		"the daemon has restarted":        {lastSeenOnHV2, restart},
		"the hypervisor has rebooted":     {lastSeenOnHV2, func(f *fixture) { f.hv2.Reboot(0) }},
		"it was fenced before any check":  {fencing.VMHistory{Hypervisor: "hv1.example.org", IsOff: true}, restart},
		"it has stopped before any check": {lastSeenOnHV1, func(f *fixture) { f.hv2.Define(); f.hv2.ShutDown() }},
		"the response to the destroy is lost": {lastSeenOnHV1, func(f *fixture) {
			interceptOnce(f.hv2, fakelibvirt.Destroy, func() fakelibvirt.Fault {
				return fakelibvirt.Fault{LoseResponse: true}
			})
		}},
	} {
		for _, isTransient := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", transient: ", isTransient), func(t *testing.T) {
				runWithFixture(t, func(t *testing.T, f *fixture) {
					if !isTransient {
						f.hv2.Define()
					}
					migrate(f.hv1, f.hv2)
					c.after(f)
					device := f.openDevice(f.Hosts...)
					device.RecallVM(c.history)
					result := fencing.Off(t.Context(), hostWith(device), fencing.Timing{})
					must.Equal(t, result.Outcome, fencing.Confirmed, result.Reason)

					later := f.openDevice(f.Hosts...)
					later.RecallVM(fencing.VMHistory{Hypervisor: c.history.Hypervisor, IsOff: true})
					readiness := must.Get(later.Check(t.Context()))(t)
					must.Equal(t, len(readiness.Errors)+len(readiness.Warnings), 0, readiness)
					must.NoError(t, later.On(t.Context()))
				})
			})
		}
	}
}

func TestUnknownHostNameDoesNotExplainAMigration(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		migrate(f.hv1, f.hv2)
		f.hv2.Reboot(0)
		interceptOnce(f.hv1, fakelibvirt.GetHostname, func() fakelibvirt.Fault {
			return fakelibvirt.Fault{RequestDelay: time.Minute}
		})
		device := f.openDevice(f.Hosts...)
		device.RecallVM(lastSeenOnHV2)
		reading, err := device.Read(t.Context())
		must.Equal(t, reading.State, fencing.PowerUnknown)
		must.Equal(t, isPermanent(err), false, err)
		must.Equal(t, must.Get(device.Read(t.Context()))(t).State, fencing.PowerOff)
	})
}
