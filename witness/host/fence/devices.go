package fence

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// host builds the levels of a host. A device that cannot be opened stays in
// its level as one that proves nothing, so that the level fails for a reason.
func (f *Fencer) host(cfg *witness.Config, spec *host.Host) fencing.Host {
	steps := stepsOf(spec)
	host := fencing.Host{Name: spec.Name}
	for i, step := range steps {
		if i == 0 || step.Level != steps[i-1].Level {
			host.Levels = append(host.Levels, nil)
		}
		last := len(host.Levels) - 1
		host.Levels[last] = append(host.Levels[last], f.open(cfg, step.Device))
	}
	return host
}

func (f *Fencer) open(cfg *witness.Config, name string) fencing.Device {
	spec := cfg.Device(name)
	if spec == nil {
		return fencing.NewUnusableDevice(name, fmt.Errorf("device %s is no longer configured", name))
	}
	driver := f.Drivers[spec.Driver]
	if driver == nil {
		return fencing.NewUnusableDevice(name, fmt.Errorf("this witness has no driver %q for device %s", spec.Driver, name))
	}
	settings := spec.Settings
	if f.DecryptSettings != nil {
		var err error
		if settings, err = f.DecryptSettings(name, settings); err != nil {
			return fencing.NewUnusableDevice(name, fmt.Errorf("cannot read the secrets of device %s: %w", name, err))
		}
	}
	dev, err := driver(settings)
	if err != nil {
		return fencing.NewUnusableDevice(name, fmt.Errorf("the settings of device %s are invalid: %w", name, err))
	}
	return dev
}

// CheckSettings returns every fault in the settings of a declared device, as its driver finds them, without touching the
// device. A driver that this witness does not have is a fault of the configuration, and told there.
func (f *Fencer) CheckSettings(d host.Device) error {
	driver := f.Drivers[d.Driver]
	if driver == nil {
		return nil
	}
	settings := d.Settings
	if f.DecryptSettings != nil {
		var err error
		if settings, err = f.DecryptSettings(d.Name, settings); err != nil {
			return nil // a secret that was sealed before and cannot be opened here is told by the checks of devices
		}
	}
	_, err := driver(settings)
	if f.AllowLocal {
		return err
	}
	for _, key := range []string{"url", "address", "option.ip", "option.ipaddr"} {
		if fault := fencing.CheckAddress(settings[key]); fault != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", key, fault))
		}
	}
	return err
}

// stepsOf returns the fence steps of a host in the order of their levels.
func stepsOf(spec *host.Host) []host.FenceStep {
	steps := slices.Clone(spec.Fence)
	slices.SortStableFunc(steps, func(a, b host.FenceStep) int { return a.Level - b.Level })
	return steps
}
