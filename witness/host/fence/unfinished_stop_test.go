package fence

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// blockedVM is a VM whose platform gives up on a power-off, and then reports Off.
type blockedVM struct {
	*bmc
	unfinished string
}

func (v *blockedVM) UnfinishedStop() string             { return v.unfinished }
func (v *blockedVM) RecallUnfinishedStop(places string) { v.unfinished = places }

func (v *blockedVM) Off(ctx context.Context) error {
	if r, _ := v.bmc.Read(ctx); r.State == fencing.PowerOn {
		v.unfinished = "kvm1"
	}
	return v.bmc.Off(ctx)
}

func (v *blockedVM) Read(ctx context.Context) (fencing.Reading, error) {
	r, err := v.bmc.Read(ctx)
	if v.unfinished != "" {
		r.State = fencing.PowerUnknown
	}
	return r, err
}

func (v *blockedVM) Check(ctx context.Context) (fencing.Readiness, error) {
	r, err := v.bmc.Check(ctx)
	r.Unverified = []string{"the privileges were not verified"}
	return r, err
}

// newBlockedVMFencer returns a Fencer that opens a new blockedVM for each operation.
func newBlockedVMFencer(b *bmc) *Fencer {
	open := func(map[string]string) (fencing.Device, error) { return &blockedVM{bmc: b}, nil }
	return &Fencer{Drivers: map[string]Driver{"fake": open}, Liveness: &fakeHost{alive: b.isHostRunning}}
}

func requestForH3(t *testing.T, node *memlog.Node, kind string) {
	node.Must(t, cluster.RequestCmd{Request: cluster.Request{Kind: kind, Host: "h3", By: "anna", Reason: "hangs"}})
}

var unfinishedOnKVM1 = host.Observation{Host: "h3", Kind: host.SignalUnfinishedStop, Device: "bmc", Detail: "kvm1"}

func TestUnfinishedStopSurvivesARestore(t *testing.T) {
	l := memlog.NewBootstrapped(t)
	l.SetUpPatroni(t, cluster.FastFailoverOff)
	tested := host.Observation{Host: "h3", Kind: host.SignalPower, Device: "bmc", FollowsHost: true}
	l.MustApply(host.Observe{Witness: "w1", Items: []host.Observation{tested, unfinishedOnKVM1}})
	l.MustApply(l.RestoreCommand("w1"))
	must.Equal(t, l.State().DeviceTrust("h3", "bmc"), host.DeviceTrust{Device: "bmc", UnfinishedStop: "kvm1"})
}

func TestUnfinishedStopFollowsARenamedDevice(t *testing.T) {
	for name, c := range map[string]struct {
		uuid, want     string
		isReportedLate bool
	}{
		"the same VM":                  {"h2", "kvm2", false},
		"renamed during the power-off": {"h2", "kvm2", true},
		"another VM":                   {"other", "", false},
	} {
		memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
			newPlatform(t, node)
			report := host.Observe{Witness: "w1", Items: []host.Observation{
				{Host: "h2", Kind: host.SignalUnfinishedStop, Device: "vm2", Detail: "kvm2"},
			}}
			if !c.isReportedLate {
				node.Must(t, report)
			}
			cfg := *node.State().Config
			cfg.Devices = slices.Clone(cfg.Devices)
			cfg.Devices[2] = host.Device{
				Name: "renamed", Driver: "libvirt", Settings: map[string]string{"uuid": c.uuid, "url": uris},
			}
			cfg.Hosts = slices.Clone(cfg.Hosts)
			cfg.Hosts[1].Fence = []host.FenceStep{{Level: 1, Device: "renamed"}}
			node.Must(t, witness.Configure{Config: cfg, ConfirmedLosses: []string{"demo"}})
			if c.isReportedLate {
				node.Must(t, report)
			}
			must.Equal(t, node.State().DeviceTrust("h2", "renamed").UnfinishedStop, c.want, name)
		})
	}
}

func TestUnfinishedStopReachesTheRetryOnAnotherWitness(t *testing.T) {
	for name, resolve := range map[string]func(*testing.T, *memlog.Node, *bmc){
		"the host runs again": func(_ *testing.T, _ *memlog.Node, b *bmc) {
			b.set(func(b *bmc) { b.state = fencing.PowerOn })
		},
		"an operator confirms the power-off": func(t *testing.T, node *memlog.Node, _ *bmc) {
			requestForH3(t, node, cluster.RequestConfirmOff)
		},
	} {
		t.Run(name, func(t *testing.T) {
			memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
				b := &bmc{state: fencing.PowerOn}
				tested := host.Observation{Host: "h3", Kind: host.SignalPower, Device: "bmc", FollowsHost: true}
				node.Must(t, host.Observe{Witness: "w1", Items: []host.Observation{tested}})
				node.ExpireLease(t, 3)
				startLeaderLoop(t, node, newBlockedVMFencer(b))
				startChecker(t, node, newBlockedVMFencer(b))
				requestForH3(t, node, cluster.RequestFenceOff)
				time.Sleep(15 * time.Minute)
				must.Equal(t, b.receivedCommands(), "off")
				must.Equal(t, node.State().Host("h3").Fenced, false)

				restored := memlog.RoundTripState(t, node.State())
				retry := &cluster.Action{Kind: cluster.ActionFenceOff, Host: "h3"}
				got := newBlockedVMFencer(b).Execute(t.Context(), restored, retry, nil)
				must.Equal(t, got.Outcome, cluster.OutcomeUnknown, got.Reason)
				must.Contain(t, got.Reason, "may not have finished on kvm1", "`witnessctl fence confirm-off h3`")
				// A check may have dropped the record while the retry was running.
				must.Equal(t, slices.Contains(got.Paths, unfinishedOnKVM1), true, got.Paths)

				resolve(t, node, b)
				time.Sleep(15 * time.Minute)
				must.Equal(t, node.State().DeviceTrust("h3", "bmc").UnfinishedStop, "")
			})
		})
	}
}

func TestUnverifiedRequirementsAreShownOnlyByTheValidation(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		f := newBlockedVMFencer(&bmc{state: fencing.PowerOn})
		validated := f.CheckDevices(t.Context(), node.State().Config, []string{"bmc"})["bmc"]
		must.Equal(t, len(validated.Warnings), 1)
		must.Equal(t, validated.Ready, true)
		must.Equal(t, len(must.Get(f.Check(t.Context(), node.State(), "h3"))(t).Devices[0].Warnings), 0)
	})
}
