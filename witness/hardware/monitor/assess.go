package monitor

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

// area is the assessment of the power supplies or the storage of a host.
type area struct {
	api.HardwareArea
	// IsComplete is true if the BMC has listed parts, and all its resources could be read.
	IsComplete bool `json:"complete,omitempty"`
}

// maxNamedParts is the number of parts that a reason names.
const maxNamedParts = 3

var partHealthNames = map[fencing.PartHealth]string{
	fencing.PartUnknown:  api.HardwareUnknown,
	fencing.PartAbsent:   "absent",
	fencing.PartOK:       api.HardwareOK,
	fencing.PartWarning:  "warning",
	fencing.PartCritical: "critical",
}

// unknownArea returns an area about which nothing is known.
func unknownArea(reason string) area {
	return area{HardwareArea: api.HardwareArea{
		Health:     api.HardwareUnknown,
		Redundancy: api.HardwareUnknown,
		Reason:     reason,
	}}
}

// addParts lists parts of one kind in the area.
func (a *area) addParts(kind string, parts []fencing.Part) {
	for _, p := range parts {
		a.Parts = append(a.Parts, api.HardwarePart{
			Kind:    kind,
			Name:    p.Name,
			Health:  partHealthNames[p.Health],
			Details: p.Details,
		})
	}
}

func hasProblem(p fencing.Part) bool { return p.Health >= fencing.PartWarning }

func isUnknown(p fencing.Part) bool { return p.Health == fencing.PartUnknown }

func isPresent(p fencing.Part) bool { return p.Health != fencing.PartAbsent }

func isOK(p fencing.Part) bool { return p.Health == fencing.PartOK }

// filterParts returns a new slice with the parts for which keep returns true.
func filterParts(parts []fencing.Part, keep func(fencing.Part) bool) []fencing.Part {
	return slices.DeleteFunc(slices.Clone(parts), func(p fencing.Part) bool { return !keep(p) })
}

// describeParts returns the names and the details of the first few parts.
func describeParts(parts []fencing.Part) string {
	texts := make([]string, len(parts))
	for i, p := range parts {
		texts[i] = p.Name
		if p.Details != "" {
			texts[i] += " (" + p.Details + ")"
		}
	}
	return textutil.JoinFirst(texts, maxNamedParts)
}

// assessHealth returns an area with the health of the given parts and an unknown redundancy. The
// reason is empty if the health is ok. noun names the parts in the plural.
//
// A problem that was seen counts even if other parts could not be read. The health is ok only if
// every part was read and reports OK.
func assessHealth(noun string, parts []fencing.Part, errs []string) area {
	out := unknownArea("")
	parts = filterParts(parts, isPresent)
	out.IsComplete = len(errs) == 0 && len(parts) > 0
	switch problems, unknown := filterParts(parts, hasProblem), filterParts(parts, isUnknown); {
	case len(problems) > 0:
		out.Health = api.HardwareDegraded
		out.Reason = "the BMC reports a problem with " + describeParts(problems)
	case len(errs) > 0:
		out.Reason = "some data could not be read from the BMC: " + errs[0]
	case len(parts) == 0:
		out.Reason = "the BMC reports no " + noun
	case len(unknown) > 0:
		out.Reason = "the BMC does not report the health of " + describeParts(unknown)
	default:
		out.Health = api.HardwareOK
	}
	return out
}

// setRedundancy sets the redundancy of the area. It sets the reason only if the health needs none.
func (a *area) setRedundancy(redundancy, format string, args ...any) {
	a.Redundancy = redundancy
	if a.Reason == "" {
		a.Reason = fmt.Sprintf(format, args...)
	}
}

// assessPower judges the power supplies. They are redundant only if the BMC confirms that, because
// two working supplies are not redundant if the host needs both.
func assessPower(h *fencing.Hardware) area {
	isEnabled := func(group fencing.Part) bool { return group.Layout == fencing.LayoutRedundant }
	groups := filterParts(h.PowerGroups, isEnabled)
	// A group can report a loss of redundancy while each of its supplies reports OK.
	failedGroups := filterParts(groups, hasProblem)
	out := assessHealth("power supplies", slices.Concat(h.Supplies, failedGroups), h.PowerErrors)
	out.addParts("supply", h.Supplies)
	out.addParts("supply-group", h.PowerGroups)

	working := len(filterParts(h.Supplies, isOK))
	possiblyWorking := len(filterParts(h.Supplies, func(p fencing.Part) bool {
		return isPresent(p) && p.Health != fencing.PartCritical
	}))
	count := textutil.FormatCount(working, "working power supply")
	allGroupsOK := len(groups) > 0 && !slices.ContainsFunc(groups, isUnknown)
	switch {
	case len(failedGroups) > 0:
		out.Redundancy = api.HardwareNotRedundant
	case !out.IsComplete:
	case possiblyWorking < 2:
		out.setRedundancy(api.HardwareNotRedundant, "the host has only one power supply")
	case len(groups) < len(h.PowerGroups):
		out.setRedundancy(api.HardwareNotRedundant, "%s, but redundancy is disabled in the BMC", count)
	case allGroupsOK && working >= 2:
		out.setRedundancy(api.HardwareRedundant, "%s", count)
	default:
		out.setRedundancy(api.HardwareUnknown, "%s, but the BMC does not report whether power is redundant", count)
	}
	return out
}

// assessStorage judges the controllers, volumes and drives. The storage is redundant only if all
// drives that may hold data belong to healthy volumes with a redundant RAID level. A BMC cannot see
// software RAID, so other drives make the redundancy unknown.
func assessStorage(h *fencing.Hardware) area {
	out := assessHealth("drives", slices.Concat(h.Volumes, h.Drives, h.Controllers), h.StorageErrors)
	out.addParts("controller", h.Controllers)
	out.addParts("volume", h.Volumes)
	out.addParts("drive", h.Drives)

	exposed := filterParts(h.Volumes, func(p fencing.Part) bool {
		return p.Layout == fencing.LayoutNotRedundant || hasProblem(p)
	})
	undetermined := filterParts(h.Volumes, func(p fencing.Part) bool {
		return p.Layout == fencing.LayoutUnknown || !isOK(p)
	})
	passThrough := filterParts(h.Drives, func(p fencing.Part) bool { return p.IsPassThrough })
	switch {
	case len(exposed) > 0:
		out.setRedundancy(api.HardwareNotRedundant, "the failure of one drive would destroy %s", describeParts(exposed))
	case !out.IsComplete:
	case len(undetermined) > 0:
		out.setRedundancy(api.HardwareUnknown, "the BMC does not report the RAID level of %s",
			describeParts(undetermined))
	case len(passThrough) > 0:
		out.setRedundancy(api.HardwareUnknown, "the host has %s without hardware RAID. "+
			"Software RAID may be in use, but the BMC cannot detect it",
			textutil.FormatCount(len(passThrough), "drive"))
	case len(h.Volumes) == 0:
		out.setRedundancy(api.HardwareUnknown, "the BMC reports no RAID volume")
	case slices.ContainsFunc(h.Drives, func(p fencing.Part) bool { return p.Health == fencing.PartCritical }):
		// The failed drive may belong to a volume whose health the BMC has not updated yet.
	default:
		out.setRedundancy(api.HardwareRedundant, "%s on %s",
			textutil.FormatCount(len(h.Volumes), "redundant volume"), textutil.FormatCount(len(h.Drives), "drive"))
	}
	return out
}
