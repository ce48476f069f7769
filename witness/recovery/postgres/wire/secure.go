package wire

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
)

// Secure reads the settings tls, ca and server_name of an endpoint.
func (c *Config) Secure(mode, ca, name string) error {
	switch {
	case mode != "" && mode != "off" && mode != "prefer" && mode != "require":
		return fmt.Errorf("tls: %q is none of off, prefer, require", mode)
	case ca != "" && mode != "" && mode != "require":
		return fmt.Errorf("tls: %s contradicts ca, which demands TLS: leave one out", mode)
	case ca == "" && name != "":
		return errors.New("server_name proves nothing without ca")
	case mode == "off":
		return nil
	}
	// Members are reached by address, and their certificates seldom have one: so it is checked here, as libpq's verify-ca does.
	c.TLS, c.MustTLS, c.Verified = &tls.Config{InsecureSkipVerify: true, ServerName: name}, mode == "require" || ca != "", name != ""
	if ca == "" {
		return nil
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(ca)) {
		return errors.New("ca has no certificate in PEM")
	}
	c.TLS.VerifyConnection = func(s tls.ConnectionState) error {
		between := x509.NewCertPool()
		for _, c := range s.PeerCertificates[1:] {
			between.AddCert(c)
		}
		_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, DNSName: name})
		return err
	}
	return nil
}
