package fence

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// fenceH3 lets the witnesses execute a request that confirms h3 off.
func fenceH3(t *testing.T, node *memlog.Node, f *Fencer, kind string) {
	t.Helper()
	node.ExpireLease(t, 3)
	startLeaderLoop(t, node, f)
	requestForH3(t, node, kind)
	time.Sleep(time.Minute)
	must.Equal(t, node.State().Host("h3").IsOff(), true)
}

// newSilentFencer returns a Fencer for a host that never shows a sign of life.
func newSilentFencer(b *bmc) *Fencer {
	open := func(map[string]string) (fencing.Device, error) { return b, nil }
	return &Fencer{Drivers: map[string]Driver{"fake": open}, Liveness: &fakeHost{alive: func() bool { return false }}}
}

func TestOnReadingWithdrawsTheRecordThatAHostIsOff(t *testing.T) {
	for name, check := range map[string]func(*testing.T, *memlog.Node, *Fencer){
		"routine check": func(t *testing.T, node *memlog.Node, f *Fencer) {
			startChecker(t, node, f)
			time.Sleep(time.Minute)
		},
		"fence test": func(t *testing.T, node *memlog.Node, f *Fencer) {
			res := must.Get(f.Check(t.Context(), node.State(), "h3"))(t)
			(&Checker{Node: node, Fencer: f, Log: slog.New(slog.DiscardHandler)}).ReportTest(t.Context(), &res)
		},
	} {
		t.Run(name, func(t *testing.T) {
			memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
				b := &bmc{state: fencing.PowerOn}
				f := newSilentFencer(b)
				fenceH3(t, node, f, cluster.RequestFenceOff)
				b.set(func(b *bmc) { b.state = fencing.PowerOn })
				check(t, node, f)
				must.Equal(t, node.State().Host("h3").IsOff(), false)
			})
		})
	}
}

func TestOnReadingFromBeforeThePowerOffWithdrawsNothing(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		b := &bmc{state: fencing.PowerOn}
		f := newSilentFencer(b)
		fenceH3(t, node, f, cluster.RequestFenceOff)
		b.set(func(b *bmc) { b.state = fencing.PowerOn })
		late := must.Get(f.Check(t.Context(), node.State(), "h3"))(t)
		requestForH3(t, node, cluster.RequestFenceOff)
		time.Sleep(time.Minute)
		(&Checker{Node: node, Fencer: f, Log: slog.New(slog.DiscardHandler)}).ReportTest(t.Context(), &late)
		must.Equal(t, node.State().Host("h3").IsOff(), true)
	})
}

func TestOneOutdatedOnReadingWithdrawsNothing(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		b := &bmc{state: fencing.PowerOn}
		f := newSilentFencer(b)
		fenceH3(t, node, f, cluster.RequestFenceOff)
		b.set(func(b *bmc) { b.state = fencing.PowerOn })
		time.AfterFunc(2*time.Second, func() { b.set(func(b *bmc) { b.state = fencing.PowerOff }) })
		res := must.Get(f.Check(t.Context(), node.State(), "h3"))(t)
		must.Equal(t, res.State, fencing.PowerOn)
		must.Equal(t, len(res.poweredOn), 0)
		must.Equal(t, res.isInconclusive, true)
	})
}

func TestDeviceThatFailedToSwitchDoesNotContradictAnUnreadableLevel(t *testing.T) {
	l := memlog.NewBootstrapped(t)
	l.SetUpPatroni(t, cluster.FastFailoverOff)
	spec := &host.Host{Name: "h3", Fence: []host.FenceStep{{Level: 1, Device: "bmc"}, {Level: 2, Device: "pdu"}}}
	isWithdrawn := func(hasFailed bool, pdu fencing.DeviceState) bool {
		s := new(*l.State())
		host.Tx{State: &s.Inventory}.SetHost(&host.HostState{
			Name: "h3", Fenced: true, FencedIndex: 1, Evidence: host.EvidenceFeedsOff,
			FencePaths: []host.FencePath{{Device: "bmc", Witness: "w1", FromAttempt: hasFailed}},
		})
		on := fencing.Reading{State: fencing.PowerOn, OffEvidence: fencing.EvidenceObservedOff}
		return observePoweredOn(s, spec, []fencing.DeviceState{{Reading: on}, pdu}) != nil
	}
	must.Equal(t, isWithdrawn(true, fencing.DeviceState{Error: "timeout"}), false)
	must.Equal(t, isWithdrawn(false, fencing.DeviceState{Error: "timeout"}), true)
	must.Equal(t, isWithdrawn(true, fencing.DeviceState{Reading: fencing.Reading{State: fencing.PowerOn}}), true)
}

// fixedDevice always returns the same reading, and stores the history that it is given.
type fixedDevice struct {
	*bmc
	reading    fencing.Reading
	history    fencing.VMHistory
	unfinished string
}

func (d *fixedDevice) Check(context.Context) (fencing.Readiness, error) {
	return fencing.Readiness{Reading: d.reading}, nil
}

func (d *fixedDevice) RecallVM(history fencing.VMHistory) { d.history = history }
func (d *fixedDevice) RecallUnfinishedStop(places string) { d.unfinished = places }
func (d *fixedDevice) UnfinishedStop() string             { return d.unfinished }

