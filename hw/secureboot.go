package hw

import "os"

// SecureBoot is the UEFI Secure Boot state of the firmware.
type SecureBoot string

// These are the Secure Boot states. The state is empty if the firmware does not support Secure
// Boot.
const (
	SecureBootOn  SecureBoot = "on"
	SecureBootOff SecureBoot = "off"
	// Secure Boot is off, and the firmware waits for keys to be enrolled.
	SecureBootSetup SecureBoot = "setup"
)

// These constants locate UEFI variables (UEFI specification 2.10, sections 3.3 and 32.4.1). Each
// file name ends in a vendor GUID, and four bytes of attributes precede each value.
const (
	efiVariables      = "sys/firmware/efi/efivars"
	efiGlobal         = "-8be4df61-93ca-11d2-aa0d-00e098032b8c"
	efiSecurity       = "-d719b2cb-3d3a-4596-a3bc-dad00e67656f"
	efiAttributesSize = 4
)

// SecureBoot returns the Secure Boot state that the firmware reports, or "" if it reports none.
// The appliance shows it in the hardware report, and checks an update's signer only if it is on.
func (r Root) SecureBoot() SecureBoot {
	on, setup := r.readEFIVariable("SecureBoot"+efiGlobal), r.readEFIVariable("SetupMode"+efiGlobal)
	switch {
	case len(on) == 0:
		return ""
	case on[0] == 1:
		return SecureBootOn
	case len(setup) > 0 && setup[0] == 1:
		return SecureBootSetup
	}
	return SecureBootOff
}

// SecureBootDB returns the UEFI variable db, which lists what the firmware may boot under Secure
// Boot. It returns nil if the variable cannot be read.
func (r Root) SecureBootDB() []byte { return r.readEFIVariable("db" + efiSecurity) }

// readEFIVariable returns the value of a UEFI variable without its attributes, or nil if it cannot
// be read.
func (r Root) readEFIVariable(name string) []byte {
	raw, err := os.ReadFile(r.path(efiVariables, name))
	if err != nil || len(raw) < efiAttributesSize {
		return nil
	}
	return raw[efiAttributesSize:]
}
