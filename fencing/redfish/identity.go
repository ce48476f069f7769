package redfish

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/fencing"
)

// claim is one attribute that the settings demand of the system.
type claim struct{ setting, want, got string }

func (d *Device) claims(sys system) []claim {
	return slices.DeleteFunc([]claim{
		{"uuid", strings.ToLower(d.config.UUID), strings.ToLower(sys.uuid)},
		{"serial", d.config.Serial, sys.serial},
		{"hostname", d.config.HostName, sys.hostName},
	}, func(c claim) bool { return c.want == "" })
}

// pinned reports whether the settings say more than where the system is.
func (d *Device) pinned() bool { return len(d.claims(system{})) > 0 }

// contradicts returns a permanent error if the system is somebody else. Attributes that are empty contradict nothing:
// some BMCs do not know them while the machine is off.
func (d *Device) contradicts(sys system) error {
	for _, c := range d.claims(sys) {
		if c.got != "" && c.got != c.want {
			return fmt.Errorf("%w: the device points to the wrong machine. %s has %s %q, but %q is configured. No command was sent",
				fencing.ErrPermanent, describe(d.uri, sys), c.setting, c.got, c.want)
		}
	}
	return nil
}

// matches reports whether the system shows at least one configured attribute, and none that differs.
func (d *Device) matches(sys system) bool {
	shown := slices.ContainsFunc(d.claims(sys), func(c claim) bool { return c.got == c.want })
	return shown && d.contradicts(sys) == nil
}

// verify guards every command. A machine that shows nothing of what is configured gets one only while it is off: then many
// BMCs do not know whose it is, and an order to what is off switches nobody else off.
func (d *Device) verify(sys system) error {
	if err := d.contradicts(sys); err != nil {
		return err
	}
	if d.pinned() && !d.known && !d.matches(sys) && powerState(sys.power) != fencing.PowerOff {
		return fmt.Errorf("%w: cannot verify the identity of the machine. %s reports no %s to compare with the settings. No command was sent",
			fencing.ErrPermanent, describe(d.uri, sys), strings.Join(d.pins(), " and no "))
	}
	if sys.card() {
		return fmt.Errorf("%w: %s is a network card with its own BMC, not the host. Set `url` and `system` to the BMC of the host",
			fencing.ErrPermanent, describe(d.uri, sys))
	}
	return nil
}

// pins are the names of the settings that are given.
func (d *Device) pins() []string {
	var names []string
	for _, c := range d.claims(system{}) {
		names = append(names, c.setting)
	}
	return names
}

// describe names a system so that a person can tell it from others.
func describe(path string, sys system) string {
	var about []string
	if what := sys.what(); what != "" {
		about = append(about, what)
	}
	for _, f := range [][2]string{{"uuid", sys.uuid}, {"serial", sys.serial}, {"hostname", sys.hostName}} {
		if f[1] != "" {
			about = append(about, f[0]+" "+f[1])
		}
	}
	if len(about) == 0 {
		return path
	}
	return path + " (" + strings.Join(about, ", ") + ")"
}
