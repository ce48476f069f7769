package fence

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// misnamedMarker is part of the error text of checkReportedHostName. It identifies that error in
// the reports of all witnesses.
const misnamedMarker = "which is the name of another host"

// checkReportedHostName returns an error if the machine behind a device reports the name of another
// configured host. Addresses or cables were then swapped, and fencing would power off the wrong
// host. An operator can accept an outdated name with the device's `hostname` setting.
func checkReportedHostName(cfg *witness.Config, device string, state *fencing.DeviceState) error {
	if state.Readiness == nil || state.Readiness.HostName == "" {
		return nil
	}
	if d := cfg.Device(device); d != nil && d.Hypervisor != "" {
		if isSameHostName(d.Hypervisor, state.Readiness.HostName) {
			return nil
		}
		if err := checkNotOtherHypervisor(cfg, d, state.Readiness.HostName); err != nil {
			return err
		}
	}
	other := ""
	for i := range cfg.Hosts {
		h := &cfg.Hosts[i]
		if !isSameHostName(h.Name, state.Readiness.HostName) {
			continue
		}
		if slices.ContainsFunc(h.Fence, func(f host.FenceStep) bool { return f.Device == device }) {
			return nil
		}
		other = h.Name
	}
	if other == "" {
		return nil
	}
	return fmt.Errorf("the device seems to control the wrong machine. It reports the name %q, "+misnamedMarker+
		" (%s). Correct the device's address or the host's `fence` list. "+
		"If it is the right machine with an outdated name, set `hostname: %s` for the device in Quorate",
		state.Readiness.HostName, other, state.Readiness.HostName)
}

// checkNotOtherHypervisor returns an error if the name that the device of a hypervisor has reported
// in place of its own is that of a configured hypervisor. No test powers off a hypervisor, so
// swapped BMCs would otherwise go unnoticed.
func checkNotOtherHypervisor(cfg *witness.Config, device *host.Device, reported string) error {
	isReported := func(d host.Device) bool { return d.Hypervisor != "" && isSameHostName(d.Hypervisor, reported) }
	if !slices.ContainsFunc(cfg.Devices, isReported) {
		return nil
	}
	return fmt.Errorf("the device seems to control the wrong machine. It reports the name %[2]q, "+misnamedMarker+
		". The device should control hypervisor %[1]s, so correct its address. "+
		"If it is the right machine with an outdated name, "+
		"set `hostname: %[2]s` for the device in Quorate",
		device.Hypervisor, reported)
}

// disableMisnamedDevices prevents commands to devices that control another host. It rechecks each
// device for which a witness has reported another host's name, because the cabling may have been
// corrected since. If the check still fails, the device is replaced in opened by an unusable one.
// Other devices are not checked, so they cause no delay.
func (f *Fencer) disableMisnamedDevices(ctx context.Context, s *witness.State, spec *host.Host, opened fencing.Host) {
	steps := sortedSteps(spec)
	paths := s.Host(spec.Name).FencePaths
	for _, level := range opened.Levels {
		for i := range level {
			name := steps[0].Device
			steps = steps[1:]
			wasMisnamed := slices.ContainsFunc(paths, func(p host.FencePath) bool {
				return p.Device == name && strings.Contains(p.Detail, misnamedMarker)
			})
			if !wasMisnamed {
				continue
			}
			if errs := f.CheckDevices(ctx, s.Config, []string{name})[name].Errors; len(errs) > 0 {
				level[i] = fencing.NewUnusableDevice(name, errors.New(strings.Join(errs, "; ")))
			}
		}
	}
}

// isSameHostName reports whether two host names are equal, ignoring case and a trailing dot. One of
// the names may lack its domain.
func isSameHostName(a, b string) bool {
	a = strings.ToLower(strings.TrimSuffix(a, "."))
	b = strings.ToLower(strings.TrimSuffix(b, "."))
	return a == b || strings.HasPrefix(a, b+".") || strings.HasPrefix(b, a+".")
}
