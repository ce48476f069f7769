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

// secretsOf returns the names of the secret settings that have a value.
func secretsOf(settings map[string]string) []string {
	var out []string
	for name, value := range settings {
		if entry.IsSecretSetting(name) && value != "" {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

func (k *KeyManager) reveal(s *witness.State, device, setting, value string) (string, error) {
	if !entry.IsSealed(value) {
		return value, nil
	}
	data, err := k.dataKey(s, entry.SealedVersion(value))
	if err != nil {
		return "", err
	}
	return openValue(data, device, setting, value)
}

// DecryptSettings returns the settings of a device, or of the place of a provider, with
// its secrets in clear. They are for a driver, and go nowhere else.
func (k *KeyManager) DecryptSettings(device string, settings map[string]string) (map[string]string, error) {
	out := maps.Clone(settings)
	for name, value := range settings {
		plain, err := k.reveal(k.node.State(), device, name, value)
		if err != nil {
			return nil, err
		}
		out[name] = plain
	}
	return out, nil
}

// Seal returns a copy of a configuration in which no secret is in clear. What
// is the same as in the present configuration keeps its form, so that applying
// a file again changes nothing. A new installation makes its data key in the
// first seconds; Seal waits for it.
func (k *KeyManager) Seal(ctx context.Context, cfg *witness.Config) (*witness.Config, error) {
	ctx, cancel := context.WithTimeout(ctx, waitForKey)
	defer cancel()
	for {
		changed := k.node.Changed()
		s := k.node.State()
		out, err := k.seal(s, cfg)
		if !errors.Is(err, errNoKey) {
			return out, err
		}
		select {
		case <-changed:
		case <-time.After(time.Second):
		case <-ctx.Done():
			return nil, &entry.Error{Code: entry.CodeNoQuorum, Msg: "this witness cannot encrypt secrets yet: " + err.Error() + ". Use another witness, or try again in a minute"}
		}
	}
}

var errNoKey = errors.New("it has not received the encryption key from another witness")

func (k *KeyManager) seal(s *witness.State, cfg *witness.Config) (*witness.Config, error) {
	var fault error
	now := maps.Collect(s.Config.Settings())
	out := cfg.WithSettings(func(place string, settings map[string]string) map[string]string {
		names := secretsOf(settings)
		if len(names) == 0 || fault != nil {
			return settings
		}
		settings = maps.Clone(settings)
		for _, name := range names {
			text, err := k.sealed(s, now[place][name], place, name, settings[name])
			if err != nil {
				fault = err
			}
			settings[name] = text
		}
		return settings
	})
	if fault != nil {
		return nil, fault
	}
	return &out, nil
}

// sealed returns the sealed form of a value: the present one, if it says the
// same.
func (k *KeyManager) sealed(s *witness.State, present, place, setting, value string) (string, error) {
	if entry.IsSealed(value) {
		return value, nil // taken over from the present configuration
	}
	data, err := k.dataKey(s, s.DataKeyVersion())
	if s.DataKeyVersion() == 0 || err != nil {
		return "", errNoKey
	}
	if entry.SealedVersion(present) == s.DataKeyVersion() {
		if plain, err := openValue(data, place, setting, present); err == nil && plain == value {
			return present, nil
		}
	}
	return sealValue(data, s.DataKeyVersion(), content{place, setting, value})
}

// Rotate makes a new data key. The secrets are sealed with it by the leader
// within seconds, and the old one is forgotten then.
func (k *KeyManager) Rotate(ctx context.Context, by string) (version uint64, err error) {
	s := k.node.State()
	cmd, err := k.newKey(s, by)
	switch {
	case err != nil:
		return 0, err
	case cmd == nil:
		return 0, &entry.Error{Code: entry.CodeConflict, Msg: "cannot rotate the key for encrypting secrets yet. " +
			"No voting witness has published its public key. Try again in a minute"}
	}
	res, err := k.node.Propose(ctx, cmd)
	if err != nil {
		return 0, fmt.Errorf("cannot rotate the key for encrypting secrets: %w", err)
	}
	return res.ID, nil
}
