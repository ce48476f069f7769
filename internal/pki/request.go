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

// NewCSR returns a request for a certificate, PKCS#10 in PEM. It says
// nothing but the public key: names are asked for beside it, and given by who
// may give them.
func NewCSR(key crypto.Signer) ([]byte, error) {
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}), nil
}

// ParseCSRPublicKey returns the public key of a request, PEM or DER, that its private
// key has signed.
func ParseCSRPublicKey(raw []byte) (crypto.PublicKey, error) {
	req, err := ParseCSR(raw)
	if err != nil {
		return nil, err
	}
	return req.PublicKey, nil
}

// ParseCSR is ParseCSRPublicKey for those who want the names in it, too. Nothing vouches for them.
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
