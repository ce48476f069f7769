//go:build integration && vmclients

package libvirt

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm/libvirt/fakelibvirt"
	"github.com/quorate/quorate/test/must"
)

// retryPowerOff fences the VM with a new device and the history, and updates that history.
func (f *fixture) retryPowerOff(t *testing.T, history *fencing.History) fencing.Result {
	t.Helper()
	host := hostWith(f.openDevice(f.Hosts...))
	host.Histories = []fencing.History{*history}
	result := fencing.Off(t.Context(), host, fencing.Timing{})
	history.UnfinishedStop = result.Evidence.Devices[0].UnfinishedStop
	if result.Outcome == fencing.Confirmed && f.CanWrite() {
		t.Fatalf("the VM is confirmed off, but can write:\n%s", f.Trace())
	}
	return result
}

func TestRetriesDoNotConfirmAVMThatLibvirtHasGivenUpOn(t *testing.T) {
	for name, between := range map[string]func(*testing.T, *fixture, *fencing.History){
		"nothing else happens": func(*testing.T, *fixture, *fencing.History) {},
		"the hypervisor is unreachable during a retry": func(t *testing.T, f *fixture, history *fencing.History) {
			f.hv1.Partition(10 * time.Second)
			f.retryPowerOff(t, history)
		},
		"the daemon restarts": func(_ *testing.T, f *fixture, _ *fencing.History) {
			time.Sleep(time.Minute)
			f.hv1.RestartDaemon(0)
		},
		"the first witness fails without a result": func(t *testing.T, f *fixture, history *fencing.History) {
			*history = fencing.History{}
			f.retryPowerOff(t, history)
		},
		"a copy is destroyed on another hypervisor": func(_ *testing.T, f *fixture, _ *fencing.History) {
			f.hv2.Define()
			f.hv2.Start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithFixture(t, func(t *testing.T, f *fixture) {
				f.hv1.SetStopBehavior(fakelibvirt.StallsAndSucceeds)
				givesUpAt := time.Now().Add(80 * time.Second)
				var history fencing.History
				f.retryPowerOff(t, &history)
				between(t, f, &history)
				time.Sleep(time.Until(givesUpAt))
				for range 2 {
					must.Contain(t, f.retryPowerOff(t, &history).Reason, "QEMU may still be running on hv1")
				}
			})
		})
	}
}

func TestRetryConfirmsAPowerOffThatHasCertainlyFinished(t *testing.T) {
	for name, c := range map[string]struct {
		before, after func(*fixture)
		wantsOff      bool
	}{
		"the first destroy never arrives": {
			func(f *fixture) {
				interceptOnce(f.hv1, fakelibvirt.Destroy, func() fakelibvirt.Fault {
					f.hv1.RestartDaemon(time.Minute)
					return fakelibvirt.Fault{Error: fakelibvirt.InternalError}
				})
			},
			func(*fixture) {},
			true,
		},
		"the first destroy is denied": {
			func(f *fixture) { failAlways(f.hv1, fakelibvirt.Destroy, fakelibvirt.AccessDenied) },
			func(f *fixture) { f.hv1.Intercept = nil; f.hv1.ShutDown(); f.hv1.RestartDaemon(0) },
			true,
		},
		"another hypervisor stops responding after the login": {
			func(f *fixture) {
				interceptOnce(f.hv2, fakelibvirt.LookupByUUID, func() fakelibvirt.Fault {
					f.hv2.Partition(time.Minute)
					return fakelibvirt.Fault{}
				})
			},
			func(*fixture) {},
			true,
		},
		"libvirt 12.8 has seen QEMU exit": {
			func(f *fixture) { f.hv1.SetStopBehavior(fakelibvirt.StallsAndFails) },
			func(f *fixture) { f.hv1.UnblockStorage() },
			true,
		},
		"libvirt 12.8 has restarted, and may have lost track of QEMU": {
			func(f *fixture) { f.hv1.SetStopBehavior(fakelibvirt.StallsAndFails) },
			func(f *fixture) { f.hv1.UnblockStorage(); f.hv1.RestartDaemon(0) },
			false,
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithFixture(t, func(t *testing.T, f *fixture) {
				c.before(f)
				var history fencing.History
				must.Equal(t, f.retryPowerOff(t, &history).Outcome != fencing.Confirmed, true)
				time.Sleep(2 * time.Minute)
				c.after(f)
				result := f.retryPowerOff(t, &history)
				must.Equal(t, result.Outcome == fencing.Confirmed, c.wantsOff, result.Reason)
				must.Equal(t, history.UnfinishedStop == "", c.wantsOff, history.UnfinishedStop)
			})
		})
	}
}

func TestUnfinishedStopOutlastsAChangeOfTheHypervisorsAddress(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		history := fencing.History{UnfinishedStop: "192.0.2.1"}
		for range 2 {
			must.Contain(t, f.retryPowerOff(t, &history).Reason, "QEMU may still be running on 192.0.2.1")
			must.Equal(t, history.UnfinishedStop, "192.0.2.1")
		}

		f.hv1.Partition(time.Minute)
		device := f.openDevice(f.Hosts...)
		device.RecallUnfinishedStop(history.UnfinishedStop)
		readiness, _ := device.Check(t.Context())
		must.Equal(t, readiness.UnreachableHypervisor, "")
	})
}
