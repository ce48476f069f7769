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

// MakePrivateDir creates a directory with mode 0700, unless it exists already. When it runs as
// root, the directory gets the owner of the path like, or of its parent directory if like does not
// exist.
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
	copyOwner(f, like)
	return errors.Join(f.Close(), atomicfile.SyncDir(filepath.Dir(dir)))
}

// WriteIdentity writes the key, the CA certificate and the certificate of an identity, and creates
// their directory if necessary. The certificate is written last, so its presence shows that the
// identity is complete.
func WriteIdentity(files Files, caCert, cert *x509.Certificate, key crypto.Signer) error {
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
	if err := ReplaceFile(files.CA, EncodeCert(caCert.Raw), 0o644); err != nil {
		return err
	}
	return ReplaceFile(files.Cert, EncodeCert(cert.Raw), 0o644)
}

// NewGossipKey returns a random key that encrypts the gossip between witnesses, in base64 as it is
// stored in its file.
func NewGossipKey() (string, error) {
	var key [32]byte
	_, err := rand.Read(key[:])
	return base64.StdEncoding.EncodeToString(key[:]), err
}
