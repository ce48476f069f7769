package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/adopt"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/host/drivers"
	"github.com/quorate/quorate/witness/manifest"
)

const adoptVMHelp = `If the hosts are virtual machines (VMs) or cloud instances, use --vm-platform instead of
--bmc. The flag takes a YAML file that lists the driver, address and credentials of each
platform under the key "devices". A witness finds each host's VM by the host's IP address.
If the platform does not know that address, the witness searches for the VM by name. If no
VM or more than one VM matches a host, the command changes nothing. See
docs/guides/adopt-vms.md.

`

// vmOptions has the flags of `cluster adopt` for hosts that are virtual machines.
type vmOptions struct {
	platformFile string
	selectors    map[string]string // selectors maps a host to the MAC address, name or ID of its VM.
}

func (o *vmOptions) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&o.platformFile, "vm-platform", "",
		"YAML file that lists the virtualization platforms or clouds to search for each host's VM")
	c.Flags().StringToStringVar(&o.selectors, "vm", nil,
		"VM to use for a host if it is not found automatically, as HOST=MAC or HOST=NAME. "+
			"If an error message lists several matching VMs, select one with HOST=ID")
}

// checkVMFlags rejects flags that contradict --vm-platform or --vm.
func (o *adoptOptions) checkVMFlags() error {
	var errs []error
	if o.vm.platformFile == "" && len(o.vm.selectors) > 0 {
		errs = append(errs, errors.New("--vm requires --vm-platform, which names the platforms to search"))
	}
	if o.vm.platformFile != "" && o.fencing == cluster.FencingSelf {
		errs = append(errs, errors.New("--fencing self does not use fence devices, "+
			"so it cannot be combined with --vm-platform. Remove --vm-platform or --fencing"))
	}
	needsPassword := len(o.bmcs) > 0 || o.pair.login != "" || o.pair.sentinelLogin != ""
	if o.vm.platformFile == stdinName && (o.corosync == stdinName || needsPassword) {
		errs = append(errs, errors.New("--vm-platform cannot read standard input, because another option needs it. "+
			"Passwords and `--corosync -` are also read from there. Pass a file name to --vm-platform"))
	}
	for _, name := range slices.Sorted(maps.Keys(o.vm.selectors)) {
		if o.bmcs[name] != "" {
			errs = append(errs, fmt.Errorf("both --vm and --bmc name the host %s. Remove one of them", name))
		}
	}
	return errors.Join(errs...)
}

// vmDeviceName returns the name of the fence device that an adoption creates for a host's VM.
func vmDeviceName(hostName string) string { return "vm-" + hostName }

// assignVMs finds the VM of each host that needs a fence device, tests a device for each VM, and
// adds the devices to found. It changes nothing on the witnesses or on the platforms, and does
// nothing without --vm-platform.
func (a *app) assignVMs(ctx context.Context, found *adopt.Cluster, o *adoptOptions) error {
	if o.vm.platformFile == "" {
		return nil
	}
	platforms, err := a.readPlatforms(o.vm.platformFile)
	if err != nil {
		return err
	}
	hosts, err := a.selectVMHosts(ctx, found, o)
	if err != nil || len(hosts) == 0 {
		return err
	}
	vms, err := a.searchPlatforms(ctx, platforms, newVMSearch(hosts))
	if err != nil {
		return err
	}
	matches, errs := matchVMs(hosts, vms)
	var devices []host.Device
	for _, m := range matches {
		a.printProgress("%s", escape.Line(m.describe()))
		devices = append(devices, m.newDevice())
	}
	// The VMs that were found are tested in any case, so that one run reports all problems.
	if errs = append(errs, a.testVMDevices(ctx, devices)...); len(errs) > 0 {
		return fmt.Errorf("nothing was changed, because VM fencing could not be set up for every host:\n%w",
			errors.Join(errs...))
	}
	for i, m := range matches {
		found.Config.Devices = append(found.Config.Devices, devices[i])
		found.Host(m.host).Fence = []host.FenceStep{{Level: 1, Device: devices[i].Name}}
		if m.method == matchedByName {
			found.Notes = append(found.Notes, fmt.Sprintf("the VM of %s was matched by its name only. The platform "+
				"does not report the VM's IP address. Before you test fencing, check that the host really is the VM "+
				"%s",
				m.host, m.vm.identify()))
		}
	}
	return nil
}

