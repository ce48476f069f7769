//go:build integration && vmclients

package libvirt

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm/libvirt/fakelibvirt"
	"github.com/quorate/quorate/test/must"
)

func TestUnreachableHypervisorIsReportedOnlyIfTheVMCanRunNowhereElse(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*fixture)
		want    string
	}{
		"its hypervisor is lost":     {func(f *fixture) { f.hv1.Partition(time.Hour) }, "hv1"},
		"another hypervisor is lost": {func(f *fixture) { f.hv2.Partition(time.Hour) }, ""},
		"two hypervisors are lost": {func(f *fixture) {
			f.hv1.Partition(time.Hour)
			f.hv2.Partition(time.Hour)
		}, ""},
		"it has migrated": {func(f *fixture) {
			f.hv1.BeginMigration(f.hv2).AdvanceTo(fakelibvirt.Confirmed)
			f.hv1.Partition(time.Hour)
		}, ""},
		"it is saved on another hypervisor": {func(f *fixture) {
			f.hv1.ManagedSave()
			f.hv2.Partition(time.Hour)
		}, ""},
	} {
		runWithFixture(t, func(t *testing.T, f *fixture) {
			c.prepare(f)
			ready, _ := f.openDevice(f.Hosts...).Check(t.Context())
			must.Equal(t, ready.UnreachableHypervisor, c.want, name)
		})
	}
}

func TestBlockedStorageDoesNotAllowThePowerOffOfAHypervisor(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.hv1.SetStopBehavior(fakelibvirt.StallsAndSucceeds)
		var history fencing.History
		f.retryPowerOff(t, &history)
		ready, _ := f.openDevice(f.Hosts...).Check(t.Context())
		must.Equal(t, ready.UnreachableHypervisor, "", "hv1 responds to all calls except those about the VM")

		time.Sleep(time.Minute) // libvirt gives up, and reports that the VM is shut off.
		f.hv2.Partition(time.Hour)
		device := f.openDevice(f.Hosts...)
		device.RecallUnfinishedStop(history.UnfinishedStop)
		ready, _ = device.Check(t.Context())
		must.Equal(t, f.CanWrite(), true)
		must.Equal(t, ready.UnreachableHypervisor, "", "a power-off of hv2 would not stop the VM")
	})
}

func TestPlacementIsReportedWhileAnotherHypervisorIsDown(t *testing.T) {
	for phase, want := range map[fakelibvirt.Phase]string{
		fakelibvirt.Confirmed: "hv2.example.org",
		fakelibvirt.Prepared:  "", // The VM still runs on hv1, and the migration may fail.
	} {
		runWithFixture(t, func(t *testing.T, f *fixture) {
			f.hv1.BeginMigration(f.hv2).AdvanceTo(phase)
			f.hv1.Partition(time.Hour)
			ready, _ := f.openDevice(f.Hosts...).Check(t.Context())
			must.Equal(t, ready.Placement.Hypervisor, want, phase)
			must.Equal(t, ready.Ready(), false, phase)
		})
	}
}

func TestSlowHostNameDoesNotMakeAHypervisorUnreachable(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		interceptOnce(f.hv1, fakelibvirt.GetHostname, func() fakelibvirt.Fault {
			return fakelibvirt.Fault{RequestDelay: time.Minute}
		})
		ready, _ := f.openDevice(f.Hosts...).Check(t.Context())
		must.Equal(t, ready.Reading.State, fencing.PowerOn)
		must.Equal(t, ready.UnreachableHypervisor, "")
	})
}
