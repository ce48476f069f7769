package entry

import (
	"slices"
	"strconv"
	"strings"
)

// SealedPrefix starts a sealed (encrypted) secret. The version of the data key follows it, as in
// "sealed:v1:…".
const SealedPrefix = "sealed:v"

// MaxKeyText is the maximum length in bytes of a key in text form.
const MaxKeyText = 1000

// IsSealed reports whether the value of a setting is an encrypted secret.
func IsSealed(value string) bool { return strings.HasPrefix(value, SealedPrefix) }

// SealedVersion returns the version of the data key with which value is encrypted, or 0 if value is
// not a sealed secret. The version selects the key for decryption, and shows which secrets must be
// encrypted again after a key rotation.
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

// secretSettingNames lists the device settings that are never shown.
var secretSettingNames = map[string]bool{
	"password": true, "token": true, "secret": true, "community": true, "auth_password": true, "priv_password": true,
	"client_key": true,
}

// secretOptionSubstrings mark an option of an external fence agent (option.NAME) as secret.
// Substrings are used because there are too many agents to list their options.
var secretOptionSubstrings = []string{"pass", "secret", "token", "key", "community", "priv", "credential"}

// IsSecretSetting reports whether the device setting with this name is a secret, whose value is
// never shown.
func IsSecretSetting(name string) bool {
	if option, ok := strings.CutPrefix(name, "option."); ok {
		return slices.ContainsFunc(secretOptionSubstrings, func(word string) bool {
			return strings.Contains(strings.ToLower(option), word)
		})
	}
	return secretSettingNames[name]
}
