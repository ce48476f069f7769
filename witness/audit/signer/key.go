package signer

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/witness/audit"
)

// keyFile is the name of the file that holds the seed of the witness's private key, in base64.
const keyFile = "sign.key"

// keyPair is the Ed25519 key with which a witness signs, and its key ID.
type keyPair struct {
	private ed25519.PrivateKey
	id      string
}

func (p *keyPair) publicKeyBase64() string {
	return base64.StdEncoding.EncodeToString(p.private.Public().(ed25519.PublicKey))
}

func (p *keyPair) signBase64(text []byte) string {
	return base64.StdEncoding.EncodeToString(ed25519.Sign(p.private, text))
}

func newKeyPair(seed []byte) *keyPair {
	private := ed25519.NewKeyFromSeed(seed)
	return &keyPair{private, audit.KeyID(private.Public().(ed25519.PublicKey))}
}

// loadKeyPair reads the witness's key from its data directory. It generates a key if the file does
// not exist.
func loadKeyPair(dir string) (*keyPair, error) {
	path := filepath.Join(dir, keyFile)
	raw, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return generateKeyPair(dir)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the audit signing key: %w", err)
	}
	seed, err := base64.StdEncoding.DecodeString(strings.TrimSpace(string(raw)))
	if err != nil || len(seed) != ed25519.SeedSize {
		return nil, fmt.Errorf("%s contains no valid audit signing key. "+
			"Delete the file, so that this witness creates and publishes a new key", path)
	}
	return newKeyPair(seed), nil
}

// generateKeyPair creates a random key and stores it in dir, where it replaces any previous key.
func generateKeyPair(dir string) (*keyPair, error) {
	seed := make([]byte, ed25519.SeedSize)
	_, _ = rand.Read(seed) // rand.Read never fails.
	content := []byte(base64.StdEncoding.EncodeToString(seed) + "\n")
	if err := atomicfile.Write(filepath.Join(dir, keyFile), content, 0o600); err != nil {
		return nil, fmt.Errorf("cannot write the audit signing key: %w", err)
	}
	return newKeyPair(seed), nil
}
