package fence

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// addLocation records in a check where the platform runs the host, and marks the devices of the
// hypervisors on which the host is not known to run. states holds the results of the drivers.
func (c *HostCheck) addLocation(cfg *witness.Config, spec *host.Host, states []fencing.DeviceState) {
	vm := spec.VMDevice(cfg)
	if vm == nil {
		return
	}
	var vmState fencing.PowerState
	for i := range c.Devices {
		if c.Devices[i].Device == vm.Name {
			placement := states[i].Readiness.Placement
			c.Location = host.NewLocation(placement.Hypervisor, placement.Zone)
			vmState = c.Devices[i].State
		}
	}
	for i := range c.Devices {
		if hypervisor := spec.LevelHypervisor(cfg, c.Devices[i].Level); hypervisor != "" {
			c.Devices[i].isOtherMachine = hypervisor != c.Location.Hypervisor
			c.State = vmState // The power state of a hypervisor is not that of the VM.
		}
	}
}

// changedLocation returns an observation if a check has found the host at another location than the
// stored one. before is the state at the start of the check. If another witness has reported a
// location since then, the result of this check may be older, and is not reported.
func (c *Checker) changedLocation(before *witness.State, res *HostCheck) []host.Observation {
	stored := c.Node.State().Host(res.Host).Location
	isUnchanged := res.Location == (host.Location{}) || res.Location == stored
	if isUnchanged || stored != before.Host(res.Host).Location {
		return nil
	}
	return []host.Observation{{Host: res.Host, Kind: host.SignalLocation, Location: res.Location}}
}

// trackOwnLocation searches the configured platforms for the VM of this witness, after each change
// of the configuration and then once per check interval. It returns when ctx ends.
func (c *Checker) trackOwnLocation(ctx context.Context) {
	var searched *witness.Config
	var due time.Time
	for retry.Sleep(ctx, min(maxFollowUpDelay, c.Timing.Interval)) {
		s := c.Node.State()
		if s.Config == searched && time.Now().Before(due) {
			continue
		}
		searched = s.Config
		due = time.Now().Add(c.Timing.Interval)
		location, err := c.findOwnLocation(ctx, s.Config)
		if err != nil {
			c.Log.Debug("cannot find out on which hypervisor this witness runs", "err", err)
			continue
		}
		if location == s.Inventory.WitnessLocation(c.Node.Name(), "") {
			continue
		}
		if !c.proposeObservations(ctx, []host.Observation{{Kind: host.SignalLocation, Location: location}}) {
			due = time.Now().Add(c.Timing.RetryInterval)
		}
	}
}

// findOwnLocation returns the location of the running VM that has a MAC address of this witness.
// The location is zero if no platform has such a VM. The function returns an error if it has found
// nothing and a search was incomplete, so that the last known location stays.
func (c *Checker) findOwnLocation(ctx context.Context, cfg *witness.Config) (host.Location, error) {
	platforms := listPlatforms(cfg)
	if len(platforms) == 0 {
		return host.Location{}, nil
	}
	macs, err := c.ListMACs()
	if err != nil || len(macs) == 0 {
		return host.Location{}, err
	}
	var errs []error
	for _, device := range platforms {
		running, err := c.findRunningVMs(ctx, cfg, device, macs)
		switch {
		case err != nil:
			errs = append(errs, fmt.Errorf("device %s: %w", device, err))
		case len(running) == 1:
			return host.NewLocation(running[0].Placement.Hypervisor, running[0].Placement.Zone), nil
		case len(running) > 1:
			errs = append(errs, fmt.Errorf("device %s cannot identify this witness's VM. Several "+
				"running VMs match the witness's MAC addresses", device))
		}
	}
	return host.Location{}, errors.Join(errs...)
}

// findRunningVMs returns the running VMs with one of the MAC addresses on the platform of a device.
func (c *Checker) findRunningVMs(
	ctx context.Context, cfg *witness.Config, device string, macs []string,
) (running []fencing.VM, _ error) {
	opened := c.Fencer.openDevice(cfg, device)
	prepareDevice(ctx, opened)
	ctx, cancel := context.WithTimeout(c.Fencer.restrictAddresses(ctx), c.Timing.Timeout)
	defer cancel()
	defer func() { _ = opened.Close(ctx) }() // A session that stays open times out on the platform.
	finder, ok := opened.(fencing.VMFinder)
	if !ok {
		return nil, errors.New("cannot search the device's virtualization platform for this witness's VM. " +
			"Check the device with `witnessctl fence test HOST`")
	}
	found, err := finder.FindVMs(ctx, fencing.VMQuery{MACs: macs})
	for _, vm := range found {
		if vm.State == fencing.PowerOn {
			running = append(running, vm)
		}
	}
	return running, err
}

// listPlatforms returns the name of one fence device for each configured platform.
func listPlatforms(cfg *witness.Config) (devices []string) {
	seen := map[[3]string]bool{}
	for i := range cfg.Devices {
		d := &cfg.Devices[i]
		if key := [3]string{d.Driver, d.Settings["url"], d.Settings["region"]}; d.IsVMDriver() && !seen[key] {
			seen[key] = true
			devices = append(devices, d.Name)
		}
	}
	return devices
}

// listOwnMACs returns the MAC addresses of this machine's Ethernet interfaces.
func listOwnMACs() (macs []string, _ error) {
	const ethernetAddressBytes = 6
	interfaces, err := net.Interfaces()
	for _, nic := range interfaces {
		if len(nic.HardwareAddr) == ethernetAddressBytes {
			macs = append(macs, nic.HardwareAddr.String())
		}
	}
	return macs, err
}
