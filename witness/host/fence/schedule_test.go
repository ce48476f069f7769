package fence

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// maxChecksPerHour allows for the routine checks of one host, and for one backoff.
const maxChecksPerHour = 20

// newRejectingBMC returns a BMC that rejects every login.
func newRejectingBMC() *bmc {
	return &bmc{state: fencing.PowerOn, fault: "401 wrong password", permanent: true}
}

// addSecondDevice gives the host h3 another power device, whose driver returns device.
func addSecondDevice(t *testing.T, node *memlog.Node, f *Fencer, device fencing.Device) {
	old := node.State().Config
	cfg := witness.Config{Devices: slices.Clone(old.Devices), Hosts: slices.Clone(old.Hosts), Clusters: old.Clusters}
	cfg.Devices = append(cfg.Devices, host.Device{Name: "second", Driver: "second"})
	cfg.Hosts[2].Fence = append(slices.Clone(cfg.Hosts[2].Fence), host.FenceStep{Level: 2, Device: "second"})
	node.Must(t, witness.Configure{Config: cfg})
	f.Drivers["second"] = func(map[string]string) (fencing.Device, error) { return device, nil }
}

// Frequent logins with a wrong password can make a BMC lock the account.
func TestRejectedLoginIsRarelyRepeated(t *testing.T) {
	for name, tc := range map[string]struct {
		isIsolated     bool
		otherState     fencing.PowerState
		loginsPerCheck int // A check reads the devices again if one reports Off for a running host.
	}{
		"the report cannot be committed":            {true, fencing.PowerOn, 1},
		"another device controls the wrong machine": {false, fencing.PowerOff, 2},
	} {
		t.Run(name, func(t *testing.T) {
			memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
				rejecting := newRejectingBMC()
				f := newFencer(&bmc{state: tc.otherState})
				f.Liveness = &fakeHost{alive: func() bool {
					time.Sleep(time.Millisecond) // Virtual time must pass in a check that is being canceled.
					return true
				}}
				addSecondDevice(t, node, f, rejecting)
				node.SetIsolated(tc.isIsolated)
				startChecker(t, node, f)
				time.Sleep(time.Hour)
				if checks := rejecting.checkCount() / tc.loginsPerCheck; checks < 10 || checks > maxChecksPerHour {
					t.Errorf("%d checks with a rejected login in an hour, want 10 to %d", checks, maxChecksPerHour)
				}
			})
		})
	}
}

func TestUncommittedReportFollowsSoonAfterQuorumReturns(t *testing.T) {
	for outage := 10 * time.Second; outage < 20*time.Minute; outage += 37 * time.Second {
		memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
			node.SetIsolated(true)
			startChecker(t, node, newFencer(newRejectingBMC()))
			time.Sleep(outage)
			node.SetIsolated(false)
			time.Sleep(20 * time.Second)
			ready, _ := node.State().FenceReadiness("h3", "w1")
			must.Equal(t, ready, host.ReadyNo, "after an outage of "+outage.String())
		})
	}
}

// slowBMC responds to a check after 4 s, with the result that it had at the start of the check.
type slowBMC struct{ *bmc }

func (b slowBMC) Check(ctx context.Context) (fencing.Readiness, error) {
	readiness, err := b.bmc.Check(ctx)
	retry.Sleep(ctx, 4*time.Second)
	return readiness, err
}

func TestSettingsThatChangeDuringCheckAreCheckedSoon(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		device := slowBMC{newRejectingBMC()}
		f := newFencer(&bmc{state: fencing.PowerOn})
		addSecondDevice(t, node, f, device)
		startChecker(t, node, f)
		for i := 0; i < 100 && device.checkCount() == 0; i++ {
			time.Sleep(100 * time.Millisecond)
		}
		must.Equal(t, device.checkCount(), 1)

		old := node.State().Config
		cfg := witness.Config{Devices: slices.Clone(old.Devices), Hosts: old.Hosts, Clusters: old.Clusters}
		cfg.Devices[1].Settings = map[string]string{"username": "corrected"}
		node.Must(t, witness.Configure{Config: cfg})
		device.set(func(b *bmc) { b.fault = "" })
		time.Sleep(20 * time.Second)

		isReady := func(p host.FencePath) bool { return p.Device == "second" && p.Ready }
		must.Equal(t, slices.ContainsFunc(node.State().Host("h3").FencePaths, isReady), true)
	})
}
