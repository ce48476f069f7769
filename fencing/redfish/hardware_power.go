package redfish

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/fencing"
)

// maxChassis limits the search for the chassis that has the power supplies.
const maxChassis = 4

// readPower returns the power supplies of a system, and their redundancy groups. If the system's
// own chassis has no supplies, as in a blade, it uses the enclosure that contains the chassis.
func (w *walker) readPower(system jsonObject) (supplies, groups []fencing.Part) {
	queue := system.getObject("Links").getLinks("Chassis")
	for i := 0; i < min(len(queue), maxChassis); i++ {
		chassis := w.fetch(queue[i])
		if supplies, groups = w.readChassisPower(chassis); len(supplies) > 0 {
			return supplies, groups
		}
		if outer := chassis.getObject("Links").getLink("ContainedBy"); outer != "" && !slices.Contains(queue, outer) {
			queue = append(queue, outer)
		}
	}
	return nil, nil
}

// readChassisPower returns the power supplies and the redundancy groups of one chassis. It prefers
// the deprecated Power resource, which needs only one request. It reads the newer PowerSubsystem
// for whatever the Power resource lacks.
func (w *walker) readChassisPower(chassis jsonObject) (supplies, groups []fencing.Part) {
	earlierErrors := len(w.errors)
	power := w.fetch(chassis.getLink("Power"))
	supplies = parseSupplies(w.inlineObjects(power, "PowerSupplies"))
	groups = parsePowerGroups(w.inlineObjects(power, "Redundancy"))
	hasHealth := slices.ContainsFunc(supplies, func(p fencing.Part) bool { return p.Health >= fencing.PartOK })
	if hasHealth && len(groups) > 0 {
		return supplies, groups
	}

	powerErrors := len(w.errors)
	subsystem := w.fetch(chassis.getLink("PowerSubsystem"))
	if len(groups) == 0 {
		groups = parsePowerGroups(w.inlineObjects(subsystem, "PowerSupplyRedundancy"))
	}
	if hasHealth {
		return supplies, groups
	}
	if newer := parseSupplies(w.fetchMembers(subsystem.getLink("PowerSupplies"))); len(newer) > 0 {
		// The PowerSubsystem replaces a Power resource that could not be read.
		w.errors = slices.Delete(w.errors, earlierErrors, powerErrors)
		supplies = newer
	}
	return supplies, groups
}

// parseSupplies converts the power supplies of either schema.
func parseSupplies(resources []jsonObject) (supplies []fencing.Part) {
	hasVoltage := func(supply jsonObject) bool { return supply.getNumber("LineInputVoltage") > 0 }
	reportsVoltages := slices.ContainsFunc(resources, hasVoltage)
	for i, resource := range resources {
		part := newPart(supplyName(resource, i+1), resource)
		input := resource.getString("LineInputStatus")
		isHealthy := part.Health == fencing.PartOK
		switch {
		case part.Health == fencing.PartAbsent:
		case input == "LossOfInput":
			addProblem(&part, fencing.PartCritical, "no input power")
		case input == "OutOfRange":
			addProblem(&part, fencing.PartWarning, "input power out of range")
		case isHealthy && resource.getObject("Status").getString("State") == "Disabled":
			part.Health = fencing.PartUnknown
		case isHealthy && reportsVoltages && !hasVoltage(resource):
			// A Supermicro BMC can report OK for a bay from which it has no readings at all.
			part.Health = fencing.PartUnknown
			addDetail(&part, "the BMC reports no voltage reading for this power supply")
		}
		supplies = append(supplies, part)
	}
	return supplies
}

// supplyName returns the name of the power supply at a position, which is counted from 1. iLO gives
// all supplies the same name, and GIGABYTE's BMC calls them "nil".
func supplyName(supply jsonObject, position int) string {
	if bay := supply.getHPE().getNumber("BayNumber"); bay > 0 {
		return fmt.Sprintf("Power supply %.0f", bay)
	}
	if name := supply.getTrimmedString("Name"); name != "" && name != "nil" {
		return name
	}
	return fmt.Sprint("Power supply ", position)
}

// parsePowerGroups converts the redundancy groups of either schema.
//
// The function ignores the minimum number of supplies, whose meaning differs between vendors. For
// two redundant supplies, iLO reports a minimum of 2, and iDRAC 9 reports a minimum of 1.
func parsePowerGroups(resources []jsonObject) (groups []fencing.Part) {
	for i, resource := range resources {
		name := cmp.Or(resource.getTrimmedString("Name"), fmt.Sprint("Power redundancy group ", i+1))
		group := newPart(name, resource)
		mode := cmp.Or(resource.getString("Mode"), resource.getString("RedundancyType"))
		isDisabled := resource.getObject("Status").getString("State") == "Disabled" ||
			string(resource["RedundancyEnabled"]) == "false"
		group.Layout = fencing.LayoutRedundant
		if isDisabled || mode == "NotRedundant" || group.Health == fencing.PartAbsent {
			group.Layout = fencing.LayoutNotRedundant
		}
		addDetail(&group, mode)
		groups = append(groups, group)
	}
	return groups
}
