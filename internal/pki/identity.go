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

// Names of the files in a folder with an identity. Those of a witness are kept
// apart from those of clients by their names.
const (
	CAFile        = "ca.pem"
	NodeCertFile  = "node.pem"
	NodeKeyFile   = "node.key"
	CAKeyFile     = "ca.key"     // only until the first witness leads
	GossipKeyFile = "gossip.key" // base64; for hints, never for votes
)

// Files name an identity: PEM files that may be replaced at any time.
// The names of the fields are settings in the configuration of a witness.
type Files struct{ CA, Cert, Key string }

// NodeFiles are the files of a witness in its folder.
func NodeFiles(dir string) Files {
	return Files{CA: filepath.Join(dir, CAFile), Cert: filepath.Join(dir, NodeCertFile), Key: filepath.Join(dir, NodeKeyFile)}
}

// Identity is a certificate with its key, and the authorities that are believed.
// It follows its files: what is renewed is used for the next connection, and no
// open connection notices.
type Identity struct {
	files Files

	mu     sync.Mutex
	loaded *Credentials
	stamp  [3]fileStamp
	fault  error // why newer files are not in use
}

type fileStamp struct {
	changed time.Time
	size    int64
}

// Credentials is what an identity consists of at one time. It does not change.
type Credentials struct {
	Cert    tls.Certificate // with its intermediates, and the authority
	Leaf    *x509.Certificate
	CACerts []*x509.Certificate
	Pool    *x509.CertPool
}

// OpenIdentity reads an identity. Every fault is reported at once.
func OpenIdentity(files Files) (*Identity, error) {
	id := &Identity{files: files}
	if m := id.Current(); m == nil {
		return nil, id.fault
	}
	return id, nil
}

// Files are the names of the files.
func (id *Identity) Files() Files { return id.files }

// ReloadError says why the newest files are not in use, or nil.
func (id *Identity) ReloadError() error {
	id.Current()
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.fault
}

// Current returns the newest material. If the files do not fit together, since one of
// them is written first, the old one stays in use.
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
	m, err := load(id.files)
	id.fault = err
	if err == nil {
		id.loaded, id.stamp = m, stamp
	}
	return id.loaded
}

func load(files Files) (*Credentials, error) {
	m := &Credentials{Pool: x509.NewCertPool()}
	var faults []error
	raw, err := os.ReadFile(files.CA)
	if err == nil {
		m.CACerts, err = ParseCerts(raw)
	}
	if err != nil {
		faults = append(faults, describe(files.CA, err))
	}
	if m.Cert, err = tls.LoadX509KeyPair(files.Cert, files.Key); err != nil {
		faults = append(faults, describe(files.Cert+", "+files.Key, err))
	}
	if len(faults) > 0 {
		return nil, errors.Join(faults...)
	}
	if m.Leaf, err = x509.ParseCertificate(m.Cert.Certificate[0]); err != nil {
		return nil, describe(files.Cert, err)
	}
	m.Cert.Leaf = m.Leaf
	for _, ca := range m.CACerts {
		m.Pool.AddCert(ca)
	}
	// Who joins knows only the fingerprint of the authority, so it is sent, too.
	last, err := x509.ParseCertificate(m.Cert.Certificate[len(m.Cert.Certificate)-1])
	if err != nil {
		return nil, describe(files.Cert, err)
	}
	for _, ca := range m.CACerts {
		if last.CheckSignatureFrom(ca) == nil && !last.Equal(ca) {
			m.Cert.Certificate = append(m.Cert.Certificate, ca.Raw)
			break
		}
	}
	return m, nil
}

func describe(name string, err error) error {
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		return err // it has the name
	}
	return fmt.Errorf("cannot load %s: %w", name, err)
}

// CheckWitness returns every reason why this is not the certificate of a witness
// of a cluster, as it must be on the port between witnesses.
func (m *Credentials) CheckWitness(cluster, name string, now time.Time) error {
	var faults []error
	uri := nameURI(cluster, KindWitness, name)
	if c, kind, n, ok := PrincipalOf(m.Leaf); !ok || c != cluster || kind != KindWitness || n != name {
		faults = append(faults, fmt.Errorf("the certificate does not have the URI %s as a subject alternative name. "+
			"Witnesses identify each other by this URI, so issue a certificate that includes it", uri))
	}
	between := x509.NewCertPool()
	for _, der := range m.Cert.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			between.AddCert(c)
		}
	}
	for _, use := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		_, err := m.Leaf.Verify(x509.VerifyOptions{Roots: m.Pool, Intermediates: between, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{use}})
		if err != nil {
			faults = append(faults, fmt.Errorf("the certificate is not valid for %s: %w", map[x509.ExtKeyUsage]string{x509.ExtKeyUsageServerAuth: "a TLS server", x509.ExtKeyUsageClientAuth: "a TLS client"}[use], err))
		}
	}
	return errors.Join(faults...)
}
