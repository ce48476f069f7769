package host

import (
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/health"
)

// findFencePath returns the latest report of a witness about a fence device, and whether there is
// one.
func (h *HostState) findFencePath(device, witness string) (FencePath, bool) {
	for i := range h.FencePaths {
		if p := &h.FencePaths[i]; p.Device == device && p.Witness == witness {
			return *p, true
		}
	}
	return FencePath{}, false
}

// These constants describe whether one witness can power a host off.
const (
	ReadyNo = "no" // ReadyNo means that every fencing level has an unusable device.
	// ReadyUnknown means that a level may work, but not all of its devices have been checked.
	ReadyUnknown = "unknown"
	// ReadyYes means that all devices of a level are usable.
	ReadyYes = "yes"
)

// FenceReadiness returns ReadyYes, ReadyUnknown or ReadyNo, depending on whether the witness can
// power the host off according to its latest reports. level is the position of the first such
// fencing level, counted from 1, or 0 for ReadyNo. A device that seems to control another machine
// is never usable. A level that powers off a hypervisor does not count, because it cannot replace a
// broken VM driver.
func (s *Inventory) FenceReadiness(host, witness string) (ready string, level int) {
	spec := s.hostSpec[host]
	if spec == nil || len(spec.Fence) == 0 {
		return ReadyNo, 0
	}
	h := s.Host(host)
	ready = ReadyNo
	for i, number := range spec.FenceLevels() {
		if spec.LevelHypervisor(s.Config, number) != "" {
			continue
		}
		allUsable := true
		allReported := true
		for _, step := range spec.Fence {
			if step.Level != number {
				continue
			}
			path, reported := h.findFencePath(step.Device, witness)
			if !reported {
				allReported = false
			}
			failedCheck := reported && !path.Ready
			if failedCheck || h.deviceTrust(step.Device).WrongReason != "" {
				allUsable = false
			}
		}
		switch {
		case allUsable && allReported:
			return ReadyYes, i + 1
		case allUsable && ready == ReadyNo:
			ready = ReadyUnknown
			level = i + 1
		}
	}
	return ready, level
}

// LevelWorks reports whether one of the witnesses could use every device of a fencing level at its
// last check. It is also true if no witness has checked any device of the host yet. It is always
// false if a device of the level seems to control another machine.
func (s *Inventory) LevelWorks(spec *Host, level int, witnesses []string) bool {
	h := s.Host(spec.Name)
	if s.LevelHasWrongDevice(spec.Name, level) {
		return false
	}
	return len(h.FencePaths) == 0 || slices.ContainsFunc(witnesses, func(witness string) bool {
		return !slices.ContainsFunc(spec.Fence, func(step FenceStep) bool {
			p, _ := h.findFencePath(step.Device, witness)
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

// ReadyWitnesses returns the witnesses that can power the host off according to their latest
// reports.
func (s *Inventory) ReadyWitnesses(host string) []string {
	var out []string
	for _, w := range s.PathWitnesses(host) {
		if ready, _ := s.FenceReadiness(host, w); ready == ReadyYes {
			out = append(out, w)
		}
	}
	return out
}

// NoWitnessCanFence reports whether every witness that has checked the host's devices found an
// unusable device in every fencing level. It returns false if no witness has checked them. It
// separates a host that is known to be unfenceable, which raises an alert, from one that has only
// not been checked yet.
func (s *Inventory) NoWitnessCanFence(host string) bool {
	reporters := s.PathWitnesses(host)
	for _, w := range reporters {
		if ready, _ := s.FenceReadiness(host, w); ready != ReadyNo {
			return false
		}
	}
	return len(reporters) > 0
}

// PathWitnesses returns the sorted names of the witnesses that have reported on a fence device of
// the host.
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

// CheckHasDevice reports whether the host has a fence device, with a finding that explains the
// result.
func (s *Inventory) CheckHasDevice(host string) (bool, health.Finding) {
	spec := s.hostSpec[host]
	ok := spec != nil && len(spec.Fence) > 0
	text := host + " has a fence device"
	if !ok {
		text = host + " cannot be fenced, because it has no fence device"
	}
	return ok, health.Finding{Rule: "fence.device", Verdict: health.VerdictOf(ok), Text: text}
}

// AvailableFencers returns the witnesses that are available and have reported that they can power
// the host off.
func (v View) AvailableFencers(host string) []string {
	isUnavailable := func(witness string) bool { return !slices.Contains(v.Available(), witness) }
	return slices.DeleteFunc(v.State.ReadyWitnesses(host), isUnavailable)
}

// DescribeBrokenPaths returns an explanation for operators of why no available witness can fence
// the host. If some witnesses can use the devices, it explains why they are unavailable. Otherwise
// it lists the first device errors.
func (v View) DescribeBrokenPaths(host string) string {
	s := v.State
	var out []string
	for _, t := range s.WrongDevices(host) {
		out = append(out, fmt.Sprintf("fence device %s seems to control another machine. %s", t.Device, t.WrongReason))
	}
	// Witnesses that have the same problem are named together.
	var problems []string
	affected := map[string][]string{}
	for _, p := range s.Host(host).FencePaths {
		if p.Ready {
			continue
		}
		problem := fmt.Sprintf("cannot use fence device %s (%s)", p.Device, p.Detail)
		if affected[problem] == nil {
			problems = append(problems, problem)
		}
		affected[problem] = append(affected[problem], p.Witness)
	}
	for _, problem := range problems {
		subject := "witness"
		if len(affected[problem]) > 1 {
			subject = "witnesses"
		}
		out = append(out, fmt.Sprintf("%s %s %s", subject, strings.Join(affected[problem], ", "), problem))
	}
	readyWitnesses := s.ReadyWitnesses(host)
	for _, w := range readyWitnesses {
		if impairment := v.findImpairment(w); impairment != nil {
			return fmt.Sprintf("witness %s can reach the fence device, but %s", w, impairment.Reason)
		}
	}
	if len(readyWitnesses) > 0 {
		return fmt.Sprintf("every witness that can use the fence device is down (%s)",
			strings.Join(readyWitnesses, ", "))
	}
	return textutil.JoinFirst(out, 3)
}
