package pki

import (
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"
)

// Lifetimes, unless somebody says otherwise.
const (
	CALifetime          = 20 * 365 * 24 * time.Hour
	WitnessCertLifetime = 365 * 24 * time.Hour
	ClientCertLifetime  = 365 * 24 * time.Hour
)

// CA signs the certificates of one witness cluster.
type CA struct {
	Cluster string
	Issuer
}

// NewCA makes the authority of a witness cluster. It can issue certificates only for the
// permitted DNS domains, and, if there are any, only for the permitted IP ranges in CIDR notation.
func NewCA(cluster string, life time.Duration, now time.Time, permitted ...string) (*CA, error) {
	if err := CheckName("cluster", cluster); err != nil {
		return nil, err
	}
	subject := pkix.Name{CommonName: "Quorate " + cluster, Organization: []string{"Quorate witnesses"}}
	template := &x509.Certificate{Subject: subject, URIs: []*url.URL{{Scheme: URIScheme, Host: cluster, Path: "/authority"}}}
	if err := constrain(template, permitted); err != nil {
		return nil, err
	}
	root, err := newIssuer(template, life, now)
	if err != nil {
		return nil, err
	}
	return &CA{Cluster: cluster, Issuer: root}, nil
}

// ParseCA reads what [Issuer.PEM] and [Issuer.KeyPEM] wrote.
func ParseCA(cert, key []byte) (*CA, error) {
	certs, err := ParseCerts(cert)
	if err != nil {
		return nil, fmt.Errorf("cannot read the CA certificate: %w", err)
	}
	signer, err := ParseKey(key)
	if err != nil {
		return nil, fmt.Errorf("cannot read the CA key: %w", err)
	}
	a := new(CA)
	for _, u := range certs[0].URIs {
		if u.Scheme == URIScheme && u.Path == "/authority" {
			a.Cluster = u.Host
		}
	}
	if a.Cluster == "" {
		return nil, errors.New("the certificate is not the CA certificate of a witness cluster")
	}
	if a.Issuer, err = IssuerFromKeyPair(certs[0], signer); err != nil {
		return nil, err
	}
	return a, nil
}

// SignWitness signs the certificate of a witness: its name and its addresses, IP
// or DNS.
func (a *CA) SignWitness(name string, addresses []string, public crypto.PublicKey, life time.Duration, now time.Time) (*x509.Certificate, error) {
	t := &x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		DNSNames:    []string{name + "." + ownDomain},
		URIs:        []*url.URL{nameURI(a.Cluster, KindWitness, name)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, addr := range addresses {
		if slices.Contains(t.DNSNames, addr) {
			continue
		}
		if err := a.checkPermitted(addr); err != nil {
			return nil, err
		}
		if ip := net.ParseIP(addr); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
			continue
		}
		if err := CheckName("address", addr); err != nil {
			return nil, err
		}
		t.DNSNames = append(t.DNSNames, addr)
	}
	return a.sign(name, t, public, life, now)
}

// SignPrincipal signs the certificate of a client.
func (a *CA) SignPrincipal(name string, public crypto.PublicKey, life time.Duration, now time.Time) (*x509.Certificate, error) {
	return a.signClient(KindPrincipal, name, public, life, now)
}

func (a *CA) signClient(kind, name string, public crypto.PublicKey, life time.Duration, now time.Time) (*x509.Certificate, error) {
	return a.sign(name, &x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		URIs:        []*url.URL{nameURI(a.Cluster, kind, name)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, public, life, now)
}

// Renew signs the certificate of a witness again, as long and with the same
// names and key.
func (a *CA) Renew(old *x509.Certificate, now time.Time) (*x509.Certificate, error) {
	cluster, kind, name, ok := PrincipalOf(old)
	if !ok || kind != KindWitness || cluster != a.Cluster {
		return nil, fmt.Errorf("the certificate does not belong to a witness of the witness cluster %s", a.Cluster)
	}
	return a.sign(name, &x509.Certificate{
		Subject: old.Subject, DNSNames: old.DNSNames, IPAddresses: old.IPAddresses, URIs: old.URIs, ExtKeyUsage: old.ExtKeyUsage,
	}, old.PublicKey, Lifetime(old), now)
}

func (a *CA) sign(name string, t *x509.Certificate, public crypto.PublicKey, life time.Duration, now time.Time) (*x509.Certificate, error) {
	if err := CheckName("name", name); err != nil {
		return nil, err
	}
	cert, err := a.Issue(t, public, life, now)
	if errors.Is(err, ErrIssuerExpired) {
		err = fmt.Errorf("%w. See docs/guides/certificates.md for how to replace the CA", err)
	}
	return cert, err
}

// Lifetime is how long a certificate was good for when it was signed.
func Lifetime(c *x509.Certificate) time.Duration { return c.NotAfter.Sub(c.NotBefore) - Backdate }

// RenewAt is when two thirds of a certificate's life are over.
func RenewAt(c *x509.Certificate) time.Time { return c.NotAfter.Add(-Lifetime(c) / 3) }
