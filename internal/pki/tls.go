package pki

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
)

// PeerTLSConfig returns the configuration for both ends of a connection between witnesses. The peer
// must present the certificate of a witness of the same cluster. Call PeerTLSConfig again for every
// connection, because the files may have been renewed.
func (id *Identity) PeerTLSConfig() *tls.Config {
	creds := id.Current()
	cluster, _, _, _ := PrincipalOf(creds.Leaf)
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{creds.Cert},
		RootCAs: creds.Pool, ClientCAs: creds.Pool, ClientAuth: tls.RequireAndVerifyClientCert,
		SessionTicketsDisabled: true, // A resumed session could outlive its certificate.
		// The name of a witness is in a URI, not in a DNS name, so the dialing side verifies the
		// certificate in VerifyConnection. The accepting side ignores this setting.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if isDialing := len(s.VerifiedChains) == 0; isDialing && len(s.PeerCertificates) > 0 {
				if err := verifyServer(s, creds.Pool); err != nil {
					return err
				}
			}
			return checkPeerIsWitness(s.PeerCertificates, cluster)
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

var errNotWitness = errors.New("the peer is not a witness of this witness cluster")

// checkPeerIsWitness returns an error unless a verified chain starts with the certificate of a
// witness of the cluster. This keeps other certificates from the same CA, such as those of clients,
// off the port between witnesses.
func checkPeerIsWitness(chain []*x509.Certificate, cluster string) error {
	if len(chain) == 0 {
		return fmt.Errorf("%w. The peer presented no certificate", errNotWitness)
	}
	c, kind, name, ok := PrincipalOf(chain[0])
	switch {
	case !ok:
		return fmt.Errorf("%w. The certificate of %q does not have the URI %s, which identifies a witness",
			errNotWitness, chain[0].Subject.CommonName, nameURI(cluster, KindWitness, "NAME"))
	case kind != KindWitness:
		return fmt.Errorf("%w. The peer presented the client certificate of %s %q", errNotWitness, kind, name)
	case c != cluster:
		return fmt.Errorf("%w. The peer's certificate belongs to the witness cluster %q, not to %q",
			errNotWitness, c, cluster)
	}
	return nil
}

// ServerTLSConfig returns the configuration of a port for clients. It requests a client certificate
// and verifies it if one is presented, but rejects the certificate of a corosync cluster. protocols
// lists the ALPN protocols. Each handshake uses the current files of the identity.
func (id *Identity) ServerTLSConfig(protocols ...string) *tls.Config {
	currentConfig := func(*tls.ClientHelloInfo) (*tls.Config, error) {
		creds := id.Current()
		return &tls.Config{
			MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{creds.Cert}, NextProtos: protocols,
			ClientCAs: creds.Pool, ClientAuth: tls.VerifyClientCertIfGiven, SessionTicketsDisabled: true,
			VerifyConnection: func(s tls.ConnectionState) error { return rejectQdeviceCert(s.PeerCertificates) },
		}, nil
	}
	out, _ := currentConfig(nil)
	out.GetConfigForClient = currentConfig
	return out
}

// ClientTLSConfig returns the configuration with which this identity connects to witnesses as a
// client.
func (id *Identity) ClientTLSConfig() *tls.Config {
	creds := id.Current()
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{creds.Cert}, RootCAs: creds.Pool}
}

// PinnedTLSConfig returns the configuration for a client that knows only the SHA-256 of a witness
// cluster's CA certificate, as a joining witness does. The server must send that CA certificate,
// and a witness certificate that the CA has signed. found receives the CA certificate before any
// data is sent.
func PinnedTLSConfig(caFingerprint [sha256.Size]byte, found func(*x509.Certificate)) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, // VerifyConnection verifies the server by the fingerprint instead.
		VerifyConnection: func(s tls.ConnectionState) error {
			for _, ca := range s.PeerCertificates {
				if sha256.Sum256(ca.Raw) != caFingerprint {
					continue
				}
				roots := x509.NewCertPool()
				roots.AddCert(ca)
				options := x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
				if _, err := s.PeerCertificates[0].Verify(options); err != nil {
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

// ErrCAMismatch means that the server did not present the CA whose fingerprint is in the join
// token.
var ErrCAMismatch = errors.New("the server does not belong to the witness cluster that issued the join token. " +
	"The address is wrong, or the connection is being intercepted. No secret was sent")
