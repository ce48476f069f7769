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

// anotherHost is the part of the fault of misnamed by which it is known in the reports of all witnesses.
const anotherHost = "which is the name of another host"

// misnamed is a fault where the machine behind a device goes by the name of another declared host: then an address or a
// cable was exchanged, and that one would be powered off instead. A name that is outdated is confirmed in the settings.
func misnamed(cfg *witness.Config, device string, d *fencing.DeviceState) string {
	if d.Readiness == nil || d.Readiness.HostName == "" {
		return ""
	}
	other := ""
	for i := range cfg.Hosts {
		h := &cfg.Hosts[i]
		if !sameName(h.Name, d.Readiness.HostName) {
			continue
		}
		if slices.ContainsFunc(h.Fence, func(f host.FenceStep) bool { return f.Device == device }) {
			return ""
		}
		other = h.Name
	}
	if other == "" {
		return ""
	}
	return fmt.Sprintf("the device controls a machine called %q, "+anotherHost+" (%s). Correct the device's address or the host's `fence` list. If the reported name is just outdated, set `hostname: %s` on the device",
		d.Readiness.HostName, other, d.Readiness.HostName)
}

// spareOthers keeps orders from the devices of a host that a check found to be another host's. Only these are asked again
// first, as the cables may have been put right since; all others lose no time.
func (f *Fencer) spareOthers(ctx context.Context, s *witness.State, spec *host.Host, h fencing.Host) {
	steps, paths := stepsOf(spec), s.Host(spec.Name).FencePaths
	for _, level := range h.Levels {
		for i := range level {
			name := steps[0].Device
			steps = steps[1:]
			if !slices.ContainsFunc(paths, func(p host.FencePath) bool { return p.Device == name && strings.Contains(p.Detail, anotherHost) }) {
				continue
			}
			if faults := f.CheckDevices(ctx, s.Config, []string{name})[name].Errors; len(faults) > 0 {
				level[i] = fencing.NewUnusableDevice(name, errors.New(strings.Join(faults, "; ")))
			}
		}
	}
}

// sameName compares host names, of which one may lack its domain.
func sameName(a, b string) bool {
	a, b = strings.ToLower(strings.TrimSuffix(a, ".")), strings.ToLower(strings.TrimSuffix(b, "."))
	return a == b || strings.HasPrefix(a, b+".") || strings.HasPrefix(b, a+".")
}
