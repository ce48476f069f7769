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

// KindQdevice is the kind of a certificate that the nodes of a corosync cluster share,
// to vote as that cluster: quorate://CLUSTER/qdevice/NAME, with the name in
// corosync.conf as common name, as corosync-qdevice has it. It is that of no principal
// and opens no other port; [PrincipalOf] does not know it.
const KindQdevice = "qdevice"

// QdeviceCertLifetime is how long such a certificate is good for. Nothing renews it by itself,
// and a corosync cluster that loses its quorum device for that is a bad surprise.
const QdeviceCertLifetime = 10 * 365 * 24 * time.Hour

// SignQdevice signs the certificate of a corosync cluster.
func (a *CA) SignQdevice(cluster string, public crypto.PublicKey, life time.Duration, now time.Time) (*x509.Certificate, error) {
	return a.signClient(KindQdevice, cluster, public, life, now)
}

// SignQnetd signs a certificate for a witness as quorum device. All of them have the
// one common name that corosync-qdevice asks for.
func (a *CA) SignQnetd(name string, public crypto.PublicKey, now time.Time) (*x509.Certificate, error) {
	return a.sign("qnetd", &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}, public, WitnessCertLifetime, now)
}

// noQdevice refuses the certificate of a corosync cluster at all other ports: some know a
// client by its common name alone, and a cluster may be called like a user.
func noQdevice(chain []*x509.Certificate) error {
	for _, c := range chain[:min(len(chain), 1)] {
		for _, u := range c.URIs {
			if u.Scheme == URIScheme && strings.HasPrefix(u.Path, "/"+KindQdevice+"/") {
				return fmt.Errorf("the certificate of the corosync cluster %q is valid only for the quorum device port", c.Subject.CommonName)
			}
		}
	}
	return nil
}

// CheckQdevice refuses a verified certificate unless it is that of a corosync cluster
// at the witness cluster of this name.
func CheckQdevice(chain []*x509.Certificate, witnesses string) error {
	if len(chain) == 0 {
		return errors.New("the client presented no certificate")
	}
	want := nameURI(witnesses, KindQdevice, chain[0].Subject.CommonName).String()
	if len(chain[0].URIs) != 1 || chain[0].URIs[0].String() != want {
		return fmt.Errorf("the certificate of %q is not a corosync cluster certificate. "+
			"The quorum device port requires the URI %s as a subject alternative name", chain[0].Subject.CommonName, want)
	}
	return nil
}

// QnetdTLSConfig returns the TLS of a quorum device whose certificates the witnesses sign
// themselves: nothing has to be made, copied or renewed by a person. records returns the current
// records of issued certificates.
func (id *Identity) QnetdTLSConfig(cluster string, sign func() (*tls.Certificate, error), records func() IssuedCerts) *tls.Config {
	var mu sync.Mutex
	var now *tls.Certificate
	certificate := func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		mu.Lock()
		defer mu.Unlock()
		if now != nil && time.Now().Before(RenewAt(now.Leaf)) {
			return now, nil
		}
		next, err := sign()
		if err == nil {
			now = next
		}
		return now, err
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			return &tls.Config{
				MinVersion: tls.VersionTLS12, GetCertificate: certificate, SessionTicketsDisabled: true,
				ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: id.Current().Pool,
				// The same authority signs for people and programs: none of them is a cluster.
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
