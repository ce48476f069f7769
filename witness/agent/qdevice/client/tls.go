package client

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
)

// TLSConfig returns a configuration that verifies a server as corosync-qdevice does. The server's
// certificate must be signed by one of the roots, and must have [wire.ServerName] as its common
// name or as an alternative name. A certificate outside its validity period is accepted after a
// call of warn, because it would be worse for a cluster to lose its witness over a date. The common
// name of cert identifies the client's cluster.
func TLSConfig(roots *x509.CertPool, cert tls.Certificate, warn func(string)) *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{cert},
		MinVersion:   tls.VersionTLS12,
		// The standard verification requires an alternative name, which the certificates of
		// corosync-qnetd-certutil do not have. verifyServerCert replaces it.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			return verifyServerCert(state.PeerCertificates, roots, time.Now(), warn)
		},
	}
}

// verifyServerCert checks that the first certificate of the chain is issued to [wire.ServerName]
// and is signed by one of the roots. If now is outside the certificate's validity period, it calls
// warn and does not fail for that reason.
func verifyServerCert(chain []*x509.Certificate, roots *x509.CertPool, now time.Time, warn func(string)) error {
	if len(chain) == 0 {
		return errors.New("the server presented no certificate")
	}
	leaf := chain[0]
	if leaf.Subject.CommonName != wire.ServerName && !slices.Contains(leaf.DNSNames, wire.ServerName) {
		return fmt.Errorf("the server certificate is issued to %q, but must be issued to %q",
			leaf.Subject.CommonName, wire.ServerName)
	}
	options := x509.VerifyOptions{
		// Any key usage is accepted, because corosync's stock certificates specify none.
		Roots:         roots,
		Intermediates: x509.NewCertPool(),
		CurrentTime:   now,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(c)
	}
	if now.After(leaf.NotAfter) || now.Before(leaf.NotBefore) {
		warn(fmt.Sprintf("the certificate of the witness has expired or is not valid yet. It is valid from %s to %s. "+
			"The proxy connects anyway. If this host's clock is correct, replace the certificate",
			leaf.NotBefore.Format(time.DateOnly), leaf.NotAfter.Format(time.DateOnly)))
		// The chain is still verified, as of the middle of the certificate's validity period.
		options.CurrentTime = leaf.NotBefore.Add(leaf.NotAfter.Sub(leaf.NotBefore) / 2)
	}
	if _, err := leaf.Verify(options); err != nil {
		return fmt.Errorf("the server certificate cannot be verified with the configured CA (%w)", err)
	}
	return nil
}
