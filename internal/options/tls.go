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

// TLSOptions selects how the certificate of a device is verified. At most one field may be set. If
// none is set, the CAs of the system are used.
type TLSOptions struct {
	// CAFile is the path of a PEM file with the CA certificates to trust.
	CAFile string
	// CertSHA256 pins the fingerprint of the certificate, in hex (colons are allowed) or base64.
	CertSHA256 string
	// SPKISHA256 pins the fingerprint of the public key, which survives a renewal of the
	// certificate.
	SPKISHA256 string
	// Insecure accepts any certificate. An attacker on the network path can then read the password,
	// and falsely report that a host is powered off.
	Insecure bool
}

// TLSConfig builds the client configuration from the options, reading CAFile if it is set. It
// records invalid options in errs. A handshake with a certificate that does not match a pin fails
// with the error mismatch.
func (t TLSOptions) TLSConfig(errs *Errors, mismatch error) *tls.Config {
	// methods lists the options that are set.
	var methods []string
	parsePin := func(key, value string) []byte {
		if value == "" {
			return nil
		}
		methods = append(methods, key)
		sum, err := parseFingerprint(value)
		if err != nil {
			errs.Add("%s: %w", key, err)
		}
		return sum
	}
	cert, spki := parsePin("cert_sha256", t.CertSHA256), parsePin("spki_sha256", t.SPKISHA256)
	// A pin replaces the verification of the chain, because it identifies the server more exactly.
	isPinned := cert != nil || spki != nil
	config := &tls.Config{
		MinVersion:         tls.VersionTLS12,
		InsecureSkipVerify: t.Insecure || isPinned,
		VerifyConnection: func(state tls.ConnectionState) error {
			leaf := state.PeerCertificates[0]
			if !matchesPin(cert, leaf.Raw) || !matchesPin(spki, leaf.RawSubjectPublicKeyInfo) {
				return mismatch
			}
			return nil
		},
	}
	if t.CAFile != "" {
		methods = append(methods, "ca_file")
		config.RootCAs = x509.NewCertPool()
		if pem, err := ReadFile(t.CAFile); err != nil {
			errs.Add("ca_file: %w", err)
		} else if !config.RootCAs.AppendCertsFromPEM(pem) {
			errs.Add("ca_file: %s contains no certificate in PEM format", t.CAFile)
		}
	}
	if t.Insecure {
		methods = append(methods, "insecure")
	}
	if len(methods) > 1 {
		errs.Add("set only one of %s. Each of these settings selects a different way to check the server's certificate",
			strings.Join(methods, " and "))
	}
	return config
}

// matchesPin reports whether the SHA-256 of raw equals pin. It returns true if nothing is pinned.
func matchesPin(pin, raw []byte) bool {
	sum := sha256.Sum256(raw)
	return pin == nil || bytes.Equal(pin, sum[:])
}

// parseFingerprint parses a SHA-256 fingerprint in the formats that openssl, browsers and curl
// print.
func parseFingerprint(s string) ([]byte, error) {
	if _, sum, whole := strings.Cut(s, "Fingerprint="); whole { // Accept the whole line that openssl prints.
		s = sum
	}
	s = strings.TrimPrefix(strings.TrimSpace(s), "sha256/")
	if sum, err := hex.DecodeString(strings.ReplaceAll(s, ":", "")); err == nil && len(sum) == 32 {
		return sum, nil
	}
	if sum, err := base64.StdEncoding.DecodeString(s); err == nil && len(sum) == 32 {
		return sum, nil
	}
	return nil, errors.New("the value must be a SHA-256 fingerprint of 64 hex digits or 44 base64 characters")
}
