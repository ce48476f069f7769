package entry

import (
	"slices"
	"strconv"
	"strings"
)

// SealedPrefix begins a sealed secret: "sealed:v1:…", with the data key's
// version.
const SealedPrefix = "sealed:v"

// MaxKeyText bounds a key as text, in bytes.
const MaxKeyText = 1000

// IsSealed says whether the value of a setting is a sealed secret.
func IsSealed(value string) bool { return strings.HasPrefix(value, SealedPrefix) }

// SealedVersion returns the version of the data key that a value is sealed
// with, or 0.
func SealedVersion(value string) uint64 {
	text, ok := strings.CutPrefix(value, SealedPrefix)
	if !ok {
		return 0
	}
	number, _, _ := strings.Cut(text, ":")
	v, err := strconv.ParseUint(number, 10, 64)
	if err != nil {
		return 0
	}
	return v
}

// secretSetting names the device settings that are never shown.
var secretSetting = map[string]bool{
	"password": true, "token": true, "secret": true, "community": true, "auth_password": true, "priv_password": true,
	"client_key": true,
}

// secretWords mark a fence agent's own option (option.NAME) as a secret: there are too many agents to list theirs.
var secretWords = []string{"pass", "secret", "token", "key", "community", "priv", "credential"}

// IsSecretSetting says whether a device setting is never shown.
func IsSecretSetting(name string) bool {
	if option, ok := strings.CutPrefix(name, "option."); ok {
		return slices.ContainsFunc(secretWords, func(word string) bool { return strings.Contains(strings.ToLower(option), word) })
	}
	return secretSetting[name]
}
