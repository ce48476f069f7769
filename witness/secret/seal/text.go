package seal

import (
	"crypto/hkdf"
	"crypto/sha256"

	"github.com/quorate/quorate/witness/entry"
)

// SealText seals something that is no setting of a device, such as the key of
// the witnesses' authority. place names what it is, and must be said again to
// open it. It returns a no-quorum error while this witness has no data key.
func (k *KeyManager) SealText(place, plain string) (string, error) {
	s := k.node.State()
	data, err := k.dataKey(s, s.DataKeyVersion())
	if s.DataKeyVersion() == 0 || err != nil {
		return "", &entry.Error{Code: entry.CodeNoQuorum, Msg: "this witness cannot encrypt secrets yet: " + errNoKey.Error()}
	}
	return sealValue(data, s.DataKeyVersion(), content{Setting: place, Value: plain})
}

// OpenText opens what SealText has sealed on any witness.
func (k *KeyManager) OpenText(place, text string) (string, error) {
	data, err := k.dataKey(k.node.State(), entry.SealedVersion(text))
	if err != nil {
		return "", err
	}
	return openValue(data, "", place, text)
}

// DeriveKey returns a key of 32 bytes for one purpose. It is the same on all witnesses, and changes
// with the data key.
func (k *KeyManager) DeriveKey(purpose string) ([]byte, error) {
	s := k.node.State()
	data, err := k.dataKey(s, s.DataKeyVersion())
	if err != nil {
		return nil, err
	}
	return hkdf.Key(sha256.New, data[:], nil, purpose, keySize)
}