// readPlatforms reads the file of --vm-platform. The file has the format of a configuration, but
// its devices need not identify a VM.
func (a *app) readPlatforms(file string) (*manifest.Manifest, error) {
	source, err := a.readManifest([]string{file})
	if err != nil {
		return nil, err
	}
	checks := drivers.ManifestChecks(func(d host.Device) error {
		_, err := drivers.OpenFinder(d.Driver, options.WithoutFiles(d.Settings))
		return err
	})
	if errs := source.ValidateStandalone(checks); len(errs) > 0 {
		return nil, invalidConfigError(errs)
	}
	if len(source.Config.Devices) == 0 {
		return nil, fmt.Errorf("the --vm-platform file defines no platform. "+
			"List the platforms under `devices` in %s (docs/guides/adopt-vms.md)", displayFileName(file))
	}
	return source, nil
}

// selectVMHosts returns the hosts whose VM must be found. A host with --bmc needs no VM. A host
// that is already configured keeps its fence devices unless --vm names that host, because a
// replaced device would have to be tested again.
func (a *app) selectVMHosts(ctx context.Context, found *adopt.Cluster, o *adoptOptions) ([]vmHost, error) {
	if err := checkHostsExist(found, "--vm", o.vm.selectors); err != nil {
		return nil, err
	}
	current, err := a.fetchConfig(ctx)
	if err != nil {
		return nil, err
	}
	var hosts []vmHost
	for i := range found.Config.Hosts {
		h := &found.Config.Hosts[i]
		configured := current.Config.Host(h.Name)
		hasDevices := configured != nil && len(configured.Fence) > 0
		switch selector := o.vm.selectors[h.Name]; {
		case o.bmcs[h.Name] != "":
		case hasDevices && selector == "":
			h.Fence = configured.Fence
			a.printProgress("Host %s keeps the fence devices that it already has.", h.Name)
		default:
			hosts = append(hosts, vmHost{name: h.Name, addresses: h.Addresses, selector: selector})
		}
	}
	return hosts, nil
}

// searchPlatforms has a witness search every platform. It fails if any search fails, because a VM
// could otherwise seem to be the only match.
func (a *app) searchPlatforms(
	ctx context.Context, platforms *manifest.Manifest, request adminapi.VMSearchRequest,
) ([]platformVM, error) {
	var vms []platformVM
	var failures []host.ValidationError
	for i, platform := range platforms.Config.Devices {
		request.Driver = platform.Driver
		request.Settings = []adminapi.DriverSetting{}
		for name, value := range platform.Settings {
			request.Settings = append(request.Settings, adminapi.DriverSetting{Name: name, Value: value})
		}
		call := postCall("/v1/vm-search", request).asRepeatable()
		call.wait = onlineValidationTimeout
		call.isHarmless = true
		var response adminapi.VMSearchResponse
		if err := a.send(ctx, call, &response); err != nil {
			return nil, err
		}
		if len(response.Errors) > 0 {
			failures = append(failures, host.ValidationError{
				Path: fmt.Sprintf("devices[%d].settings", i),
				Msg: fmt.Sprintf("witness %s cannot search platform %s. Details: %s",
					response.Node, platform.Name, strings.Join(response.Errors, "\n")),
			})
		}
		for _, vm := range response.VMs {
			vms = append(vms, platformVM{FoundVM: vm, platform: platform})
		}
	}
	if len(failures) > 0 {
		located := platforms.Warnings(&witness.Config{},
			func(*witness.Config) []host.ValidationError { return failures })
		return nil, fmt.Errorf("nothing was changed, because the search for the VMs failed.\n%s",
			escape.Lines(strings.Join(mapSlice(located, api.ConfigError.String), "\n")))
	}
	return vms, nil
}

// testVMDevices has a witness check devices that are not configured yet, as `config validate
// --online` does. It prints the warnings and returns the errors.
func (a *app) testVMDevices(ctx context.Context, devices []host.Device) (errs []error) {
	if len(devices) == 0 {
		return nil
	}
	raw, err := manifest.Render(&witness.Config{Devices: devices})
	if err != nil {
		return []error{err}
	}
	var checked adminapi.ConfigCheckResponse
	if err := a.send(ctx, onlineValidationCall(raw), &checked); err != nil {
		return []error{err}
	}
	// The line numbers are omitted, because the operator has not written the validated file.
	messageOf := func(e api.ConfigError) string { return escape.Line(e.Message) }
	for _, warning := range mapSlice(checked.Warnings, messageOf) {
		a.printProgress("Warning: %s", warning)
	}
	return mapSlice(mapSlice(checked.Errors, messageOf), errors.New)
}
