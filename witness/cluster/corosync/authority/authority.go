package authority

import (
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/internal/pki"
)

// Names of the files in an authority's directory.
const (
	CertFile       = "ca.crt"     // PEM; for the nodes and the witnesses
	KeyFile        = "ca.key"     // PEM, PKCS#8; the secret
	ServerCertFile = "server.crt" // PEM
	ServerKeyFile  = "server.key" // PEM, PKCS#8
	issuedFolder   = "issued"     // NAME.crt (PEM) for each cluster
)

// Lifetimes. Those of corosync-qnetd-certutil are a hundred years each.
const (
	caLife   = 30 * 365 * 24 * time.Hour
	leafLife = 10 * 365 * 24 * time.Hour
)

// Name is the common name of an authority, as corosync-qnetd-certutil has it.
const Name = "QNet CA"

// ErrNone is returned by [Open] for a directory without an authority.
var ErrNone = errors.New("there is no authority")

// Authority is a [pki.Issuer] that lives in a directory, with a copy of all that it has signed.
type Authority struct {
	pki.Issuer
	dir string
}

// Create makes an authority in dir, which is made if it is not there. It never
// replaces one: that would cut every cluster off.
func Create(dir string, now time.Time) (*Authority, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	root, err := pki.NewIssuer(pkix.Name{CommonName: Name}, nil, caLife, now)
	if err != nil {
		return nil, err
	}
	keyPEM, err := root.KeyPEM()
	if err != nil {
		return nil, err
	}
	// The key goes first: a certificate without its key would be handed out.
	if err := pki.WriteNew(filepath.Join(dir, KeyFile), keyPEM, 0o600); err != nil {
		return nil, err
	}
	if err := pki.WriteNew(filepath.Join(dir, CertFile), root.PEM(), 0o644); err != nil {
		return nil, err
	}
	// Read back, so that a file system that cannot keep the key private is noticed now.
	return Open(dir)
}

// Open opens the authority in dir. It may be a stock one, exported as PEM. A key
// that others than its owner can read is refused.
func Open(dir string) (*Authority, error) {
	keyPath, certPath := filepath.Join(dir, KeyFile), filepath.Join(dir, CertFile)
	info, err := os.Stat(keyPath)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w in %s; `witnessctl qdevice ca --dir %s` makes one", ErrNone, dir, dir)
	}
	if err != nil {
		return nil, err
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 {
		return nil, fmt.Errorf("%s is the key to every cluster, and its mode %04o lets others than its owner at it; `chmod 600` it, and ask who has read it",
			keyPath, mode)
	}
	key, err := readKey(keyPath)
	if err != nil {
		return nil, err
	}
	cert, err := ReadCert(certPath)
	if err != nil {
		return nil, err
	}
	// Files of two authorities, mixed up, would sign certificates that no node accepts.
	root, err := pki.IssuerOf(cert, key)
	if err != nil {
		return nil, fmt.Errorf("%s and %s: %w", certPath, keyPath, err)
	}
	return &Authority{Issuer: root, dir: dir}, nil
}

func readKey(path string) (crypto.Signer, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	key, err := pki.ParseKey(raw)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return key, nil
}

// ReadCert reads a certificate in PEM or DER.
func ReadCert(path string) (*x509.Certificate, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	// The tools of NSS export DER; openssl puts words and keys around its PEM.
	for block, rest := pem.Decode(raw); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			raw = block.Bytes
			break
		}
	}
	cert, err := x509.ParseCertificate(raw)
	if err != nil {
		return nil, fmt.Errorf("%s holds no certificate: %w", path, err)
	}
	return cert, nil
}
