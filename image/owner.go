package image

import (
	"maps"
	"slices"
)

// SecureBootKeys has what a machine with Secure Boot needs to know and to see; package
// secureboot makes it.
type SecureBootKeys struct {
	Sign            func(efi []byte) ([]byte, error)
	EnrollVariables map[string][]byte // the variables PK.auth, KEK.auth and db.auth
}

func (o *SecureBootKeys) sign(efi []byte) ([]byte, error) {
	if o == nil {
		return efi, nil
	}
	return o.Sign(efi)
}

// options let systemd-boot give the owner's keys to a firmware that has none, without
// asking anybody at the console: loader.conf(5).
func (o *SecureBootKeys) options() string {
	if o == nil {
		return ""
	}
	return "secure-boot-enroll force\n"
}

func (o *SecureBootKeys) files() []File {
	if o == nil {
		return nil
	}
	var out []File
	for _, name := range slices.Sorted(maps.Keys(o.EnrollVariables)) {
		out = append(out, File{Path: "/loader/keys/auto/" + name, Data: o.EnrollVariables[name]})
	}
	return out
}
