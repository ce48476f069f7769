package redfish

import (
	"fmt"
	"slices"
	"strings"
)

// placeholders are lowercase substrings of the default values that boards report when the
// manufacturer has not filled in an identifier.
var placeholders = []string{
	"filled by", "default string", "not specified", "not available", "not applicable", "serial number", "system serial",
	"chassis serial",
	"0123456789", "123456789", "03000200-0400-0500-0006-000700080009", "localhost",
}

// isDistinctive reports whether a UUID, serial number or host name can distinguish a machine from
// others of the same model. It rejects known placeholders, words that mean "no value", and values
// that only repeat one character, such as all zeros.
func isDistinctive(value string) bool {
	value = strings.ToLower(value)
	if slices.ContainsFunc(placeholders, func(p string) bool { return strings.Contains(value, p) }) {
		return false
	}
	compact := strings.Map(func(r rune) rune {
		if strings.ContainsRune("-_./: ", r) {
			return -1
		}
		return r
	}, value)
	switch compact {
	// "na" also covers "N/A", because the separators were removed.
	case "", "na", "none", "null", "unknown", "undefined", "empty", "n":
		return false
	}
	return strings.Trim(compact, compact[:1]) != "" || len(compact) == 1
}

// pinningWarnings returns a warning, with advice, if the settings cannot prevent another machine
// from being mistaken for this one. It returns nil if at least one pin (a configured UUID, serial
// number or host name) is distinctive and not shared with one of the BMC's other systems. It also
// returns nil if the machine has no such identifier, none is configured, and the BMC's certificate
// is pinned. others lists the BMC's systems, and is empty if it has only one.
func (d *Device) pinningWarnings(others []listedSystem) []string {
	var reasons []string
	for _, pin := range d.identityPins(system{}) {
		err := d.checkIdentifierUnique(pin.setting, pin.want, others)
		if err == nil {
			return nil
		}
		reasons = append(reasons, err.Error())
	}
	problem := "Quorate would not notice if this fence device no longer controlled the right machine"
	if len(reasons) > 0 {
		problem += ". The configured " + strings.Join(reasons, ". The configured ")
	}
	var suggestions []string
	for _, identifier := range [][2]string{{"uuid", d.lastSystem.uuid}, {"serial", d.lastSystem.serial}} {
		setting, value := identifier[0], identifier[1]
		if value != "" && d.checkIdentifierUnique(setting, value, others) == nil {
			suggestions = append(suggestions, fmt.Sprintf("%s %q", setting, value))
		}
	}
	switch {
	case d.lastSystem.uuid == "" && d.lastSystem.serial == "" && d.lastSystem.power != "On":
		return []string{
			problem + ". The machine reports no UUID or serial number while it is off. Run `witnessctl fence test` " +
				"again when the machine is on. The test may then suggest a value for `uuid` or `serial`",
		}
	case len(suggestions) > 0:
		return []string{
			problem + ". Set " + strings.Join(suggestions, " or ") + " in the device settings. Otherwise, Quorate " +
				"could fence the wrong machine after a board or cable swap",
		}
	case d.config.CertSHA256 == "" && d.config.SPKISHA256 == "":
		return []string{fmt.Sprintf("%s. The machine reports no unique identifier, so Quorate could fence the wrong "+
			"machine after a cable swap. To identify the BMC by its TLS certificate, set `cert_sha256` to %s",
			problem, d.transport.certFingerprint())}
	case len(reasons) > 0:
		return []string{"the configured " + strings.Join(reasons, ". The configured ") +
			". Remove that setting, because the pinned certificate already identifies the BMC"}
	}
	return nil // The BMC's certificate is pinned, and the machine offers no better identifier.
}

// checkIdentifierUnique returns an error if the value of an identity setting cannot identify the
// system to fence, because the value is a placeholder or also belongs to another system.
func (d *Device) checkIdentifierUnique(setting, value string, systems []listedSystem) error {
	if !isDistinctive(value) {
		return fmt.Errorf("%s %q cannot identify the host. It is a placeholder that many machines "+
			"share", setting, value)
	}
	for _, other := range systems {
		if other.path == d.systemPath {
			continue
		}
		for _, identifier := range []string{other.sys.uuid, other.sys.serial, other.sys.hostName} {
			if strings.EqualFold(identifier, value) {
				return fmt.Errorf("%s %q also belongs to %s", setting, value, describeSystem(other.path, other.sys))
			}
		}
	}
	return nil
}
