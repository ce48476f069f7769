package fence

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// HostCheck is the result of checking the fence devices of one host from this witness.
type HostCheck struct {
	Host    string
	State   fencing.PowerState // State is the power state of the host, as far as its devices agree.
	Devices []DeviceCheck      // Devices is ordered by fencing level.
	// Location is where the platform runs the host. It is zero if no device reports that.
	Location host.Location

	// isInconclusive is true if the host was alive after an Off reading, but a device has changed
	// its state since that reading. Only another check can tell whether a device is wrong. It is
	// also true if a second reading has not confirmed that a fenced host is on.
	isInconclusive bool
	// poweredOn holds the observation that the host has power although it is recorded as off, if any.
	poweredOn []host.Observation
	// blocklistChanges holds what a storage fence device has shown that is not recorded yet.
	blocklistChanges []host.Observation
}

// DeviceCheck is the result of checking one fence device.
type DeviceCheck struct {
	Device   string // Device is the configured name of the device.
	Level    int
	Ready    bool
	Passive  bool // Passive is true for a manual or watchdog device, which cannot switch the power.
	State    fencing.PowerState
	Raw      string
	Identity string   // Identity is the model, serial number and similar data that the device reports.
	Errors   []string // Errors lists the reasons why the device is not ready.
	// Definitive is true if the device itself reported the error, so that a second check would be
	// pointless.
	Definitive bool
	Warnings   []string
	// Duration is the time for the whole host, because its devices are queried in parallel.
	Duration time.Duration

	ConfirmedOn bool // ConfirmedOn is true if the device reports On and the host shows signs of life.
	// WrongReason is set if the device reports Off while the host is alive. Such a device cannot be
	// trusted, even if Ready is true.
	WrongReason string

	// isOtherMachine is true for the device of a hypervisor on which the host is not known to run.
	// Its power state says nothing about the host. The same applies to a storage fence device.
	isOtherMachine bool
}

// hostState returns what the device has reported about the power of the host itself.
func (d *DeviceCheck) hostState() fencing.PowerState {
	if d.isOtherMachine {
		return fencing.PowerUnknown
	}
	return d.State
}

// Check tests whether each fence device of the named host could power it off now. It performs every
// step of a power-off except the command, and compares the readings with the host's signs of life.
// It returns an error only if the host is not configured.
func (f *Fencer) Check(ctx context.Context, s *witness.State, name string) (HostCheck, error) {
	spec := s.Config.Host(name)
	if spec == nil {
		return HostCheck{}, &entry.Error{
			Code: entry.CodeNotFound,
			Msg:  fmt.Sprintf("host %q does not exist. Run `witnessctl fence status` to list the hosts", name),
		}
	}
	opened := f.openHost(s.Config, spec)
	prepareHost(ctx, opened)
	began := time.Now()
	var passive []bool
	for _, level := range opened.Levels {
		for _, dev := range level {
			_, isPassive := dev.(fencing.PassiveDevice)
			passive = append(passive, isPassive)
		}
	}
	res := fencing.Check(f.restrictAddresses(ctx), opened, f.Timing)
	out := HostCheck{Host: name, State: res.State, Devices: make([]DeviceCheck, len(res.Devices))}
	steps := sortedSteps(spec)
	for i := range res.Devices {
		out.Devices[i] = evaluateDeviceState(s.Config, steps[i], &res.Devices[i])
		// A recent On reading can shorten the confirmation of a later power-off.
		f.readings.recordCheck(newDeviceKey(s.Config, name, steps[i].Device), res.Devices[i].Reading)
		out.Devices[i].Duration = time.Since(began)
		if passive[i] {
			out.Devices[i].Passive = true
			out.Devices[i].Ready = false
		}
	}
	out.addLocation(s.Config, spec, res.Devices)
	out.addStorageReading(s, res.Devices)
	readAgain := func() []fencing.DeviceState {
		return fencing.Check(f.restrictAddresses(ctx), opened, f.Timing).Devices
	}
	f.compareWithLiveness(ctx, s, &out, func() bool { return out.wasPoweredOnBy(readAgain()) })
	if observePoweredOn(s, spec, res.Devices) != nil {
		if retry.Sleep(ctx, poweredOnDelay) {
			out.poweredOn = observePoweredOn(s, spec, readAgain())
		}
		out.isInconclusive = out.isInconclusive || out.poweredOn == nil
	}
	return out, nil
}

