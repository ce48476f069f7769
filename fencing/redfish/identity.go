package redfish

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/fencing"
)

// identityPin is an identifier (UUID, serial number or host name) that the settings require of the
// system. Pins prevent fencing the wrong machine after an address or cabling mix-up. The field
// setting is the name of the setting, want is its value, and got is the value that the system
// reports.
type identityPin struct{ setting, want, got string }

// identityPins returns the configured pins, each with the value that sys reports. UUIDs are
// converted to lowercase, so that they compare without regard to case.
func (d *Device) identityPins(sys system) []identityPin {
	return slices.DeleteFunc([]identityPin{
		{"uuid", strings.ToLower(d.config.UUID), strings.ToLower(sys.uuid)},
		{"serial", d.config.Serial, sys.serial},
		{"hostname", d.config.HostName, sys.hostName},
	}, func(c identityPin) bool { return c.want == "" })
}

// isPinned reports whether the settings require a UUID, a serial number or a host name.
func (d *Device) isPinned() bool { return len(d.identityPins(system{})) > 0 }

// checkIdentityMismatch returns a permanent error if the system reports an identifier that differs
// from the configured one. An empty identifier is not a mismatch, because some BMCs do not know the
// identifiers while the machine is off.
func (d *Device) checkIdentityMismatch(sys system) error {
	for _, c := range d.identityPins(sys) {
		if c.got != "" && c.got != c.want {
			return fmt.Errorf("%w: the fence device is configured for the wrong machine. The BMC reports the %s %q, "+
				"but %q is configured. No command was sent. The machine that responded is %s",
				fencing.ErrPermanent, c.setting, c.got, c.want, describeSystem(d.systemPath, sys))
		}
	}
	return nil
}

// matchesPins reports whether the system reports at least one configured identifier, and none that
// differs.
func (d *Device) matchesPins(sys system) bool {
	shown := slices.ContainsFunc(d.identityPins(sys), func(c identityPin) bool { return c.got == c.want })
	return shown && d.checkIdentityMismatch(sys) == nil
}

// verifyIdentity returns a permanent error if no command may be sent to the system. It runs before
// every command, so that the wrong machine is never switched. It rejects a system that contradicts
// a pin, and a network card that has its own BMC.
//
// A system that has never reported any pinned identifier is accepted only while it is off. Many
// BMCs do not know the identifiers in that state, and a command to a machine that is already off
// cannot stop another running host.
func (d *Device) verifyIdentity(sys system) error {
	if err := d.checkIdentityMismatch(sys); err != nil {
		return err
	}
	// d.identityVerified is true if an earlier reading since the device connected has matched a
	// pin.
	identified := d.identityVerified || d.matchesPins(sys)
	isOff := powerState(sys.power) == fencing.PowerOff
	if d.isPinned() && !identified && !isOff {
		return fmt.Errorf("%w: cannot verify the identity of the machine. The BMC reports no %s for system %s. No "+
			"command was sent",
			fencing.ErrPermanent, strings.Join(d.pinnedSettings(), " and no "), describeSystem(d.systemPath, sys))
	}
	if sys.isNetworkCard() {
		return fmt.Errorf("%w: the fence device points to a network card with its own BMC, not to the host. Set "+
			"`url` to the host's BMC, and set `system` to the host's Redfish path. The network card is %s",
			fencing.ErrPermanent, describeSystem(d.systemPath, sys))
	}
	return nil
}

// pinnedSettings returns the names of the identity settings that are set.
func (d *Device) pinnedSettings() []string {
	var names []string
	for _, c := range d.identityPins(system{}) {
		names = append(names, c.setting)
	}
	return names
}

// describeSystem returns the system's path with its product name and identifiers, so that an
// operator can tell it from other systems.
func describeSystem(path string, sys system) string {
	var details []string
	if product := sys.productName(); product != "" {
		details = append(details, product)
	}
	for _, attribute := range [][2]string{{"uuid", sys.uuid}, {"serial", sys.serial}, {"hostname", sys.hostName}} {
		if attribute[1] != "" {
			details = append(details, attribute[0]+" "+attribute[1])
		}
	}
	if len(details) == 0 {
		return path
	}
	return path + " (" + strings.Join(details, ", ") + ")"
}
