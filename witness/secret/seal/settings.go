package seal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
)

// secretSettingNames returns the sorted names of the secret settings that have a value.
func secretSettingNames(settings map[string]string) []string {
	var out []string
	for name, value := range settings {
		if entry.IsSecretSetting(name) && value != "" {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

// decryptSetting returns the plaintext of a setting. A value that is not sealed (encrypted) is
// returned unchanged.
func (k *KeyManager) decryptSetting(s *witness.State, device, setting, value string) (string, error) {
	if !entry.IsSealed(value) {
		return value, nil
	}
	dataKey, err := k.dataKey(s, entry.SealedVersion(value))
	if err != nil {
		return "", err
	}
	return openValue(dataKey, device, setting, value)
}

// DecryptSettings returns a copy of the settings with their secrets decrypted. device is the name
// of a device, or the secret scope of a provider. The result is meant for a driver, and must not be
// passed anywhere else.
func (k *KeyManager) DecryptSettings(device string, settings map[string]string) (map[string]string, error) {
	out := maps.Clone(settings)
	for name, value := range settings {
		plain, err := k.decryptSetting(k.node.State(), device, name, value)
		if err != nil {
			return nil, err
		}
		out[name] = plain
	}
	return out, nil
}

// Seal returns a copy of a configuration in which every secret is sealed (encrypted). A secret that
// equals the one in the current configuration keeps its ciphertext, so that applying a file again
// changes nothing. A new installation creates its data key in the first seconds. Seal waits for
// that key, and returns a no-quorum error if it does not arrive in time.
func (k *KeyManager) Seal(ctx context.Context, cfg *witness.Config) (*witness.Config, error) {
	ctx, cancel := context.WithTimeout(ctx, keyWaitTimeout)
	defer cancel()
	for {
		changed := k.node.Changed()
		s := k.node.State()
		out, err := k.sealConfig(s, cfg)
		if !errors.Is(err, errNoKey) {
			return out, err
		}
		select {
		case <-changed:
		case <-time.After(time.Second):
		case <-ctx.Done():
			return nil, &entry.Error{
				Code: entry.CodeNoQuorum,
				Msg: "this witness cannot encrypt secrets yet: " + err.Error() +
					". Use another witness, or try again in a minute",
			}
		}
	}
}

var errNoKey = errors.New("it has not received the encryption key from another witness")

// sealConfig makes one attempt for [KeyManager.Seal]. It returns errNoKey if a secret needs the
// data key and this witness does not have it.
func (k *KeyManager) sealConfig(s *witness.State, cfg *witness.Config) (*witness.Config, error) {
	var sealErr error
	currentSettings := maps.Collect(s.Config.Settings())
	out := cfg.WithSettings(func(scope string, settings map[string]string) map[string]string {
		names := secretSettingNames(settings)
		if len(names) == 0 || sealErr != nil {
			return settings
		}
		settings = maps.Clone(settings)
		for _, name := range names {
			text, err := k.sealSetting(s, currentSettings[scope][name], scope, name, settings[name])
			if err != nil {
				sealErr = err
			}
			settings[name] = text
		}
		return settings
	})
	if sealErr != nil {
		return nil, sealErr
	}
	return &out, nil
}

// sealSetting returns value sealed with the newest data key. It returns current, the stored form of
// the setting, if that has the same plaintext and key.
func (k *KeyManager) sealSetting(s *witness.State, current, scope, setting, value string) (string, error) {
	if entry.IsSealed(value) {
		return value, nil // The value was taken over from the current configuration.
	}
	dataKey, err := k.dataKey(s, s.DataKeyVersion())
	if s.DataKeyVersion() == 0 || err != nil {
		return "", errNoKey
	}
	if entry.SealedVersion(current) == s.DataKeyVersion() {
		if plain, err := openValue(dataKey, scope, setting, current); err == nil && plain == value {
			return current, nil
		}
	}
	return sealValue(dataKey, s.DataKeyVersion(), sealedContent{scope, setting, value})
}

// Rotate creates a new data key, and returns its version. The leader reseals the secrets with it
// within seconds, and the old key is then dropped.
func (k *KeyManager) Rotate(ctx context.Context, by string) (version uint64, err error) {
	s := k.node.State()
	cmd, err := k.newDataKeyCommand(s, by)
	switch {
	case err != nil:
		return 0, err
	case cmd == nil:
		return 0, &entry.Error{Code: entry.CodeConflict, Msg: "cannot rotate the key for encrypting secrets yet. " +
			"The witnesses must first register their public keys. Try again in a minute"}
	}
	res, err := k.node.Propose(ctx, cmd)
	if err != nil {
		return 0, fmt.Errorf("cannot rotate the key for encrypting secrets: %w", err)
	}
	return res.ID, nil
}
