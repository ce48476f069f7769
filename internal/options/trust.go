package options

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"strings"
)

// TLSOptions is how the certificate of a device is judged: in one of these ways, or else by the system's authorities.
type TLSOptions struct {
	CAFile     string // PEM
	CertSHA256 string // fingerprint of the certificate: hex (colons allowed) or base64
	SPKISHA256 string // fingerprint of its public key, which survives a renewal
	Insecure   bool   // any certificate: whoever is on the path can read the password and fake "off"
}

// TLSConfig reads the settings, and CAFile. A connection to a certificate that is not the pinned one fails with mismatch.
func (t TLSOptions) TLSConfig(faults *Errors, mismatch error) *tls.Config {
	var ways []string
	pin := func(key, value string) []byte {
		if value == "" {
			return nil
		}
		ways = append(ways, key)
		sum, err := parseFingerprint(value)
		if err != nil {
			faults.Add("%s: %w", key, err)
		}
		return sum
	}
	cert, spki := pin("cert_sha256", t.CertSHA256), pin("spki_sha256", t.SPKISHA256)
	config := &tls.Config{
		MinVersion:         tls.VersionTLS12,
		InsecureSkipVerify: t.Insecure || cert != nil || spki != nil, // a pin judges instead, and says more than a chain would
		VerifyConnection: func(state tls.ConnectionState) error {
			leaf := state.PeerCertificates[0]
			if !fits(cert, leaf.Raw) || !fits(spki, leaf.RawSubjectPublicKeyInfo) {
				return mismatch
			}
			return nil
		},
	}
	if t.CAFile != "" {
		ways, config.RootCAs = append(ways, "ca_file"), x509.NewCertPool()
		if pem, err := ReadFile(t.CAFile); err != nil {
			faults.Add("ca_file: %w", err)
		} else if !config.RootCAs.AppendCertsFromPEM(pem) {
			faults.Add("ca_file: %s contains no certificate in PEM format", t.CAFile)
		}
	}
	if t.Insecure {
		ways = append(ways, "insecure")
	}
	if len(ways) > 1 {
		faults.Add("set only one of %s. Each of these settings selects a different way to check the server's certificate", strings.Join(ways, " and "))
	}
	return config
}

// fits reports whether raw has a fingerprint, if one is pinned.
func fits(pin, raw []byte) bool {
	sum := sha256.Sum256(raw)
	return pin == nil || bytes.Equal(pin, sum[:])
}

// parseFingerprint reads a SHA-256 sum as openssl, browsers and curl print it.
func parseFingerprint(s string) ([]byte, error) {
	if _, sum, whole := strings.Cut(s, "Fingerprint="); whole { // the whole line of openssl
		s = sum
	}
	s = strings.TrimPrefix(strings.TrimSpace(s), "sha256/")
	if sum, err := hex.DecodeString(strings.ReplaceAll(s, ":", "")); err == nil && len(sum) == 32 {
		return sum, nil
	}
	if sum, err := base64.StdEncoding.DecodeString(s); err == nil && len(sum) == 32 {
		return sum, nil
	}
	return nil, errors.New("must be a SHA-256 fingerprint of 64 hex digits or 44 base64 characters")
}
