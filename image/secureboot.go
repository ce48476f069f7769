package image

import (
	"maps"
	"slices"
)

// SecureBootKeys holds the signing function and the key variables that are needed to build an image
// for UEFI Secure Boot. Package secureboot provides both. A nil *SecureBootKeys stands for an
// unsigned image.
type SecureBootKeys struct {
	// Sign returns the signed form of an EFI program.
	Sign            func(efi []byte) ([]byte, error)
	EnrollVariables map[string][]byte // The keys are PK.auth, KEK.auth and db.auth.
}

// signEFI returns the signed EFI program, or the unchanged program if o is nil.
func (o *SecureBootKeys) signEFI(efi []byte) ([]byte, error) {
	if o == nil {
		return efi, nil
	}
	return o.Sign(efi)
}

// loaderOptions returns the loader.conf(5) line that makes systemd-boot enroll the keys in a
// firmware that has none, without a prompt at the console. It returns "" if o is nil.
func (o *SecureBootKeys) loaderOptions() string {
	if o == nil {
		return ""
	}
	return "secure-boot-enroll force\n"
}

// enrollmentFiles returns the key variables as files in the directory from which systemd-boot
// enrolls them. It returns nil if o is nil.
func (o *SecureBootKeys) enrollmentFiles() []File {
	if o == nil {
		return nil
	}
	var out []File
	for _, name := range slices.Sorted(maps.Keys(o.EnrollVariables)) {
		out = append(out, File{Path: "/loader/keys/auto/" + name, Data: o.EnrollVariables[name]})
	}
	return out
}
