package redfish

import (
	"fmt"
	"slices"
	"strings"
)

// placeholders stand in the fields of boards that nobody has filled in, as substrings of them in lower case.
var placeholders = []string{
	"filled by", "default string", "not specified", "not available", "not applicable", "serial number", "system serial", "chassis serial",
	"0123456789", "123456789", "03000200-0400-0500-0006-000700080009", "localhost",
}

// unique reports whether a UUID, serial number or host name can tell one machine from another of its series.
func unique(value string) bool {
	value = strings.ToLower(value)
	if slices.ContainsFunc(placeholders, func(p string) bool { return strings.Contains(value, p) }) {
		return false
	}
	digits := strings.Map(func(r rune) rune {
		if strings.ContainsRune("-_./: ", r) {
			return -1
		}
		return r
	}, value)
	switch digits {
	case "", "na", "none", "null", "unknown", "undefined", "empty", "n": // of N/A, too
		return false
	}
	return strings.Trim(digits, digits[:1]) != "" || len(digits) == 1
}

// unpinned says what does not keep another machine from being taken for this one, and what would; empty if all is well.
func (d *Device) unpinned(others []neighbour) []string {
	useless := func(setting, value string) string {
		if !unique(value) {
			return fmt.Sprintf("%s %q is a placeholder that many machines share", setting, value)
		}
		for _, o := range others {
			if o.path != d.uri && slices.ContainsFunc([]string{o.sys.uuid, o.sys.serial, o.sys.hostName}, func(v string) bool { return strings.EqualFold(v, value) }) {
				return fmt.Sprintf("%s %q also belongs to %s", setting, value, describe(o.path, o.sys))
			}
		}
		return ""
	}
	var reasons []string
	for _, c := range d.claims(system{}) {
		reason := useless(c.setting, c.want)
		if reason == "" {
			return nil
		}
		reasons = append(reasons, reason)
	}
	why := "the identity of the machine is not pinned in the device settings"
	if len(reasons) > 0 {
		why += ". The configured " + strings.Join(reasons, " and ")
	}
	var fit []string
	for _, f := range [][2]string{{"uuid", d.last.uuid}, {"serial", d.last.serial}} {
		if f[1] != "" && useless(f[0], f[1]) == "" {
			fit = append(fit, fmt.Sprintf("%s %q", f[0], f[1]))
		}
	}
	switch {
	case d.last.uuid+d.last.serial == "" && d.last.power != "On":
		return []string{why + ". The machine reports no UUID or serial number while it is off. Run `witnessctl fence test` again when it is on"}
	case len(fit) > 0:
		return []string{why + ". Set " + strings.Join(fit, " or ") + " so that a swapped board or cable cannot cause the wrong machine to be fenced"}
	case d.config.CertSHA256 == "" && d.config.SPKISHA256 == "":
		return []string{fmt.Sprintf("%s. The machine reports no unique identifier. "+
			"Set `cert_sha256` to %s so that a swapped cable cannot cause the wrong machine to be fenced", why, d.wire.fingerprint())}
	case len(reasons) > 0:
		return []string{why + ". Remove that setting, because the pinned certificate already identifies the BMC"}
	}
	return nil // its BMC is pinned, and there is nothing better
}
