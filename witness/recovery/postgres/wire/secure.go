package wire

import "quorate/internal/clienttls"

// Secure applies the settings tls, ca and server_name of an endpoint.
func (c *Config) Secure(mode, ca, name string) error {
	policy, err := clienttls.Parse(mode, ca, name)
	c.TLS = policy.Config
	c.MustTLS = policy.Required
	c.Verified = policy.Verified
	return err
}
