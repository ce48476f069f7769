package pki

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"slices"
)

// ErrNotRecorded is returned for a certificate that a removed witness could have signed.
var ErrNotRecorded = errors.New("the witnesses have no record of issuing this certificate. It could be forged, " +
	"because a removed witness may still have the CA key. Get a new certificate from the witnesses")

// IssuedCerts gives access to the witnesses' records of the certificates that they have issued.
type IssuedCerts interface {
	// ExposedCAs returns, in PEM, the CAs whose key a removed witness still has.
	ExposedCAs() []string
	// IsCertificateRecorded reports whether the witnesses have issued such a certificate. serial is
	// hexadecimal, key is the [KeyFingerprint], and until is the expiry in Unix seconds.
	IsCertificateRecorded(serial, kind, name, key string, until int64) bool
}

// CheckRecorded returns [ErrNotRecorded] if a verified certificate was signed by an exposed CA and
// is not in the records. A CA is exposed when a removed witness still has its key, and could use it
// to forge certificates. Certificates of other CAs pass.
func CheckRecorded(cert *x509.Certificate, records IssuedCerts) error {
	exposed := records.ExposedCAs()
	if len(exposed) == 0 {
		return nil
	}
	_, kind, name, _ := PrincipalOf(cert)
	// rejectQdeviceCert returns an error exactly for the certificate of a corosync cluster, which
	// PrincipalOf does not recognize.
	if isQdevice := rejectQdeviceCert([]*x509.Certificate{cert}) != nil; isQdevice {
		kind, name = KindQdevice, cert.Subject.CommonName
	}
	serial := cert.SerialNumber.Text(16)
	if records.IsCertificateRecorded(serial, kind, name, KeyFingerprint(cert), cert.NotAfter.Unix()) {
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

// SignedByAny reports whether one of the CAs, each given in PEM, has signed cert. The CAs of
// witnesses allow no intermediate certificates, so no chain has to be followed.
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
