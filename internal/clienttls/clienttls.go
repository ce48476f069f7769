// Package clienttls parses the settings tls, ca and server_name, which all database endpoints share.
package clienttls

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
)

// Policy describes how a client secures its connection to a database.
type Policy struct {
	Config   *tls.Config // Config is nil if TLS is off.
	Required bool        // Required forbids plaintext if the server offers no TLS.
	Verified bool        // Verified reports that both the certificate chain and the name are checked.
}

// Parse returns the policy for a mode (off, prefer or require), a CA certificate in PEM and a
// server name. Each of them may be empty.
func Parse(mode, ca, name string) (Policy, error) {
	switch mode {
	case "", "require":
	case "off", "prefer":
		if ca != "" {
			return Policy{}, fmt.Errorf("tls: %s contradicts ca, which demands TLS: leave one out", mode)
		}
	default:
		return Policy{}, fmt.Errorf("tls: %q is none of off, prefer, require", mode)
	}
	if ca == "" && name != "" {
		return Policy{}, errors.New("server_name proves nothing without ca")
	}
	if mode == "off" {
		return Policy{}, nil
	}
	// Members are reached by address, which their certificates seldom contain. The chain is
	// therefore verified below, like libpq's verify-ca, and the name only if one is configured.
	policy := Policy{
		Config:   &tls.Config{InsecureSkipVerify: true, ServerName: name},
		Required: mode == "require" || ca != "",
		Verified: name != "",
	}
	if ca == "" {
		return policy, nil
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(ca)) {
		return Policy{}, errors.New("ca has no certificate in PEM")
	}
	policy.Config.VerifyConnection = func(s tls.ConnectionState) error {
		intermediates := x509.NewCertPool()
		for _, c := range s.PeerCertificates[1:] {
			intermediates.AddCert(c)
		}
		_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, DNSName: name})
		return err
	}
	return policy, nil
}
