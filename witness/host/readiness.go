package host

import (
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/health"
)

// path returns what a witness reported of a device of a host.
func (h *HostState) path(device, witness string) (FencePath, bool) {
	for i := range h.FencePaths {
		if p := &h.FencePaths[i]; p.Device == device && p.Witness == witness {
			return *p, true
		}
	}
	return FencePath{}, false
}

// Readiness of a host from one witness.
const (
	ReadyNo      = "no"      // no level has all of its devices ready
	ReadyUnknown = "unknown" // not every device has been looked at
	ReadyYes     = "yes"
)

// FenceReadiness says whether a witness could power a host off now, as far as it has
// reported, and by which level, counted from 1.
func (s *Inventory) FenceReadiness(host, witness string) (ready string, level int) {
	spec := s.hostSpec[host]
	if spec == nil || len(spec.Fence) == 0 {
		return ReadyNo, 0
	}
	h := s.Host(host)
	ready = ReadyNo
	for i, n := range spec.FenceLevels() {
		all, known := true, true
		for _, f := range spec.Fence {
			if f.Level != n {
				continue
			}
			p, reported := h.path(f.Device, witness)
			known = known && reported
			all = all && (!reported || p.Ready) && h.trust(f.Device).WrongReason == ""
		}
		switch {
		case all && known:
			return ReadyYes, i + 1
		case all && ready == ReadyNo:
			ready, level = ReadyUnknown, i+1
		}
	}
	return ready, level
}

// LevelWorks reports whether one of the witnesses could use every device of a fencing level at its
// last check. It is also true if no witness has checked any device of the host yet.
func (s *Inventory) LevelWorks(spec *Host, level int, witnesses []string) bool {
	h := s.Host(spec.Name)
	if s.LevelHasWrongDevice(spec.Name, level) {
		return false
	}
	return len(h.FencePaths) == 0 || slices.ContainsFunc(witnesses, func(witness string) bool {
		return !slices.ContainsFunc(spec.Fence, func(step FenceStep) bool {
			p, _ := h.path(step.Device, witness)
			return step.Level == level && !p.Ready
		})
	})
}

// SiteOf returns the configured site of a host, or "".
func (s *Inventory) SiteOf(host string) string {
	if h := s.hostSpec[host]; h != nil {
		return h.Site
	}
	return ""
}

// SwitchesOutlet reports whether the device cuts the power from outside the host, as a PDU does.
// Such a device keeps working when the host and its BMC fail. A fence agent counts only if it is
// configured with `evidence: feeds-off`.
func (d *Device) SwitchesOutlet() bool {
	switch d.Driver {
	case "pdu", "relay", "gpio", "redfish-outlet":
		return true
	}
	return d.Settings["evidence"] == string(EvidenceFeedsOff)
}

// ReadyWitnesses returns the witnesses that could power a host off now, as they have
// reported.
func (s *Inventory) ReadyWitnesses(host string) []string {
	var out []string
	for _, w := range s.PathWitnesses(host) {
		if ready, _ := s.FenceReadiness(host, w); ready == ReadyYes {
			out = append(out, w)
		}
	}
	return out
}

// NoWitnessCanFence says whether every witness that has looked found no level whose
// devices are all ready.
func (s *Inventory) NoWitnessCanFence(host string) bool {
	seen := s.PathWitnesses(host)
	for _, w := range seen {
		if ready, _ := s.FenceReadiness(host, w); ready != ReadyNo {
			return false
		}
	}
	return len(seen) > 0
}

// PathWitnesses returns, sorted, the witnesses that have looked at a device of a host.
func (s *Inventory) PathWitnesses(host string) []string {
	var out []string
	for _, p := range s.Host(host).FencePaths {
		if !slices.Contains(out, p.Witness) {
			out = append(out, p.Witness)
		}
	}
	sort.Strings(out)
	return out
}

// CheckHasDevice: is there anything that can switch the host off?
func (s *Inventory) CheckHasDevice(host string) (bool, health.Finding) {
	spec := s.hostSpec[host]
	ok := spec != nil && len(spec.Fence) > 0
	text := host + " has a fence device"
	if !ok {
		text = host + " cannot be fenced, because it has no fence device"
	}
	return ok, health.Finding{Rule: "fence.device", Verdict: health.VerdictOf(ok), Text: text}
}

// AvailableFencers returns the living witnesses that could power a host off now, as far as is
// known.
func (v View) AvailableFencers(host string) []string {
	return slices.DeleteFunc(v.State.ReadyWitnesses(host), func(w string) bool { return !slices.Contains(v.Available(), w) })
}

// DescribeBrokenPaths says why no living witness can use a device of a host.
func (v View) DescribeBrokenPaths(host string) string {
	s := v.State
	var out []string
	for _, t := range s.WrongDevices(host) {
		out = append(out, fmt.Sprintf("fence device %s seems to control another machine (%s)", t.Device, t.WrongReason))
	}
	for _, p := range s.Host(host).FencePaths {
		if !p.Ready {
			out = append(out, fmt.Sprintf("witness %[2]s cannot use fence device %[1]s (%[3]s)", p.Device, p.Witness, p.Detail))
		}
	}
	could := s.ReadyWitnesses(host)
	for _, w := range could {
		if i := v.impairment(w); i != nil {
			return fmt.Sprintf("witness %s can reach the fence device, but %s", w, i.Reason)
		}
	}
	if len(could) > 0 {
		return fmt.Sprintf("every witness that can use the fence device is down (%s)", strings.Join(could, ", "))
	}
	return textutil.JoinFirst(out, 3)
}
