package pki

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"net/url"
	"strings"
)

// The kinds of certificate.
const (
	KindWitness   = "witness"
	KindPrincipal = "principal"
)

// URIScheme begins the URIs in our certificates.
const URIScheme = "quorate"

// nameURI is the URI that says whose certificate it is.
func nameURI(cluster, kind, name string) *url.URL {
	return &url.URL{Scheme: URIScheme, Host: cluster, Path: "/" + kind + "/" + name}
}

// PrincipalOf returns whose certificate this is, as its URI says: the witness
// cluster, [KindWitness] or [KindPrincipal], and the name. It is false for a
// certificate without such a URI, or with more than one. It verifies nothing:
// ask it only for certificates that TLS has verified.
func PrincipalOf(cert *x509.Certificate) (cluster, kind, name string, ok bool) {
	for _, u := range cert.URIs {
		if u.Scheme != URIScheme {
			continue
		}
		if ok {
			return "", "", "", false
		}
		kind, name, _ = strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
		if kind != KindWitness && kind != KindPrincipal || CheckName("name", name) != nil || u.Host == "" {
			return "", "", "", false
		}
		cluster, ok = u.Host, true
	}
	return cluster, kind, name, ok
}

// CheckName takes names that are the same in a URI, a file and a DNS label.
func CheckName(what, name string) error {
	ok := name != "" && len(name) <= 63 && name[0] != '.' && name[0] != '-'
	for _, c := range []byte(name) {
		ok = ok && (c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '_' || c == '.')
	}
	if !ok || strings.Contains(name, "..") || strings.HasSuffix(name, ".") {
		return fmt.Errorf("%s %q is not valid. Use 1 to 63 letters, digits, dots, dashes and underscores", what, name)
	}
	return nil
}

// Fingerprint is the SHA-256 of a certificate in hexadecimal.
func Fingerprint(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.Raw)
	return hex.EncodeToString(sum[:])
}
