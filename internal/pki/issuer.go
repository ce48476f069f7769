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

// Backdate is how long before its creation a certificate becomes valid. Clocks differ, and a peer
// whose clock is behind would otherwise reject a new certificate.
const Backdate = 24 * time.Hour

// Issuer is a root certificate with its key. All certificates are signed through this type. It does
// not check or choose names: [CA] adds those of a witness cluster.
type Issuer struct {
	Cert *x509.Certificate

	key crypto.Signer
}

// ErrIssuerExpired is wrapped by the error of an issuer whose own certificate has expired.
var ErrIssuerExpired = errors.New("cannot issue certificates")

// NewIssuer creates a key and a root certificate with the given names. The root can sign only leaf
// certificates, not intermediate CAs.
func NewIssuer(subject pkix.Name, uris []*url.URL, lifetime time.Duration, now time.Time) (Issuer, error) {
	return newIssuer(&x509.Certificate{Subject: subject, URIs: uris}, lifetime, now)
}

// newIssuer creates a key and a self-signed root certificate from a template that has the names and
// the constraints.
func newIssuer(template *x509.Certificate, lifetime time.Duration, now time.Time) (Issuer, error) {
	key, err := NewKey()
	if err != nil {
		return Issuer{}, err
	}
	template.NotAfter = now.Add(lifetime)
	template.IsCA = true
	template.MaxPathLenZero = true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	root := Issuer{key: key, Cert: template}
	root.Cert, err = root.signTemplate(root.Cert, key.Public(), now)
	return root, err
}

// IssuerFromKeyPair returns the issuer for an existing certificate and key. It returns an error if
// the certificate is not a CA certificate or does not match the key.
func IssuerFromKeyPair(cert *x509.Certificate, key crypto.Signer) (Issuer, error) {
	switch {
	case !cert.IsCA:
		return Issuer{}, errors.New("the certificate is not a CA certificate")
	case !SameKey(cert.PublicKey, key.Public()):
		return Issuer{}, errors.New("the CA certificate does not match the CA key")
	}
	return Issuer{Cert: cert, key: key}, nil
}

// PEM returns the issuer's certificate, which is public.
func (i *Issuer) PEM() []byte { return EncodeCert(i.Cert.Raw) }

// KeyPEM returns the issuer's private key. Anyone who has that key can impersonate any witness or
// client.
func (i *Issuer) KeyPEM() ([]byte, error) { return EncodeKey(i.key) }

// Issue signs a leaf certificate with the names and usages of template, which it modifies. The
// certificate expires no later than the issuer, so that its expiry date is the date on which it
// really stops working. If the issuer has expired, the error wraps [ErrIssuerExpired].
func (i *Issuer) Issue(
	template *x509.Certificate, public crypto.PublicKey, lifetime time.Duration, now time.Time,
) (*x509.Certificate, error) {
	if lifetime <= 0 {
		return nil, errors.New("the validity period of a certificate must be positive")
	}
	if !now.Before(i.Cert.NotAfter) {
		return nil, fmt.Errorf("the CA expired on %s and %w", i.Cert.NotAfter.Format(time.DateOnly), ErrIssuerExpired)
	}
	template.KeyUsage |= x509.KeyUsageDigitalSignature
	template.NotAfter = now.Add(min(lifetime, i.Cert.NotAfter.Sub(now)))
	return i.signTemplate(template, public, now)
}

// signTemplate gives the template a serial number and a start time, and signs it.
func (i *Issuer) signTemplate(
	template *x509.Certificate, public crypto.PublicKey, now time.Time,
) (*x509.Certificate, error) {
	template.SerialNumber = newSerialNumber()
	template.NotBefore = now.Add(-Backdate)
	template.BasicConstraintsValid = true
	der, err := x509.CreateCertificate(rand.Reader, template, i.Cert, public, i.key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}
