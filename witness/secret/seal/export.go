package seal

import (
	"fmt"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/secret"
)

// ExportDataKeys returns all data keys in plaintext, by version, for a backup that is encrypted
// separately. A restored cluster has new witnesses, which could not unwrap the keys in the state.
func (k *KeyManager) ExportDataKeys(s *witness.State) (map[uint64][]byte, error) {
	out := map[uint64][]byte{}
	for _, sealed := range s.DataKeys() {
		dataKey, err := k.dataKey(s, sealed.Version)
		if err != nil {
			return nil, err
		}
		out[sealed.Version] = dataKey[:]
	}
	return out, nil
}

// ImportDataKeys loads or creates the key pair of a new witness in its data directory, and wraps
// the data keys of a backup for that witness. It returns the public key and the wrapped keys.
func ImportDataKeys(
	dir, node string, s *witness.State, keys map[uint64][]byte,
) (public string, sealed []secret.DataKey, err error) {
	p, err := loadKeyPair(dir)
	if err != nil {
		return "", nil, err
	}
	for _, old := range s.DataKeys() {
		dataKey, err := keyOfVersion(keys, old.Version)
		if err != nil {
			return "", nil, err
		}
		wrapped, err := wrapDataKey(dataKey, p.encodedPublicKey())
		if err != nil {
			return "", nil, err
		}
		sealed = append(sealed, secret.DataKey{
			Version: old.Version,
			By:      old.By,
			Wrapped: []secret.WrappedKey{{Node: node, Key: wrapped}},
		})
	}
	return p.encodedPublicKey(), sealed, nil
}

// keyOfVersion returns one data key of a backup, or an error if it is missing or has the wrong
// size.
func keyOfVersion(keys map[uint64][]byte, version uint64) (*key, error) {
	if len(keys[version]) != keySize {
		return nil, fmt.Errorf("the backup lacks version %d of the encryption key for secrets. Use another backup",
			version)
	}
	dataKey := key(keys[version])
	return &dataKey, nil
}

// VerifySecrets checks that every sealed secret of a configuration can be decrypted with the data
// keys of a backup. It returns the number of secrets, including those in plaintext. Verifying a
// backup includes this check, so that unusable secrets are found before a restore needs them.
func VerifySecrets(cfg *witness.Config, keys map[uint64][]byte) (int, error) {
	n := 0
	for scope, settings := range cfg.Settings() {
		for _, name := range secretSettingNames(settings) {
			n++
			if !entry.IsSealed(settings[name]) {
				continue
			}
			dataKey, err := keyOfVersion(keys, entry.SealedVersion(settings[name]))
			if err == nil {
				_, err = openValue(dataKey, scope, name, settings[name])
			}
			if err != nil {
				return n, fmt.Errorf("cannot decrypt the secrets of %s. Cause: %w", scope, err)
			}
		}
	}
	return n, nil
}

// OpenText decrypts a text from [KeyManager.SealText] with the data keys of a backup. Restoring or
// verifying a backup uses it to open the keys of the CA without a running witness.
func OpenText(keys map[uint64][]byte, scope, text string) (string, error) {
	dataKey, err := keyOfVersion(keys, entry.SealedVersion(text))
	if err != nil {
		return "", err
	}
	return openValue(dataKey, "", scope, text)
}