// hasOff reports whether any device has reported Off.
func (c *HostCheck) hasOff() bool {
	return slices.ContainsFunc(c.Devices, func(d DeviceCheck) bool { return d.hostState() == fencing.PowerOff })
}

// wasPoweredOnBy reports whether a device that reported Off is on, or is switching on, in a later
// reading of the same devices. A reading that failed shows no change.
func (c *HostCheck) wasPoweredOnBy(later []fencing.DeviceState) bool {
	for i := range later {
		state := later[i].Reading.State
		hasPower := state == fencing.PowerOn || state == fencing.PowerTransition
		if c.Devices[i].hostState() == fencing.PowerOff && hasPower {
			return true
		}
	}
	return false
}

// evaluateDeviceState converts the driver's result for one device into a DeviceCheck. The device is
// ready if it responded without errors, reported a known power state, and does not belong to
// another host.
func evaluateDeviceState(cfg *witness.Config, step host.FenceStep, state *fencing.DeviceState) DeviceCheck {
	out := DeviceCheck{
		Device:   step.Device,
		Level:    step.Level,
		State:    state.Reading.State,
		Raw:      state.Reading.Raw,
		Identity: state.Reading.Identity,
	}
	if state.Readiness != nil {
		out.Errors = append(out.Errors, state.Readiness.Errors...)
		out.Warnings = append(out.Warnings, state.Readiness.Warnings...)
	}
	if err := checkReportedHostName(cfg, step.Device, state); err != nil {
		out.Errors = append(out.Errors, err.Error())
	}
	out.Definitive = state.Permanent || state.Error == "" && len(out.Errors) > 0
	switch {
	case len(out.Errors) > 0:
	case state.Error != "":
		out.Errors = append(out.Errors, state.Error)
	case state.Reading.State == fencing.PowerUnknown || state.Reading.State == "":
		out.Errors = append(out.Errors,
			fmt.Sprintf("the power state is unknown, so the device would be unable to confirm a power-off. Status "+
				"details: %q",
				state.Reading.Raw))
	}
	out.Ready = len(out.Errors) == 0
	return out
}

// CheckDevices checks the named fence devices with their settings in cfg, which need not be the
// applied configuration. It sends no power command. The result is keyed by device name and omits
// passive devices. Its warnings include the requirements that a device could not verify,
// and each VM that is off. Routine checks omit both, because a fenced VM is expected to be off.
func (f *Fencer) CheckDevices(ctx context.Context, cfg *witness.Config, names []string) map[string]DeviceCheck {
	cfg = cfg.Indexed()
	results := map[string]DeviceCheck{}
	var mu sync.Mutex
	var wg panics.Group
	slots := make(chan struct{}, maxParallelChecks)
	for _, name := range names {
		dev := f.openDevice(cfg, name)
		if _, passive := dev.(fencing.PassiveDevice); passive {
			continue
		}
		wg.Go(func() {
			prepareDevice(ctx, dev)
			slots <- struct{}{}
			defer func() { <-slots }()
			state := fencing.Check(f.restrictAddresses(ctx), fencing.Host{Name: name, Levels: []fencing.Level{{dev}}},
				f.Timing)
			result := evaluateDeviceState(cfg, host.FenceStep{Device: name, Level: 1}, &state.Devices[0])
			result.Warnings = append(result.Warnings, state.Devices[0].Readiness.Unverified...)
			if spec := cfg.Device(name); result.State == fencing.PowerOff && spec.IsVMDriver() {
				result.Warnings = append(result.Warnings, describeStoppedVM(spec))
			}
			mu.Lock()
			defer mu.Unlock()
			results[name] = result
		})
	}
	wg.Wait()
	return results
}

// describeStoppedVM returns the warning for a VM that is off. Its device would confirm any power-off,
// even if the settings are wrong and the host is still running.
func describeStoppedVM(device *host.Device) string {
	if device.Driver == "libvirt" {
		return "the VM is not running on any hypervisor listed in `url`. If it is running on another hypervisor, " +
			"fencing would not stop it. In that case, add that hypervisor to `url`"
	}
	return "the VM is powered off. If the host is in fact running, this device points to the wrong VM, " +
		"and fencing would not stop the host. In that case, correct the VM's ID in the device settings"
}
