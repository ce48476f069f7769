package pki

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
)

// PeerTLSConfig returns the TLS of the port between witnesses, for both ends of a
// connection. Ask for it again for every connection: files are renewed.
func (id *Identity) PeerTLSConfig() *tls.Config {
	m := id.Current()
	cluster, _, _, _ := PrincipalOf(m.Leaf)
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{m.Cert},
		RootCAs: m.Pool, ClientCAs: m.Pool, ClientAuth: tls.RequireAndVerifyClientCert,
		SessionTicketsDisabled: true, // a resumed session would outlive its certificate
		// The name of a witness is in a URI, not in a DNS name, so the dialing side verifies the
		// certificate in VerifyConnection. The accepting side ignores this setting.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if isDialing := len(s.VerifiedChains) == 0; isDialing && len(s.PeerCertificates) > 0 {
				if err := verifyServer(s, m.Pool); err != nil {
					return err
				}
			}
			return onlyWitness(s.PeerCertificates, cluster)
		},
	}
}

// verifyServer verifies the chain of a dialed witness, and its name if the dialer has given one.
func verifyServer(s tls.ConnectionState, roots *x509.CertPool) error {
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, cert := range s.PeerCertificates[1:] {
		options.Intermediates.AddCert(cert)
	}
	if _, err := s.PeerCertificates[0].Verify(options); err != nil || s.ServerName == "" {
		return err
	}
	return CheckWitnessName(s.PeerCertificates[0], s.ServerName)
}

var errNoWitness = errors.New("the peer is not a witness of this witness cluster")

// onlyWitness refuses everybody but witnesses of a cluster.
func onlyWitness(chain []*x509.Certificate, cluster string) error {
	if len(chain) == 0 {
		return fmt.Errorf("%w. The peer presented no certificate", errNoWitness)
	}
	c, kind, name, ok := PrincipalOf(chain[0])
	switch {
	case !ok:
		return fmt.Errorf("%w. The certificate of %q does not have the URI %s, which identifies a witness", errNoWitness, chain[0].Subject.CommonName, nameURI(cluster, KindWitness, "NAME"))
	case kind != KindWitness:
		return fmt.Errorf("%w. The peer presented the client certificate of %s %q", errNoWitness, kind, name)
	case c != cluster:
		return fmt.Errorf("%w. The peer's certificate belongs to the witness cluster %q, not to %q", errNoWitness, c, cluster)
	}
	return nil
}

// ServerTLSConfig returns the TLS of a port for clients. Certificates of clients are asked
// for, and verified if there is one; that of a corosync cluster is refused. protocols are those of ALPN. It follows the
// files.
func (id *Identity) ServerTLSConfig(protocols ...string) *tls.Config {
	fresh := func(*tls.ClientHelloInfo) (*tls.Config, error) {
		m := id.Current()
		return &tls.Config{
			MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{m.Cert}, NextProtos: protocols,
			ClientCAs: m.Pool, ClientAuth: tls.VerifyClientCertIfGiven, SessionTicketsDisabled: true,
			VerifyConnection: func(s tls.ConnectionState) error { return noQdevice(s.PeerCertificates) },
		}, nil
	}
	out, _ := fresh(nil)
	out.GetConfigForClient = fresh
	return out
}

// ClientTLSConfig returns the TLS with which this identity asks witnesses.
func (id *Identity) ClientTLSConfig() *tls.Config {
	m := id.Current()
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{m.Cert}, RootCAs: m.Pool}
}

// PinnedTLSConfig returns the TLS of somebody who knows nothing of a witness cluster but
// the SHA-256 of its authority's certificate. found gets that certificate before
// anything is sent.
func PinnedTLSConfig(authority [sha256.Size]byte, found func(*x509.Certificate)) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, // VerifyConnection does it, by the fingerprint
		VerifyConnection: func(s tls.ConnectionState) error {
			for _, ca := range s.PeerCertificates {
				if sha256.Sum256(ca.Raw) != authority {
					continue
				}
				roots := x509.NewCertPool()
				roots.AddCert(ca)
				if _, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}); err != nil {
					return fmt.Errorf("cannot verify the certificate of the witness: %w", err)
				}
				if _, kind, _, ok := PrincipalOf(s.PeerCertificates[0]); !ok || kind != KindWitness {
					return errors.New("the server at this address did not present a witness certificate")
				}
				found(ca)
				return nil
			}
			return ErrCAMismatch
		},
	}
}

// ErrCAMismatch says that somebody answered who is not of the cluster that a
// token names.
var ErrCAMismatch = errors.New("the server does not belong to the witness cluster that issued the join token. " +
	"The address is wrong, or the connection is being intercepted. No secret was sent")
