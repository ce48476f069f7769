package pki

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"slices"
)

// ErrNotRecorded is returned for a certificate that a removed witness could have signed.
var ErrNotRecorded = errors.New("the witnesses have no record of issuing this certificate. " +
	"A removed witness still has the CA key and could have forged the certificate. " +
	"Get a new certificate from the witnesses")

// IssuedCerts are the certificates that the witnesses have issued.
type IssuedCerts interface {
	// ExposedCAs returns the authorities whose key a removed witness has, in PEM.
	ExposedCAs() []string
	// IsCertificateRecorded reports whether the witnesses have issued such a certificate.
	IsCertificateRecorded(serial, kind, name, key string, until int64) bool
}

// CheckRecorded refuses a verified certificate if it comes from an exposed authority and is not in
// the records. Certificates of other authorities pass.
func CheckRecorded(cert *x509.Certificate, records IssuedCerts) error {
	exposed := records.ExposedCAs()
	if len(exposed) == 0 {
		return nil
	}
	_, kind, name, _ := PrincipalOf(cert)
	if noQdevice([]*x509.Certificate{cert}) != nil {
		kind, name = KindQdevice, cert.Subject.CommonName
	}
	if records.IsCertificateRecorded(cert.SerialNumber.Text(16), kind, name, KeyFingerprint(cert), cert.NotAfter.Unix()) {
		return nil
	}
	if SignedByAny(cert, exposed) {
		return ErrNotRecorded
	}
	return nil
}

// KeyFingerprint returns the SHA-256 of the public key of a certificate in hexadecimal.
func KeyFingerprint(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:])
}

// SignedByAny reports whether one of the authorities, each in PEM, has signed a certificate. The
// authorities of witnesses allow no intermediate certificates, so no chain has to be followed.
func SignedByAny(cert *x509.Certificate, authorities []string) bool {
	return slices.ContainsFunc(authorities, func(text string) bool {
		parsed, err := ParseCerts([]byte(text))
		return err == nil && cert.CheckSignatureFrom(parsed[0]) == nil
	})
}

// CheckWitnessName returns an error unless the certificate is that of the named witness.
func CheckWitnessName(cert *x509.Certificate, name string) error {
	if _, kind, own, ok := PrincipalOf(cert); !ok || kind != KindWitness || own != name {
		return x509.HostnameError{Certificate: cert, Host: name}
	}
	return nil
}
