// Package clienttls parses the TLS settings that all database endpoints share.
package clienttls

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// SettingKeys are the names of the settings that [Parse] reads.
var SettingKeys = []string{"tls", "ca", "server_name", "client_cert", "client_key"}

// Policy describes how a client secures its connection to a database.
type Policy struct {
	Config   *tls.Config // Config is nil if TLS is off.
	Required bool        // Required forbids plaintext if the server offers no TLS.

	hasCA bool
	names []string // If names is not empty, the server's certificate must be valid for one of them.
}

// Parse returns the policy for the settings of an endpoint, or all errors in them. Every setting is
// optional:
//
//   - tls is off, prefer or require.
//   - ca holds CA certificates in PEM. One of them must have signed the server's certificate.
//   - server_name lists host names. The server's certificate must be valid for one of them.
//   - client_cert and client_key, in PEM, identify the client.
func Parse(settings map[string]string) (Policy, error) {
	mode, ca := settings["tls"], settings["ca"]
	cert, key := settings["client_cert"], settings["client_key"]
	policy := Policy{hasCA: ca != "", names: strings.Fields(strings.ReplaceAll(settings["server_name"], ",", " "))}
	needsTLS := policy.hasCA || cert != ""
	policy.Required = mode == "require" || needsTLS

	var errs []error
	if !slices.Contains([]string{"", "off", "prefer", "require"}, mode) {
		errs = append(errs, fmt.Errorf("tls: %q is not valid. Use off, prefer or require", mode))
	} else if needsTLS && (mode == "off" || mode == "prefer") {
		errs = append(errs, fmt.Errorf("tls: the value `%s` conflicts with `ca` and `client_cert`, which require "+
			"TLS. Set `tls: require`, or remove `ca` and `client_cert`", mode))
	}
	if !policy.hasCA && len(policy.names) > 0 {
		errs = append(errs, errors.New("`server_name` requires `ca`. Set `ca` to the CA certificate of the server, "+
			"or remove `server_name`"))
	}
	// Database members are reached by IP address, which their certificates seldom contain. The
	// default verification is therefore replaced: like libpq's verify-ca, verifyServerCert checks
	// the chain, and checks the name only if one is configured.
	config := &tls.Config{InsecureSkipVerify: true}
	if len(policy.names) == 1 {
		config.ServerName = policy.names[0]
	}
	if policy.hasCA {
		roots := x509.NewCertPool()
		if !roots.AppendCertsFromPEM([]byte(ca)) {
			errs = append(errs, errors.New("the setting `ca` contains no certificate in PEM format"))
		}
		config.VerifyConnection = func(s tls.ConnectionState) error { return verifyServerCert(s, roots, policy.names) }
	}
	if cert != "" || key != "" {
		pair, err := tls.X509KeyPair([]byte(cert), []byte(key))
		if err != nil {
			errs = append(errs, fmt.Errorf("`client_cert` and `client_key` must be a matching pair in PEM "+
				"format. Cause: %w", err))
		}
		config.Certificates = []tls.Certificate{pair}
	}
	if len(errs) > 0 || mode == "off" {
		return Policy{}, errors.Join(errs...)
	}
	policy.Config = config
	return policy, nil
}

// verifyServerCert checks that the server's certificate chains to one of roots and, unless names is
// empty, that it is valid for one of names.
func verifyServerCert(s tls.ConnectionState, roots *x509.CertPool, names []string) error {
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, c := range s.PeerCertificates[1:] {
		options.Intermediates.AddCert(c)
	}
	leaf := s.PeerCertificates[0]
	if _, err := leaf.Verify(options); err != nil || len(names) == 0 || isValidFor(leaf, names) {
		return err
	}
	return leaf.VerifyHostname(names[0])
}

func isValidFor(c *x509.Certificate, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return c.VerifyHostname(name) == nil })
}

// VerifiesServer reports whether a handshake under this policy has proved which server answered, so
// that the server may be sent a password. dialed lists the address and the names of the intended
// server.
func (p Policy) VerifiesServer(s tls.ConnectionState, dialed ...string) bool {
	return p.hasCA && s.HandshakeComplete && isValidFor(s.PeerCertificates[0], slices.Concat(p.names, dialed))
}
