package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
)

// NewCSR returns a certificate signing request (PKCS#10) in PEM. It contains only the public key.
// The names are requested separately, and are assigned by the party that is authorized to do so.
func NewCSR(key crypto.Signer) ([]byte, error) {
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}), nil
}

// ParseCSRPublicKey validates a certificate signing request as [ParseCSR] does, and returns its
// public key.
func ParseCSRPublicKey(raw []byte) (crypto.PublicKey, error) {
	req, err := ParseCSR(raw)
	if err != nil {
		return nil, err
	}
	return req.PublicKey, nil
}

// ParseCSR parses a certificate signing request in PEM or DER. It returns an error unless the
// request is signed with its own key, and that key is ECDSA, Ed25519, or RSA with 2048 to 8192
// bits. The names in the request are unverified claims.
func ParseCSR(raw []byte) (*x509.CertificateRequest, error) {
	if block, _ := pem.Decode(raw); block != nil {
		raw = block.Bytes
	}
	req, err := x509.ParseCertificateRequest(raw)
	if err != nil {
		return nil, fmt.Errorf("cannot parse the certificate signing request (PKCS#10): %w", err)
	}
	if err := req.CheckSignature(); err != nil {
		return nil, fmt.Errorf("the certificate signing request has an invalid signature: %w", err)
	}
	switch key := req.PublicKey.(type) {
	case *ecdsa.PublicKey, ed25519.PublicKey:
	case *rsa.PublicKey:
		if bits := key.N.BitLen(); bits < 2048 || bits > 8192 {
			return nil, fmt.Errorf("the RSA key has %d bits, but must have 2048 to 8192", bits)
		}
	default:
		return nil, errors.New("the key type is not supported. Use an ECDSA, Ed25519 or RSA key")
	}
	return req, nil
}
