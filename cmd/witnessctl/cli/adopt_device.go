package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster/adopt"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
)

// checkHostsExist returns an error for each key of a flag's values that is not a host of the
// cluster.
func checkHostsExist(found *adopt.Cluster, flag string, values map[string]string) error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if found.Host(name) == nil {
			errs = append(errs, fmt.Errorf("%s names the host %s, but the cluster has no such host. "+
				"Use --dry-run to list its hosts", flag, name))
		}
	}
	return errors.Join(errs...)
}

// previewDevices adds the devices from --vm-platform and --bmc to found, with their secrets masked,
// for a dry run. It does not prompt, and contacts no BMC.
func (a *app) previewDevices(ctx context.Context, found *adopt.Cluster, o *adoptOptions) error {
	if err := checkHostsExist(found, "--bmc", o.bmcs); err != nil {
		return err
	}
	if err := a.assignVMs(ctx, found, o); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(o.bmcs)) {
		if o.bmcs[name] == "" {
			continue
		}
		u, err := parseBMCURL(name, o.bmcs[name])
		if err != nil {
			return err
		}
		device := bmcDevice(name, u, manifest.SecretMask)
		if u.Scheme == "https" {
			found.Notes = append(found.Notes,
				fmt.Sprintf("the fence device %s has no `cert_sha256` (certificate fingerprint). A dry run does not "+
					"read it from the BMC. Add the fingerprint if you apply this output yourself", device.Name))
		}
		found.Config.Devices = append(found.Config.Devices, device)
		found.Host(name).Fence = []host.FenceStep{{Level: 1, Device: device.Name}}
	}
	if len(found.Config.Devices) > 0 {
		found.Config.Devices = found.Config.Redacted().Devices
		found.Notes = append(found.Notes, "the secrets of the fence devices are masked")
	}
	return nil
}

// checkDeviceConflicts compares the discovered fence devices with the current configuration.
//
// It returns an error for a device whose name belongs to a device of another host, because a
// failover of that host would then power off the wrong machine. It returns a warning for a device
// that replaces another one, and for a device that its host will not use.
func checkDeviceConflicts(found, current *witness.Config) (warnings []string, errs []error) {
	for _, d := range found.Devices {
		usesDevice := func(h host.Host) bool {
			return slices.ContainsFunc(h.Fence, func(step host.FenceStep) bool { return step.Device == d.Name })
		}
		owner := found.Hosts[slices.IndexFunc(found.Hosts, usesDevice)].Name
		for _, h := range current.Hosts {
			switch {
			case h.Name != owner && usesDevice(h):
				errs = append(errs, fmt.Errorf("nothing was changed, because the fence device %s already belongs to "+
					"host %s. This command needs the same device name for host %s. Rename the existing device, and "+
					"run this command again", d.Name, h.Name, owner))
			case h.Name == owner && len(h.Fence) > 0 && !usesDevice(h):
				warnings = append(warnings, fmt.Sprintf("%s already has a fence device, so the new device %s will "+
					"not be used. To use the new device, add it to the host's `fence` list with `witnessctl apply`.",
					owner, d.Name))
			}
		}
		if current.Device(d.Name) != nil {
			warnings = append(warnings, fmt.Sprintf("this command replaces the settings of the existing fence device "+
				"%s. Afterward, test the device again with a real power-off of its host.", d.Name))
		}
	}
	return warnings, errs
}
