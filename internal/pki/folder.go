package pki

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/internal/atomicfile"
)

// MakePrivateDir makes a folder that only its owner may enter: the owner of another
// folder, like, or of the one above it if that is not there.
func MakePrivateDir(dir, like string) error {
	if err := atomicfile.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); errors.Is(err, os.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	if _, err := os.Stat(like); err != nil {
		like = filepath.Dir(dir)
	}
	takeOwner(f, like)
	return errors.Join(f.Close(), atomicfile.SyncDir(filepath.Dir(dir)))
}

// WriteIdentity writes the files of an identity into their folder, which is made
// if need be. The certificate comes last: with it the identity is complete.
func WriteIdentity(files Files, authority, cert *x509.Certificate, key crypto.Signer) error {
	if err := MakePrivateDir(filepath.Dir(files.Cert), ""); err != nil {
		return err
	}
	keyPEM, err := EncodeKey(key)
	if err != nil {
		return err
	}
	if err := ReplaceFile(files.Key, keyPEM, 0o600); err != nil {
		return err
	}
	if err := ReplaceFile(files.CA, EncodeCert(authority.Raw), 0o644); err != nil {
		return err
	}
	return ReplaceFile(files.Cert, EncodeCert(cert.Raw), 0o644)
}

// NewGossipKey returns a key for hints between witnesses, as it is in its file.
func NewGossipKey() (string, error) {
	var key [32]byte
	_, err := rand.Read(key[:])
	return base64.StdEncoding.EncodeToString(key[:]), err
}