func TestWhichReadingsContradictAPowerOff(t *testing.T) {
	const on, off, unknown = fencing.PowerOn, fencing.PowerOff, fencing.PowerUnknown
	for name, c := range map[string]struct {
		evidence host.Evidence
		bmc, pdu fencing.PowerState
		trust    host.DeviceTrust // trust describes the BMC.
		staysOff bool
	}{
		"the BMC is on again":            {host.EvidenceObservedOff, on, on, host.DeviceTrust{}, false},
		"the outlet was never switched":  {host.EvidenceObservedOff, unknown, on, host.DeviceTrust{}, true},
		"the outlet is on again":         {host.EvidenceFeedsOff, unknown, on, host.DeviceTrust{}, false},
		"the host has not booted":        {host.EvidenceFeedsOff, off, on, host.DeviceTrust{}, true},
		"the BMC has failed to switch":   {host.EvidenceFeedsOff, on, off, host.DeviceTrust{}, true},
		"a wrong BMC is off":             {host.EvidenceFeedsOff, off, on, host.DeviceTrust{WrongReason: "x"}, false},
		"a watchdog has reset the host":  {host.EvidenceSelfFenced, on, on, host.DeviceTrust{FollowsHost: true}, true},
		"an operator and untested BMC":   {host.EvidenceOperator, on, on, host.DeviceTrust{}, true},
		"an operator and the tested BMC": {host.EvidenceOperator, on, on, host.DeviceTrust{FollowsHost: true}, true},
	} {
		memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
			cfg := *node.State().Config
			cfg.Hosts = slices.Clone(cfg.Hosts)
			cfg.Hosts[2].Fence = []host.FenceStep{{Level: 1, Device: "bmc3"}, {Level: 2, Device: "pdu3"}}
			cfg.Devices = append(slices.Clone(cfg.Devices),
				host.Device{Name: "bmc3", Driver: "bmc"}, host.Device{Name: "pdu3", Driver: "pdu"})
			node.Must(t, witness.Configure{Config: cfg})
			s := new(*node.State())
			c.trust.Device = "bmc3"
			host.Tx{State: &s.Inventory}.SetHost(&host.HostState{
				Name: "h3", Fenced: true, FencedIndex: 1, Evidence: c.evidence, Trust: []host.DeviceTrust{c.trust},
			})
			driver := func(state fencing.PowerState, kind fencing.EvidenceKind) Driver {
				return func(map[string]string) (fencing.Device, error) {
					return &fixedDevice{bmc: &bmc{}, reading: fencing.Reading{State: state, OffEvidence: kind}}, nil
				}
			}
			f := &Fencer{Drivers: map[string]Driver{
				"bmc": driver(c.bmc, fencing.EvidenceObservedOff), "pdu": driver(c.pdu, fencing.EvidenceFeedsOff),
			}}
			must.Equal(t, len(must.Get(f.Check(t.Context(), s, "h3"))(t).poweredOn) == 0, c.staysOff, name)
		})
	}
}

func TestVMDriverLearnsWhatTheWitnessesHaveRecorded(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		p := newPlatform(t, node)
		node.Must(t, host.Observe{Witness: "w1", Items: []host.Observation{
			{Host: "h2", Kind: host.SignalUnfinishedStop, Device: "vm2", Detail: "kvm3"},
		}})
		p.fencer.Drivers["libvirt"] = func(map[string]string) (fencing.Device, error) { return &fixedDevice{}, nil }
		opened := p.fencer.openDevice(node.State().Config, "vm2").(*fixedDevice)
		must.Equal(t, opened.history, fencing.VMHistory{Hypervisor: "kvm2"})
		must.Equal(t, opened.unfinished, "kvm3")

		otherVM := host.Device{Name: "vm2", Driver: "libvirt", Settings: map[string]string{"uuid": "other"}}
		draft := (&witness.Config{Devices: []host.Device{otherVM}}).Indexed()
		must.Equal(t, p.fencer.openDevice(draft, "vm2").(*fixedDevice).history, fencing.VMHistory{})
	})
}

func TestOnlyTheValidationWarnsAboutAVMThatIsOff(t *testing.T) {
	for driver, want := range map[string]string{
		"libvirt": "add that hypervisor to `url`",
		"proxmox": "the wrong VM", "vsphere": "the wrong VM", "ec2": "the wrong VM",
	} {
		memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
			newPlatform(t, node)
			b := &bmc{state: fencing.PowerOn}
			open := func(map[string]string) (fencing.Device, error) { return b, nil }
			f := &Fencer{Drivers: map[string]Driver{driver: open, "libvirt": open}}
			cfg := &witness.Config{Devices: []host.Device{{Name: "vm", Driver: driver}}}
			validate := func() string {
				return strings.Join(f.CheckDevices(t.Context(), cfg, []string{"vm"})["vm"].Warnings, "")
			}
			must.Equal(t, validate(), "")
			b.set(func(b *bmc) { b.state = fencing.PowerOff })
			must.Contain(t, validate(), want)
			must.Equal(t, len(must.Get(f.Check(t.Context(), node.State(), "h1"))(t).Devices[0].Warnings), 0)
		})
	}
}
