// Package qnetdca creates certificates like those of corosync-qnetd-certutil, for tests in which
// the quorum device uses an external certificate authority (CA).
package qnetdca

import (
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/must"
)

// These are the names of the files that [New] writes. A witness reads the same names from its
// directory "qnetd".
const (
	CertFile       = "ca.crt"
	ServerCertFile = "server.crt"
	ServerKeyFile  = "server.key"
)

const lifetime = 365 * 24 * time.Hour

// CA issues the certificates of corosync clusters.
type CA struct {
	pki.Issuer
	Dir string
}

// New creates a CA, and writes its certificate and a server key pair to dir.
func New(t testing.TB, dir string) *CA {
	t.Helper()
	must.NoError(t, os.MkdirAll(dir, 0o755))
	ca := &CA{must.Get(pki.NewIssuer(pkix.Name{CommonName: "QNet CA"}, nil, lifetime, time.Now()))(t), dir}
	cert, key := ca.KeyPair(t, wire.ServerName)
	for name, data := range map[string][]byte{CertFile: ca.PEM(), ServerCertFile: cert, ServerKeyFile: key} {
		must.NoError(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
	}
	return ca
}

// Sign returns a certificate, in DER format, with the given common name.
func (ca *CA) Sign(t testing.TB, name string, public crypto.PublicKey) []byte {
	t.Helper()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, KeyUsage: x509.KeyUsageKeyEncipherment}
	return must.Get(ca.Issue(template, public, lifetime, time.Now()))(t).Raw
}

// KeyPair returns a new certificate and its key, both in PEM format.
func (ca *CA) KeyPair(t testing.TB, name string) (cert, key []byte) {
	t.Helper()
	private := must.Get(pki.NewKey())(t)
	return pki.EncodeCert(ca.Sign(t, name, private.Public())), must.Get(pki.EncodeKey(private))(t)
}
