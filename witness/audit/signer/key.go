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

// keyFile holds the seed of the private key of a witness, in base64.
const keyFile = "sign.key"

// pair is the key with which a witness signs.
type pair struct {
	private ed25519.PrivateKey
	id      string
}

func (p *pair) public() string {
	return base64.StdEncoding.EncodeToString(p.private.Public().(ed25519.PublicKey))
}

func (p *pair) sign(text []byte) string {
	return base64.StdEncoding.EncodeToString(ed25519.Sign(p.private, text))
}

func newPair(seed []byte) *pair {
	private := ed25519.NewKeyFromSeed(seed)
	return &pair{private, audit.KeyID(private.Public().(ed25519.PublicKey))}
}

// loadPair reads the key of a witness from its data directory; the first start
// makes it.
func loadPair(dir string) (*pair, error) {
	path := filepath.Join(dir, keyFile)
	raw, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return makePair(dir)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the audit signing key: %w", err)
	}
	seed, err := base64.StdEncoding.DecodeString(strings.TrimSpace(string(raw)))
	if err != nil || len(seed) != ed25519.SeedSize {
		return nil, fmt.Errorf("%s contains no valid audit signing key. Delete the file, so that this witness creates and publishes a new key", path)
	}
	return newPair(seed), nil
}

func makePair(dir string) (*pair, error) {
	seed := make([]byte, ed25519.SeedSize)
	_, _ = rand.Read(seed) // never fails
	if err := atomicfile.Write(filepath.Join(dir, keyFile), []byte(base64.StdEncoding.EncodeToString(seed)+"\n"), 0o600); err != nil {
		return nil, fmt.Errorf("cannot write the audit signing key: %w", err)
	}
	return newPair(seed), nil
}
