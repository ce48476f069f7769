package pki

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net/url"
	"time"
)

// Backdate is how far before its making a certificate begins: clocks differ, and a
// certificate from tomorrow is refused.
const Backdate = 24 * time.Hour

// Issuer is a root certificate with its key: the one place where certificates are signed.
// It has no opinion on names. [Authority] adds those of a witness cluster, and package
// corosync/authority those of a quorum device that stands alone.
type Issuer struct {
	Cert *x509.Certificate

	key crypto.Signer
}

// ErrIssuerExpired is wrapped by the error of an issuer whose own certificate has expired.
var ErrIssuerExpired = errors.New("cannot issue certificates")

// NewIssuer makes a key and a root with these names. It signs leaves only, no other authority.
func NewIssuer(subject pkix.Name, uris []*url.URL, life time.Duration, now time.Time) (Issuer, error) {
	return newIssuer(&x509.Certificate{Subject: subject, URIs: uris}, life, now)
}

// newIssuer makes a key and a root from a template that has its names and constraints.
func newIssuer(template *x509.Certificate, life time.Duration, now time.Time) (Issuer, error) {
	key, err := NewKey()
	if err != nil {
		return Issuer{}, err
	}
	template.NotAfter = now.Add(life)
	template.IsCA = true
	template.MaxPathLenZero = true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	root := Issuer{key: key, Cert: template}
	root.Cert, err = root.create(root.Cert, key.Public(), now)
	return root, err
}

// IssuerFromKeyPair puts a certificate and a key together that were read from somewhere.
func IssuerFromKeyPair(cert *x509.Certificate, key crypto.Signer) (Issuer, error) {
	switch {
	case !cert.IsCA:
		return Issuer{}, errors.New("the certificate is not a CA certificate")
	case !SameKey(cert.PublicKey, key.Public()):
		return Issuer{}, errors.New("the CA certificate does not match the CA key")
	}
	return Issuer{Cert: cert, key: key}, nil
}

// PEM is the issuer's certificate, which everybody may have.
func (i *Issuer) PEM() []byte { return EncodeCert(i.Cert.Raw) }

// KeyPEM is the issuer's private key: whoever has it can be anybody.
func (i *Issuer) KeyPEM() ([]byte, error) { return EncodeKey(i.key) }

// Issue signs a leaf with the names and usages of t. It ends with the issuer at the latest,
// so that the date in it is the one on which it stops working.
func (i *Issuer) Issue(t *x509.Certificate, public crypto.PublicKey, life time.Duration, now time.Time) (*x509.Certificate, error) {
	if life <= 0 {
		return nil, errors.New("the validity period of a certificate must be positive")
	}
	if !now.Before(i.Cert.NotAfter) {
		return nil, fmt.Errorf("the CA expired on %s and %w", i.Cert.NotAfter.Format(time.DateOnly), ErrIssuerExpired)
	}
	t.KeyUsage |= x509.KeyUsageDigitalSignature
	t.NotAfter = now.Add(min(life, i.Cert.NotAfter.Sub(now)))
	return i.create(t, public, now)
}

// create completes a template and signs it.
func (i *Issuer) create(t *x509.Certificate, public crypto.PublicKey, now time.Time) (*x509.Certificate, error) {
	t.SerialNumber, t.NotBefore, t.BasicConstraintsValid = serial(), now.Add(-Backdate), true
	der, err := x509.CreateCertificate(rand.Reader, t, i.Cert, public, i.key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}
