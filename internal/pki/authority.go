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
	AuthorityLife = 20 * 365 * 24 * time.Hour
	WitnessLife   = 365 * 24 * time.Hour
	ClientLife    = 365 * 24 * time.Hour
)

// Authority signs the certificates of one witness cluster.
type Authority struct {
	Cluster string
	Issuer
}

// NewAuthority makes the authority of a witness cluster. It can issue certificates only for the
// permitted DNS domains, and, if there are any, only for the permitted IP ranges in CIDR notation.
func NewAuthority(cluster string, life time.Duration, now time.Time, permitted ...string) (*Authority, error) {
	if err := CheckName("cluster", cluster); err != nil {
		return nil, err
	}
	subject := pkix.Name{CommonName: "Quorate " + cluster, Organization: []string{"Quorate witnesses"}}
	template := &x509.Certificate{Subject: subject, URIs: []*url.URL{{Scheme: Scheme, Host: cluster, Path: "/authority"}}}
	if err := constrain(template, permitted); err != nil {
		return nil, err
	}
	root, err := newIssuer(template, life, now)
	if err != nil {
		return nil, err
	}
	return &Authority{Cluster: cluster, Issuer: root}, nil
}

// ParseAuthority reads what [Issuer.PEM] and [Issuer.KeyPEM] wrote.
func ParseAuthority(cert, key []byte) (*Authority, error) {
	certs, err := ParseCerts(cert)
	if err != nil {
		return nil, fmt.Errorf("cannot read the CA certificate: %w", err)
	}
	signer, err := ParseKey(key)
	if err != nil {
		return nil, fmt.Errorf("cannot read the CA key: %w", err)
	}
	a := new(Authority)
	for _, u := range certs[0].URIs {
		if u.Scheme == Scheme && u.Path == "/authority" {
			a.Cluster = u.Host
		}
	}
	if a.Cluster == "" {
		return nil, errors.New("the certificate is not the CA certificate of a witness cluster")
	}
	if a.Issuer, err = IssuerOf(certs[0], signer); err != nil {
		return nil, err
	}
	return a, nil
}

// SignWitness signs the certificate of a witness: its name and its addresses, IP
// or DNS.
func (a *Authority) SignWitness(name string, addresses []string, public crypto.PublicKey, life time.Duration, now time.Time) (*x509.Certificate, error) {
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
func (a *Authority) SignPrincipal(name string, public crypto.PublicKey, life time.Duration, now time.Time) (*x509.Certificate, error) {
	return a.signClient(KindPrincipal, name, public, life, now)
}

func (a *Authority) signClient(kind, name string, public crypto.PublicKey, life time.Duration, now time.Time) (*x509.Certificate, error) {
	return a.sign(name, &x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		URIs:        []*url.URL{nameURI(a.Cluster, kind, name)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, public, life, now)
}

// Renew signs the certificate of a witness again, as long and with the same
// names and key.
func (a *Authority) Renew(old *x509.Certificate, now time.Time) (*x509.Certificate, error) {
	cluster, kind, name, ok := PrincipalOf(old)
	if !ok || kind != KindWitness || cluster != a.Cluster {
		return nil, fmt.Errorf("the certificate does not belong to a witness of the witness cluster %s", a.Cluster)
	}
	return a.sign(name, &x509.Certificate{
		Subject: old.Subject, DNSNames: old.DNSNames, IPAddresses: old.IPAddresses, URIs: old.URIs, ExtKeyUsage: old.ExtKeyUsage,
	}, old.PublicKey, Life(old), now)
}

func (a *Authority) sign(name string, t *x509.Certificate, public crypto.PublicKey, life time.Duration, now time.Time) (*x509.Certificate, error) {
	if err := CheckName("name", name); err != nil {
		return nil, err
	}
	cert, err := a.Issue(t, public, life, now)
	if errors.Is(err, ErrEnded) {
		err = fmt.Errorf("%w. See docs/guides/certificates.md for how to replace the CA", err)
	}
	return cert, err
}

// Life is how long a certificate was good for when it was signed.
func Life(c *x509.Certificate) time.Duration { return c.NotAfter.Sub(c.NotBefore) - Early }

// RenewAt is when two thirds of a certificate's life are over.
func RenewAt(c *x509.Certificate) time.Time { return c.NotAfter.Add(-Life(c) / 3) }
