package fence

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// openHost opens the fence devices of a host and groups them by fencing level. A device that cannot
// be opened stays in its level as an unusable device, so that the level fails with an explanation.
func (f *Fencer) openHost(cfg *witness.Config, spec *host.Host) fencing.Host {
	steps := sortedSteps(spec)
	opened := fencing.Host{Name: spec.Name}
	for i, step := range steps {
		if i == 0 || step.Level != steps[i-1].Level {
			opened.Levels = append(opened.Levels, nil)
		}
		last := len(opened.Levels) - 1
		opened.Levels[last] = append(opened.Levels[last], f.openDevice(cfg, step.Device))
	}
	return opened
}

// openDevice decrypts the settings of the named device and opens it with its driver. On any error,
// it returns an unusable device that reports the error when it is used.
func (f *Fencer) openDevice(cfg *witness.Config, name string) fencing.Device {
	spec := cfg.Device(name)
	if spec == nil {
		return fencing.NewUnusableDevice(name, fmt.Errorf("device %s is no longer configured", name))
	}
	driver := f.Drivers[spec.Driver]
	if driver == nil {
		return fencing.NewUnusableDevice(name,
			fmt.Errorf("the fence driver %q of device %s is not available on this witness", spec.Driver, name))
	}
	settings := spec.Settings
	if f.DecryptSettings != nil {
		var err error
		if settings, err = f.DecryptSettings(name, settings); err != nil {
			return fencing.NewUnusableDevice(name, fmt.Errorf("this witness cannot decrypt the stored secrets of "+
				"device %s. It did not contact the device. Cause: %w", name, err))
		}
	}
	// Every driver has the setting `name`, by which results refer to the device.
	named := map[string]string{"name": name}
	maps.Copy(named, settings)
	dev, err := driver(named)
	if err != nil {
		return fencing.NewUnusableDevice(name, fmt.Errorf("the settings of device %s are invalid: %w", name, err))
	}
	f.recallVM(dev, spec)
	return dev
}

// recallVM tells a VM driver what the witnesses have recorded about its VM. Checks need that as much
// as power-offs do, because a check can allow the power-off of a hypervisor.
func (f *Fencer) recallVM(dev fencing.Device, spec *host.Device) {
	if f.View == nil || !spec.IsVMDriver() {
		return
	}
	s := f.View().State
	state := s.FindHostOfVM(spec)
	if state == nil {
		return
	}
	if recaller, ok := dev.(fencing.VMRecaller); ok {
		recaller.RecallVM(fencing.VMHistory{Hypervisor: state.Location.Hypervisor, IsOff: state.IsOff()})
	}
	if tracker, ok := dev.(fencing.StopTracker); ok {
		tracker.RecallUnfinishedStop(s.DeviceTrust(state.Name, spec.Name).UnfinishedStop)
	}
}

// CheckSettings returns every error that the driver finds in the settings of a device, without
// contacting the device. Unless AllowLocal is set, it also rejects local addresses. It returns nil
// for an unknown driver, which the validation of the configuration reports.
func (f *Fencer) CheckSettings(d host.Device) error {
	driver := f.Drivers[d.Driver]
	if driver == nil {
		return nil
	}
	settings := d.Settings
	if f.DecryptSettings != nil {
		var err error
		if settings, err = f.DecryptSettings(d.Name, settings); err != nil {
			return nil // The periodic device checks report a secret that this witness cannot decrypt.
		}
	}
	dev, err := driver(settings)
	if f.AllowLocal {
		return err
	}
	// A virtualization platform can have several servers.
	if platform, ok := dev.(interface{ Addresses() []string }); ok && err == nil {
		for _, address := range platform.Addresses() {
			if addressErr := fencing.CheckAddress(address); addressErr != nil {
				err = errors.Join(err, fmt.Errorf("%s: %w", d.Driver, addressErr))
			}
		}
		return err
	}
	for _, key := range []string{"url", "address", "option.ip", "option.ipaddr"} {
		if addressErr := fencing.CheckAddress(settings[key]); addressErr != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", key, addressErr))
		}
	}
	return err
}

// sortedSteps returns a copy of the host's fence steps, ordered by level. Results from package
// fencing list the devices in the same order.
func sortedSteps(spec *host.Host) []host.FenceStep {
	steps := slices.Clone(spec.Fence)
	slices.SortStableFunc(steps, func(a, b host.FenceStep) int { return a.Level - b.Level })
	return steps
}
