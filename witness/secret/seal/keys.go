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
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
)

// keyFile holds the private key of a witness, in base64.
const keyFile = "secret.key"

const (
	keySize   = 32
	nonceSize = 24
)

type key = [keySize]byte

// pair is the key pair of a witness.
type pair struct{ private, public key }

func (p *pair) text() string { return base64.StdEncoding.EncodeToString(p.public[:]) }

// loadPair reads the key pair of a witness from its data directory; the first
// start makes it.
func loadPair(dir string) (*pair, error) {
	path := filepath.Join(dir, keyFile)
	raw, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return makePair(path)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the private key of this witness: %w", err)
	}
	var p pair
	decoded, err := base64.StdEncoding.DecodeString(strings.TrimSpace(string(raw)))
	if err != nil || len(decoded) != keySize {
		return nil, fmt.Errorf("%s contains no valid key. "+
			"Restore the file from a backup of this machine, or join the witness under a new name with an empty data directory", path)
	}
	copy(p.private[:], decoded)
	public, err := curve25519.X25519(p.private[:], curve25519.Basepoint)
	if err != nil {
		return nil, fmt.Errorf("%s contains no usable key: %w", path, err)
	}
	copy(p.public[:], public)
	return &p, nil
}

func makePair(path string) (*pair, error) {
	public, private, err := box.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("cannot generate the private key of this witness: %w", err)
	}
	p := &pair{*private, *public}
	text := base64.StdEncoding.EncodeToString(p.private[:]) + "\n"
	if err := atomicfile.Write(path, []byte(text), 0o600); err != nil { // whole or not at all: half a key would lock the witness out
		return nil, fmt.Errorf("cannot write the private key of this witness: %w", err)
	}
	return p, nil
}

// wrap seals a data key to the public key of a witness.
func wrap(data *key, public string) (string, error) {
	raw, err := base64.StdEncoding.DecodeString(public)
	if err != nil || len(raw) != keySize {
		return "", fmt.Errorf("%.60q is not a valid public key of a witness", public)
	}
	sealed, err := box.SealAnonymous(nil, data[:], (*key)(raw), rand.Reader)
	if err != nil {
		return "", err
	}
	return base64.StdEncoding.EncodeToString(sealed), nil
}

// unwrap opens a data key that was sealed to this witness.
func (p *pair) unwrap(text string) (*key, error) {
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

// content is what a sealed secret holds. It names its place, so that it cannot
// be put elsewhere.
type content struct {
	Device  string `json:"d"`
	Setting string `json:"s"`
	Value   string `json:"v"`
}

func sealValue(data *key, version uint64, c content) (string, error) {
	plain, err := json.Marshal(c)
	if err != nil {
		return "", err
	}
	var nonce [nonceSize]byte
	_, _ = rand.Read(nonce[:]) // never fails
	sealed := secretbox.Seal(nonce[:], plain, &nonce, data)
	return fmt.Sprintf("%s%d:%s", entry.SealedPrefix, version, base64.StdEncoding.EncodeToString(sealed)), nil
}

func openValue(data *key, device, setting, text string) (string, error) {
	// A secret without a device, such as the CA key, does not come from the configuration.
	advice := textutil.Either(device == "", "", ". Apply the configuration with this secret again")
	_, encoded, _ := strings.Cut(strings.TrimPrefix(text, entry.SealedPrefix), ":")
	raw, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || len(raw) < nonceSize {
		return "", fmt.Errorf("the stored value of %s is damaged%s", setting, advice)
	}
	plain, ok := secretbox.Open(nil, raw[nonceSize:], (*[nonceSize]byte)(raw), data)
	if !ok {
		return "", fmt.Errorf("cannot decrypt the stored value of %s%s", setting, advice)
	}
	var c content
	if err := json.Unmarshal(plain, &c); err != nil || c.Device != device || c.Setting != setting {
		return "", fmt.Errorf("the stored value of %s was encrypted for a different setting%s", setting, advice)
	}
	return c.Value, nil
}
