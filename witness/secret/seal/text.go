package seal

import (
	"crypto/hkdf"
	"crypto/sha256"

	"github.com/quorate/quorate/witness/entry"
)

// SealText encrypts a secret that is not a device setting, such as the key of the witnesses'
// certificate authority. scope names the secret, and the same name is required to decrypt it.
// SealText returns a no-quorum error while this witness has no data key.
func (k *KeyManager) SealText(scope, plain string) (string, error) {
	s := k.node.State()
	dataKey, err := k.dataKey(s, s.DataKeyVersion())
	if s.DataKeyVersion() == 0 || err != nil {
		return "", &entry.Error{
			Code: entry.CodeNoQuorum,
			Msg:  "this witness cannot encrypt secrets yet: " + errNoKey.Error(),
		}
	}
	return sealValue(dataKey, s.DataKeyVersion(), sealedContent{Setting: scope, Value: plain})
}

// OpenText decrypts a text that [KeyManager.SealText] has sealed on any witness.
func (k *KeyManager) OpenText(scope, text string) (string, error) {
	dataKey, err := k.dataKey(k.node.State(), entry.SealedVersion(text))
	if err != nil {
		return "", err
	}
	return openValue(dataKey, "", scope, text)
}

// DeriveKey returns a key of 32 bytes for one purpose. It is the same on all witnesses, and changes
// with the data key. The rotated gossip key and the secret for lease failsafe mode are derived this
// way, so that they need not be stored.
func (k *KeyManager) DeriveKey(purpose string) ([]byte, error) {
	s := k.node.State()
	dataKey, err := k.dataKey(s, s.DataKeyVersion())
	if err != nil {
		return nil, err
	}
	return hkdf.Key(sha256.New, dataKey[:], nil, purpose, keySize)
}
