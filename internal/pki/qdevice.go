package pki

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
)

// KindQdevice is the kind of the certificate that all nodes of a corosync cluster share to identify
// that cluster to the quorum device. Its URI is quorate://CLUSTER/qdevice/NAME. Its common name is
// the cluster name in corosync.conf, as corosync-qdevice expects. The certificate is not that of a
// principal and is not valid at any other port, so [PrincipalOf] does not recognize it.
const KindQdevice = "qdevice"

// QdeviceCertLifetime is the lifetime of a corosync cluster's certificate. It is long because the
// certificate is not renewed automatically, and the cluster loses its quorum device when the
// certificate expires.
const QdeviceCertLifetime = 10 * 365 * 24 * time.Hour

// SignQdevice issues the client certificate of a corosync cluster.
func (a *CA) SignQdevice(
	cluster string, public crypto.PublicKey, lifetime time.Duration, now time.Time,
) (*x509.Certificate, error) {
	return a.signClient(KindQdevice, cluster, public, lifetime, now)
}

// SignQnetd issues the server certificate with which a witness acts as a quorum device. name is the
// common name that corosync-qdevice requires, which is the same for all witnesses.
func (a *CA) SignQnetd(name string, public crypto.PublicKey, now time.Time) (*x509.Certificate, error) {
	return a.issueNamed("qnetd", &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}, public, WitnessCertLifetime, now)
}

// rejectQdeviceCert returns an error if the first certificate of the chain is that of a corosync
// cluster. An empty chain passes. Client ports other than the quorum device port use this check:
// some of them identify a client by its common name alone, so a corosync cluster with the name of a
// user could otherwise act as that user.
func rejectQdeviceCert(chain []*x509.Certificate) error {
	for _, c := range chain[:min(len(chain), 1)] {
		for _, u := range c.URIs {
			if u.Scheme == URIScheme && strings.HasPrefix(u.Path, "/"+KindQdevice+"/") {
				return fmt.Errorf("the certificate of the corosync cluster %q is not accepted on this port. "+
					"It is valid only for the quorum device port",
					c.Subject.CommonName)
			}
		}
	}
	return nil
}

// CheckQdevice returns an error unless an already verified chain starts with the certificate of a
// corosync cluster. witnesses is the name of the witness cluster that the certificate's URI must
// contain.
func CheckQdevice(chain []*x509.Certificate, witnesses string) error {
	if len(chain) == 0 {
		return errors.New("the client presented no certificate")
	}
	want := nameURI(witnesses, KindQdevice, chain[0].Subject.CommonName).String()
	if len(chain[0].URIs) != 1 || chain[0].URIs[0].String() != want {
		return fmt.Errorf("the certificate of %q is not valid for this quorum device. Its only URI (subject "+
			"alternative name) must be %s. Use the certificate that was issued to your corosync cluster",
			chain[0].Subject.CommonName, want)
	}
	return nil
}

// QnetdTLSConfig returns the server configuration of the quorum device port. The witnesses issue
// its certificate themselves, so an operator does not have to create, copy or renew anything.
//
// cluster is the name of the witness cluster. sign issues the server certificate, and is called
// again when that is due for renewal. If it fails, the old certificate is used until it expires.
// records returns the current records of issued certificates. They are used to reject a client
// certificate that a removed witness could have forged with the CA key.
func (id *Identity) QnetdTLSConfig(
	cluster string, sign func() (*tls.Certificate, error), records func() IssuedCerts,
) *tls.Config {
	var mu sync.Mutex
	var cached *tls.Certificate
	getCertificate := func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		mu.Lock()
		defer mu.Unlock()
		now := time.Now()
		// A certificate that was signed while the clock was ahead is not valid yet.
		isValid := cached != nil && !now.Before(cached.Leaf.NotBefore) && now.Before(cached.Leaf.NotAfter)
		if isValid && now.Before(RenewAt(cached.Leaf)) {
			return cached, nil
		}
		next, err := sign()
		if err == nil {
			cached = next
		} else if !isValid {
			return nil, err
		}
		return cached, nil
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			return &tls.Config{
				MinVersion: tls.VersionTLS12, GetCertificate: getCertificate, SessionTicketsDisabled: true,
				ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: id.Current().Pool,
				// The same CA also signs for users and service accounts, which must not be accepted
				// as a corosync cluster.
				VerifyConnection: func(s tls.ConnectionState) error {
					if err := CheckQdevice(s.PeerCertificates, cluster); err != nil {
						return err
					}
					return CheckRecorded(s.PeerCertificates[0], records())
				},
			}, nil
		},
	}
}
