package hw

import "os"

// SecureBoot says what the firmware lets start.
type SecureBoot string

// What a firmware says of UEFI Secure Boot. One without it says nothing.
const (
	SecureBootOn    SecureBoot = "on"
	SecureBootOff   SecureBoot = "off"
	SecureBootSetup SecureBoot = "setup" // off: it waits for the keys of an owner
)

// Variables of UEFI, specification 2.10, sections 3.3 and 32.4.1: four bytes of
// attributes come before each value.
const (
	efiVariables = "sys/firmware/efi/efivars"
	efiGlobal    = "-8be4df61-93ca-11d2-aa0d-00e098032b8c"
	efiSecurity  = "-d719b2cb-3d3a-4596-a3bc-dad00e67656f"
	efiAttribute = 4
)

// SecureBoot reads the firmware's own word.
func (r Root) SecureBoot() SecureBoot {
	on, setup := r.efiVariable("SecureBoot"+efiGlobal), r.efiVariable("SetupMode"+efiGlobal)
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

// SecureBootDB returns the list of what the firmware starts under Secure Boot: its variable
// db, or nil.
func (r Root) SecureBootDB() []byte { return r.efiVariable("db" + efiSecurity) }

func (r Root) efiVariable(name string) []byte {
	raw, err := os.ReadFile(r.path(efiVariables, name))
	if err != nil || len(raw) < efiAttribute {
		return nil
	}
	return raw[efiAttribute:]
}
