package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// These are the names of the files in the identity directory of a witness. The names distinguish
// the files of a witness from those of clients.
const (
	CAFile        = "ca.pem"
	NodeCertFile  = "node.pem"
	NodeKeyFile   = "node.key"
	CAKeyFile     = "ca.key"     // This file exists only until the first witness has become leader.
	GossipKeyFile = "gossip.key" // The key is in base64. It protects gossip hints, never votes.
)

// Files holds the paths of the PEM files of an identity, which may be replaced at any time. The
// field names are also settings in the configuration of a witness.
type Files struct{ CA, Cert, Key string }

// NodeFiles returns the paths of a witness's identity files in dir.
func NodeFiles(dir string) Files {
	return Files{
		CA:   filepath.Join(dir, CAFile),
		Cert: filepath.Join(dir, NodeCertFile),
		Key:  filepath.Join(dir, NodeKeyFile),
	}
}

// Identity is a certificate with its key and the trusted CAs. It reloads its files when they
// change, so a renewed certificate is used for the next connection, and open connections are not
// affected.
type Identity struct {
	files Files

	mu        sync.Mutex
	loaded    *Credentials
	stamp     [3]fileStamp
	reloadErr error // reloadErr is the reason why newer files are not in use.
}

// fileStamp is used to detect that a file has changed.
type fileStamp struct {
	changed time.Time
	size    int64
}

// Credentials is an immutable snapshot of the files of an identity.
type Credentials struct {
	Cert    tls.Certificate // The chain includes the intermediates and the CA.
	Leaf    *x509.Certificate
	CACerts []*x509.Certificate
	Pool    *x509.CertPool
}

// OpenIdentity loads an identity from its files. The error reports all problems at once.
func OpenIdentity(files Files) (*Identity, error) {
	id := &Identity{files: files}
	if m := id.Current(); m == nil {
		return nil, id.reloadErr
	}
	return id, nil
}

// Files returns the paths from which the identity is loaded.
func (id *Identity) Files() Files { return id.files }

// ReloadError checks the files for changes, and returns the reason why the newest files are not in
// use, or nil.
func (id *Identity) ReloadError() error {
	id.Current()
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.reloadErr
}

// Current returns the credentials, and reloads them if a file has changed. If the new files cannot
// be loaded, as happens when only one of them has been written yet, the old credentials stay in
// use.
func (id *Identity) Current() *Credentials {
	id.mu.Lock()
	defer id.mu.Unlock()
	var stamp [3]fileStamp
	for i, name := range [...]string{id.files.CA, id.files.Cert, id.files.Key} {
		if info, err := os.Stat(name); err == nil {
			stamp[i] = fileStamp{info.ModTime(), info.Size()}
		}
	}
	if id.loaded != nil && stamp == id.stamp {
		return id.loaded
	}
	creds, err := loadCredentials(id.files)
	id.reloadErr = err
	if err == nil {
		id.loaded, id.stamp = creds, stamp
	}
	return id.loaded
}

// loadCredentials reads the files of an identity, and appends the issuing CA to the certificate
// chain.
func loadCredentials(files Files) (*Credentials, error) {
	creds := &Credentials{Pool: x509.NewCertPool()}
	var errs []error
	raw, err := os.ReadFile(files.CA)
	if err == nil {
		creds.CACerts, err = ParseCerts(raw)
	}
	if err != nil {
		errs = append(errs, wrapLoadError(files.CA, err))
	}
	if creds.Cert, err = tls.LoadX509KeyPair(files.Cert, files.Key); err != nil {
		errs = append(errs, wrapLoadError(files.Cert+", "+files.Key, err))
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	if creds.Leaf, err = x509.ParseCertificate(creds.Cert.Certificate[0]); err != nil {
		return nil, wrapLoadError(files.Cert, err)
	}
	creds.Cert.Leaf = creds.Leaf
	for _, ca := range creds.CACerts {
		creds.Pool.AddCert(ca)
	}
	// A joining witness knows only the fingerprint of the CA, so the CA certificate is sent as part
	// of the chain.
	last, err := x509.ParseCertificate(creds.Cert.Certificate[len(creds.Cert.Certificate)-1])
	if err != nil {
		return nil, wrapLoadError(files.Cert, err)
	}
	for _, ca := range creds.CACerts {
		if last.CheckSignatureFrom(ca) == nil && !last.Equal(ca) {
			creds.Cert.Certificate = append(creds.Cert.Certificate, ca.Raw)
			break
		}
	}
	return creds, nil
}

// wrapLoadError adds the file name to err, unless err already contains it.
func wrapLoadError(name string, err error) error {
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		return err
	}
	return fmt.Errorf("cannot load %s: %w", name, err)
}

// CheckWitness returns an error unless the certificate is usable on the port between witnesses. It
// must have the URI of the named witness of the cluster, and must be valid at now for both a TLS
// server and a TLS client. The error lists all problems.
func (m *Credentials) CheckWitness(cluster, name string, now time.Time) error {
	var errs []error
	uri := nameURI(cluster, KindWitness, name)
	certCluster, kind, certName, ok := PrincipalOf(m.Leaf)
	isWitness := ok && kind == KindWitness
	if !isWitness || certCluster != cluster || certName != name {
		errs = append(errs, fmt.Errorf("the certificate does not identify this witness. Reissue it with the URI %s "+
			"as a subject alternative name", uri))
	}
	intermediates := x509.NewCertPool()
	for _, der := range m.Cert.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			intermediates.AddCert(c)
		}
	}
	usageNames := map[x509.ExtKeyUsage]string{
		x509.ExtKeyUsageServerAuth: "a TLS server",
		x509.ExtKeyUsageClientAuth: "a TLS client",
	}
	for _, use := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		_, err := m.Leaf.Verify(x509.VerifyOptions{
			Roots:         m.Pool,
			Intermediates: intermediates,
			CurrentTime:   now,
			KeyUsages:     []x509.ExtKeyUsage{use},
		})
		if err != nil {
			errs = append(errs, fmt.Errorf("the certificate is not valid for %s: %w", usageNames[use], err))
		}
	}
	return errors.Join(errs...)
}
