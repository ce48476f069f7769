package redfish

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/stmcginnis/gofish/schemas"

	"github.com/quorate/quorate/fencing"
)

// findResetAction returns the resource whose reset action switches the machine, and the path to
// which that action is posted. It prefers the system's own action. If that action is permanently
// unusable and a chassis is configured, it falls back to the action of the chassis.
func (d *Device) findResetAction(resetType schemas.ResetType) (resource, target string, err error) {
	target, err = d.validateResetAction(d.systemPath, "ComputerSystem.Reset", d.lastSystem.resetAction, resetType)
	if err == nil || d.config.Chassis == "" || !errors.Is(err, fencing.ErrPermanent) {
		return d.systemPath, target, err
	}
	target, chassisErr := d.findChassisResetTarget(resetType)
	if chassisErr != nil {
		return "", "", fmt.Errorf(
			"the BMC does not support %s for this system. The fallback to the configured `chassis` also failed.\n%w",
			resetType, chassisErr,
		)
	}
	return d.config.Chassis, target, nil
}

// validateResetAction returns the path to which the named reset action of resource is posted. It
// returns a permanent error if the action is missing, has an invalid target, or does not allow
// resetType. If the BMC lists no reset types at all, the action is accepted: the command is tried,
// and the power state shows whether it worked.
//
// Some BMCs list only the reset types that fit the current state. If such a BMC reports Off and
// offers only ways to power on, the error is [fencing.ErrAlreadyInState].
func (d *Device) validateResetAction(
	resource, name string, action resetAction, resetType schemas.ResetType,
) (string, error) {
	if action.target == "" {
		return "", fmt.Errorf("%w: the BMC cannot control the power of %s. "+
			"The BMC offers no action %s for that resource",
			fencing.ErrPermanent, resource, name)
	}
	target, err := localPath(d.origin, action.target)
	if err != nil {
		return "", unusableLinkError("the action "+name, err)
	}
	allowed := action.allowed
	// Some BMCs list their reset types in a separate ActionInfo resource instead of the action
	// itself.
	if action.actionInfo != "" && !slices.Contains(allowed, string(resetType)) {
		allowed = append(slices.Clone(allowed), d.fetchAllowableValues(action.actionInfo, "ResetType")...)
	}
	switch {
	case len(allowed) == 0 || slices.Contains(allowed, string(resetType)):
		return target, nil
	case resetType == schemas.OnResetType:
		return "", fmt.Errorf("%w: the BMC does not support the reset type On (supported: %s). The host can only be "+
			"powered on manually", fencing.ErrPermanent, strings.Join(allowed, ", "))
	case d.lastSystem.power == "Off" && allowsOnlyPowerOn(allowed):
		return "", fmt.Errorf("%w (off). No power-off command was sent, because the BMC currently offers only "+
			"power-on commands (%s)",
			fencing.ErrAlreadyInState, strings.Join(allowed, ", "))
	default:
		return "", fmt.Errorf("%w: the BMC does not support %s, "+
			"the immediate power-off that fencing needs. It supports %s. Use another fence device for this host",
			fencing.ErrPermanent, resetType, strings.Join(allowed, ", "))
	}
}

// findChassisResetTarget returns the path of the reset action of the configured chassis. The
// chassis must contain the system to fence and no other, because a chassis reset would also power
// off the other systems.
func (d *Device) findChassisResetTarget(kind schemas.ResetType) (string, error) {
	o, err := d.fetchObject(d.config.Chassis)
	if err != nil {
		return "", err
	}
	if kind := o.getString("@odata.type"); !strings.HasPrefix(kind, "#Chassis.") {
		return "", fmt.Errorf("%w: %s is not a chassis. Set `chassis` to a path below /redfish/v1/Chassis",
			fencing.ErrPermanent, d.config.Chassis)
	}
	var systems []string
	for _, system := range o.getObject("Links").getObjects("ComputerSystems") {
		path, err := localPath(d.origin, system.getString("@odata.id"))
		if err != nil {
			return "", fmt.Errorf("%w: the BMC returned an unusable link to a system in the chassis. Details: %w. "+
				"Update the BMC's firmware, or use another fence device", fencing.ErrPermanent, err)
		}
		systems = append(systems, strings.TrimSuffix(path, "/"))
	}
	if len(systems) != 1 || systems[0] != strings.TrimSuffix(d.systemPath, "/") {
		return "", fmt.Errorf("%w: chassis %s must contain only the system to fence, but contains %s. Use another "+
			"fence device",
			fencing.ErrPermanent, d.config.Chassis, cmp.Or(strings.Join(systems, ", "), "no system"))
	}
	return d.validateResetAction(d.config.Chassis, "Chassis.Reset", o.resetAction("#Chassis.Reset"), kind)
}

// fetchAllowableValues returns the values that the ActionInfo resource at link allows for a
// parameter. It returns nil if the resource cannot be read.
func (d *Device) fetchAllowableValues(link, parameter string) []string {
	path, err := localPath(d.origin, link)
	if err != nil {
		return nil
	}
	r, err := d.get(path)
	if err != nil || r.status != http.StatusOK {
		return nil
	}
	values, err := parseActionInfo(r.body, parameter)
	if err != nil {
		return nil
	}
	return values
}
