package pki

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"net/url"
	"strings"
)

// These are the kinds of certificate. A principal is a user or a service account.
const (
	KindWitness   = "witness"
	KindPrincipal = "principal"
)

// URIScheme is the scheme of the URI that identifies the subject of a Quorate certificate.
const URIScheme = "quorate"

// nameURI returns quorate://CLUSTER/KIND/NAME, the URI that identifies the subject of a
// certificate.
func nameURI(cluster, kind, name string) *url.URL {
	return &url.URL{Scheme: URIScheme, Host: cluster, Path: "/" + kind + "/" + name}
}

// PrincipalOf returns the identity in the URI of a certificate: the witness cluster, the kind
// ([KindWitness] or [KindPrincipal]) and the name. ok is false if the certificate has no valid URI
// of these kinds, or more than one Quorate URI. PrincipalOf does not verify the certificate, so
// call it only for certificates that TLS has verified.
func PrincipalOf(cert *x509.Certificate) (cluster, kind, name string, ok bool) {
	for _, u := range cert.URIs {
		if u.Scheme != URIScheme {
			continue
		}
		if ok {
			return "", "", "", false
		}
		kind, name, _ = strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
		isKnownKind := kind == KindWitness || kind == KindPrincipal
		if !isKnownKind || CheckName("name", name) != nil || u.Host == "" {
			return "", "", "", false
		}
		cluster, ok = u.Host, true
	}
	return cluster, kind, name, ok
}

// CheckName returns an error unless name can be used unchanged in a URI, as a file name and in a
// DNS name. what describes the name in the error message.
func CheckName(what, name string) error {
	if !isValidName(name) {
		return fmt.Errorf("%s %q is not valid. Use 1 to 63 letters, digits, dots, dashes and underscores", what, name)
	}
	return nil
}

// isValidName reports whether name consists of 1 to 63 letters, digits, dots, dashes and
// underscores. It must not start with a dash, and its dots must separate non-empty parts.
func isValidName(name string) bool {
	if name == "" || len(name) > 63 || name[0] == '-' {
		return false
	}
	if name[0] == '.' || strings.Contains(name, "..") || strings.HasSuffix(name, ".") {
		return false
	}
	for _, c := range []byte(name) {
		isLower := c >= 'a' && c <= 'z'
		isUpper := c >= 'A' && c <= 'Z'
		isDigit := c >= '0' && c <= '9'
		isAlphanumeric := isLower || isUpper || isDigit
		isPunctuation := c == '-' || c == '_' || c == '.'
		if !isAlphanumeric && !isPunctuation {
			return false
		}
	}
	return true
}

// Fingerprint returns the SHA-256 of a certificate in hexadecimal.
func Fingerprint(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.Raw)
	return hex.EncodeToString(sum[:])
}
