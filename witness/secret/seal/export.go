package seal

import (
	"fmt"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/secret"
)

// ExportDataKeys returns all data keys in clear, for a backup that is encrypted to
// somebody else: a new cluster has new witnesses, to which nothing is sealed.
func (k *KeyManager) ExportDataKeys(s *witness.State) (map[uint64][]byte, error) {
	out := map[uint64][]byte{}
	for _, sealed := range s.DataKeys() {
		data, err := k.dataKey(s, sealed.Version)
		if err != nil {
			return nil, err
		}
		out[sealed.Version] = data[:]
	}
	return out, nil
}

// ImportDataKeys makes the key pair of a new witness in its data directory and seals the
// data keys of a backup to it.
func ImportDataKeys(dir, node string, s *witness.State, keys map[uint64][]byte) (public string, sealed []secret.DataKey, err error) {
	p, err := loadPair(dir)
	if err != nil {
		return "", nil, err
	}
	for _, old := range s.DataKeys() {
		data, err := asKey(keys, old.Version)
		if err != nil {
			return "", nil, err
		}
		wrapped, err := wrap(data, p.text())
		if err != nil {
			return "", nil, err
		}
		sealed = append(sealed, secret.DataKey{Version: old.Version, By: old.By, Wrapped: []secret.WrappedKey{{Node: node, Key: wrapped}}})
	}
	return p.text(), sealed, nil
}

func asKey(keys map[uint64][]byte, version uint64) (*key, error) {
	if len(keys[version]) != keySize {
		return nil, fmt.Errorf("the backup does not contain the key that is needed for decryption (data key %d)", version)
	}
	data := key(keys[version])
	return &data, nil
}

// VerifySecrets opens every secret of a configuration with the data keys of a backup, and
// returns how many there are.
func VerifySecrets(cfg *witness.Config, keys map[uint64][]byte) (int, error) {
	n := 0
	for place, settings := range cfg.Settings() {
		for _, name := range secretsOf(settings) {
			n++
			if !entry.IsSealed(settings[name]) {
				continue
			}
			data, err := asKey(keys, entry.SealedVersion(settings[name]))
			if err == nil {
				_, err = openValue(data, place, name, settings[name])
			}
			if err != nil {
				return n, fmt.Errorf("cannot decrypt the secrets of %s. Cause: %w", place, err)
			}
		}
	}
	return n, nil
}

// OpenText opens what [Keeper.SealText] has sealed, with the data keys of a backup.
func OpenText(keys map[uint64][]byte, place, text string) (string, error) {
	data, err := asKey(keys, entry.SealedVersion(text))
	if err != nil {
		return "", err
	}
	return openValue(data, "", place, text)
}
