package seal

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/crypto/curve25519"
	"golang.org/x/crypto/nacl/box"
	"golang.org/x/crypto/nacl/secretbox"

	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/witness/entry"
)

// keyFile holds the private key of a witness, in base64.
const keyFile = "secret.key"

const (
	keySize   = 32
	nonceSize = 24
)

type key = [keySize]byte

// keyPair is the Curve25519 key pair of a witness.
type keyPair struct{ private, public key }

// encodedPublicKey returns the public key in base64, as it is published in the state.
func (p *keyPair) encodedPublicKey() string { return base64.StdEncoding.EncodeToString(p.public[:]) }

// loadKeyPair reads the key pair of a witness from its data directory, and creates it if the file
// does not exist. A damaged file is an error.
func loadKeyPair(dir string) (*keyPair, error) {
	path := filepath.Join(dir, keyFile)
	raw, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return createKeyPair(path)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the private key of this witness: %w", err)
	}
	var p keyPair
	decoded, err := base64.StdEncoding.DecodeString(strings.TrimSpace(string(raw)))
	if err != nil || len(decoded) != keySize {
		return nil, fmt.Errorf("%s contains no valid key. Restore the file from a backup of this machine. "+
			"If you cannot, empty the data directory and add the witness again under a new name",
			path)
	}
	copy(p.private[:], decoded)
	public, err := curve25519.X25519(p.private[:], curve25519.Basepoint)
	if err != nil {
		return nil, fmt.Errorf("the key file %s is damaged: %w", path, err)
	}
	copy(p.public[:], public)
	return &p, nil
}

// createKeyPair generates a key pair, and writes the private key to a file that only its owner can
// read.
func createKeyPair(path string) (*keyPair, error) {
	public, private, err := box.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("cannot generate the private key of this witness: %w", err)
	}
	p := &keyPair{*private, *public}
	text := base64.StdEncoding.EncodeToString(p.private[:]) + "\n"
	// The write is atomic, because a partial key would lock the witness out.
	if err := atomicfile.Write(path, []byte(text), 0o600); err != nil {
		return nil, fmt.Errorf("cannot write the private key of this witness. Cause: %w", err)
	}
	return p, nil
}

// wrapDataKey encrypts a data key with the public key of a witness. The public key and the result
// are in base64.
func wrapDataKey(dataKey *key, public string) (string, error) {
	raw, err := base64.StdEncoding.DecodeString(public)
	if err != nil || len(raw) != keySize {
		return "", fmt.Errorf("%.60q is not a valid public key of a witness", public)
	}
	sealed, err := box.SealAnonymous(nil, dataKey[:], (*key)(raw), rand.Reader)
	if err != nil {
		return "", err
	}
	return base64.StdEncoding.EncodeToString(sealed), nil
}

// unwrapDataKey decrypts a data key that was wrapped for this witness.
func (p *keyPair) unwrapDataKey(text string) (*key, error) {
	raw, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, errors.New("the stored key for encrypting secrets is damaged (invalid base64)")
	}
	opened, ok := box.OpenAnonymous(nil, raw, &p.public, &p.private)
	if !ok || len(opened) != keySize {
		return nil, errors.New("this witness cannot decrypt the key that protects the stored secrets. " +
			"Check whether secret.key in its data directory was replaced")
	}
	return (*key)(opened), nil
}

// sealedContent is the plaintext of a sealed secret. It names the device and the setting, so that
// the ciphertext cannot be moved to another one.
type sealedContent struct {
	Device  string `json:"d"`
	Setting string `json:"s"`
	Value   string `json:"v"`
}

// sealValue encrypts a secret with a data key. The result consists of [entry.SealedPrefix], the
// version of the key, a colon, and the nonce and the ciphertext in base64.
func sealValue(dataKey *key, version uint64, c sealedContent) (string, error) {
	plain, err := json.Marshal(c)
	if err != nil {
		return "", err
	}
	var nonce [nonceSize]byte
	_, _ = rand.Read(nonce[:]) // Read never fails.
	sealed := secretbox.Seal(nonce[:], plain, &nonce, dataKey)
	return fmt.Sprintf("%s%d:%s", entry.SealedPrefix, version, base64.StdEncoding.EncodeToString(sealed)), nil
}

// openValue decrypts a result of sealValue. It returns an error if the text is damaged, or was
// sealed for another device or setting.
func openValue(dataKey *key, device, setting, text string) (string, error) {
	// A secret without a device, such as the CA key, does not come from the configuration.
	advice := ""
	if device != "" {
		advice = ". To store the secret again, reapply the configuration that contains it"
	}
	_, encoded, _ := strings.Cut(strings.TrimPrefix(text, entry.SealedPrefix), ":")
	raw, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || len(raw) < nonceSize {
		return "", fmt.Errorf("the stored secret %q is damaged%s", setting, advice)
	}
	plain, ok := secretbox.Open(nil, raw[nonceSize:], (*[nonceSize]byte)(raw), dataKey)
	if !ok {
		return "", fmt.Errorf("the stored secret %q is damaged or was encrypted with another key%s", setting, advice)
	}
	var c sealedContent
	if err := json.Unmarshal(plain, &c); err != nil || c.Device != device || c.Setting != setting {
		return "", fmt.Errorf(
			"the stored secret %q cannot be used. It was copied from a different setting or device%s",
			setting, advice,
		)
	}
	return c.Value, nil
}
