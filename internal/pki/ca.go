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

// These are the default lifetimes of certificates.
const (
	CALifetime          = 20 * 365 * 24 * time.Hour
	WitnessCertLifetime = 365 * 24 * time.Hour
	ClientCertLifetime  = 365 * 24 * time.Hour
)

// CA is the certificate authority of one witness cluster.
type CA struct {
	Cluster string
	Issuer
}

// NewCA creates the key and the root certificate of a witness cluster. permitted lists DNS domains
// and IP ranges in CIDR notation. The CA can issue certificates only for those domains and, if any
// ranges are given, only for IP addresses in those ranges.
func NewCA(cluster string, lifetime time.Duration, now time.Time, permitted ...string) (*CA, error) {
	if err := CheckName("cluster", cluster); err != nil {
		return nil, err
	}
	subject := pkix.Name{CommonName: "Quorate " + cluster, Organization: []string{"Quorate witnesses"}}
	template := &x509.Certificate{
		Subject: subject,
		URIs:    []*url.URL{{Scheme: URIScheme, Host: cluster, Path: "/authority"}},
	}
	if err := addConstraints(template, permitted); err != nil {
		return nil, err
	}
	root, err := newIssuer(template, lifetime, now)
	if err != nil {
		return nil, err
	}
	return &CA{Cluster: cluster, Issuer: root}, nil
}

// ParseCA parses the output of [Issuer.PEM] and [Issuer.KeyPEM]. It returns an error if the
// certificate is not the CA of a witness cluster, or does not match the key.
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

// SignWitness issues the certificate of a witness, for use as both TLS server and TLS client.
// addresses are its IP addresses and DNS names. It returns an error for an address that the name
// constraints of the CA do not permit.
func (a *CA) SignWitness(
	name string, addresses []string, public crypto.PublicKey, lifetime time.Duration, now time.Time,
) (*x509.Certificate, error) {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name},
		// Without any DNS name, OpenSSL and NSS would check the common name against the name
		// constraints. This name never resolves, and every CA permits it.
		DNSNames:    []string{name + "." + ownDomain},
		URIs:        []*url.URL{nameURI(a.Cluster, KindWitness, name)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, addr := range addresses {
		if slices.Contains(template.DNSNames, addr) {
			continue
		}
		if err := a.checkPermitted(addr); err != nil {
			return nil, err
		}
		if ip := net.ParseIP(addr); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
			continue
		}
		if err := CheckName("address", addr); err != nil {
			return nil, err
		}
		template.DNSNames = append(template.DNSNames, addr)
	}
	return a.issueNamed(name, template, public, lifetime, now)
}

// SignPrincipal issues the client certificate of a principal, which is a user or a service account.
func (a *CA) SignPrincipal(
	name string, public crypto.PublicKey, lifetime time.Duration, now time.Time,
) (*x509.Certificate, error) {
	return a.signClient(KindPrincipal, name, public, lifetime, now)
}

// signClient issues a client certificate whose URI has the given kind and name.
func (a *CA) signClient(
	kind, name string, public crypto.PublicKey, lifetime time.Duration, now time.Time,
) (*x509.Certificate, error) {
	return a.issueNamed(name, &x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		URIs:        []*url.URL{nameURI(a.Cluster, kind, name)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, public, lifetime, now)
}

// Renew issues a new certificate for a witness of this cluster, with the same names, key and
// lifetime as the old one.
func (a *CA) Renew(old *x509.Certificate, now time.Time) (*x509.Certificate, error) {
	cluster, kind, name, ok := PrincipalOf(old)
	if !ok || kind != KindWitness || cluster != a.Cluster {
		return nil, fmt.Errorf("the certificate is not a witness certificate of the witness cluster %q. The CA "+
			"renews only its own witness certificates. Check that the certificate and CA files come from the same "+
			"witness cluster",
			a.Cluster)
	}
	return a.issueNamed(name, &x509.Certificate{
		Subject:     old.Subject,
		DNSNames:    old.DNSNames,
		IPAddresses: old.IPAddresses,
		URIs:        old.URIs,
		ExtKeyUsage: old.ExtKeyUsage,
	}, old.PublicKey, Lifetime(old), now)
}

// issueNamed validates name and issues a certificate from the template. If the CA has expired, the
// error says how to replace it.
func (a *CA) issueNamed(
	name string, template *x509.Certificate, public crypto.PublicKey, lifetime time.Duration, now time.Time,
) (*x509.Certificate, error) {
	if err := CheckName("name", name); err != nil {
		return nil, err
	}
	cert, err := a.Issue(template, public, lifetime, now)
	if errors.Is(err, ErrIssuerExpired) {
		err = fmt.Errorf("%w. See docs/guides/certificates.md for how to replace the CA", err)
	}
	return cert, err
}

// Lifetime returns how long a certificate was valid from the time at which it was issued. NotBefore
// is earlier than that time by Backdate, to allow for clocks that are behind.
func Lifetime(c *x509.Certificate) time.Duration { return c.NotAfter.Sub(c.NotBefore) - Backdate }

// RenewAt returns the time at which two thirds of a certificate's lifetime have passed.
func RenewAt(c *x509.Certificate) time.Time { return c.NotAfter.Add(-Lifetime(c) / 3) }
