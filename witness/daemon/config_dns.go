package daemon

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/zone/view"
)

// DNSConfig configures the DNS server.
type DNSConfig struct {
	ListenConfig `yaml:",inline"`
	// RateLimit is how many responses per second one network (/24 or /56) gets for one name over
	// UDP. TCP clients and clients with a DNS cookie are exempt. The default is 200, as in NSD, and
	// 0 means no limit.
	RateLimit *uint32 `yaml:"rate_limit"`
	// Transfer names the secondary servers that may transfer whole zones.
	Transfer DNSTransferConfig `yaml:"transfer"`
	// Update contains the keys with which clients may write records (RFC 2136).
	Update view.UpdateConfig `yaml:"update"`
	// Keys sign zones (DNSSEC). All witnesses need the same ones.
	Keys []DNSKeyConfig `yaml:"keys"`
	// TLS configures DNS over TLS (RFC 7858).
	TLS DNSTLSConfig `yaml:"tls"`
}

// DNSKeyConfig configures one DNSSEC key of a zone.
type DNSKeyConfig struct {
	Zone string `yaml:"zone"`
	File string `yaml:"file"` // The private key file from `witnessctl dns key generate`.
	// KSK marks the key-signing key, which the DS record in the parent zone names.
	KSK bool `yaml:"ksk"`
	// PublishOnly puts the key into the DNSKEY set, but signs nothing with it.
	PublishOnly bool `yaml:"publish_only"`
}

// loadSigningKeys reads the DNSSEC key files. It returns the keys by lowercase zone name with a
// trailing dot, and an error that lists every unusable key.
func (c *DNSConfig) loadSigningKeys() (map[string][]dnsfailover.SigningKey, error) {
	out := map[string][]dnsfailover.SigningKey{}
	var errs []error
	for i, k := range c.Keys {
		text, err := os.ReadFile(k.File)
		if err != nil {
			errs = append(errs, fmt.Errorf("dns.keys[%d]: cannot read the DNSSEC key file: %w", i, err))
			continue
		}
		key := dnsfailover.SigningKey{Private: string(text), SEP: k.KSK, PublishOnly: k.PublishOnly}
		if _, err := key.DS(k.Zone); err != nil {
			errs = append(errs, fmt.Errorf("dns.keys[%d]: cannot use the DNSSEC key in %s: %w", i, k.File, err))
		}
		zone := strings.ToLower(strings.TrimSuffix(k.Zone, ".")) + "."
		out[zone] = append(out[zone], key)
	}
	return out, errors.Join(errs...)
}

// DNSTLSConfig configures a port for DNS over TLS. The files may be renewed in place.
type DNSTLSConfig struct {
	Listen string `yaml:"listen"`
	Cert   string `yaml:"cert"`
	Key    string `yaml:"key"`
}

// loadTLSConfig reads the certificate and key. It returns nil if DNS over TLS is not configured.
func (c *DNSTLSConfig) loadTLSConfig() (*tls.Config, error) {
	if *c == (DNSTLSConfig{}) {
		return nil, nil
	}
	if c.Listen == "" || c.Cert == "" || c.Key == "" {
		return nil, errors.New("dns.tls: DNS over TLS requires the three settings `listen`, `cert` and `key`")
	}
	out, err := pki.ServerConfigFromFiles(c.Cert, c.Key)
	if err != nil {
		return nil, fmt.Errorf("dns.tls: %w", err)
	}
	out.NextProtos = []string{"dot"}
	return out, nil
}

// DNSTransferConfig is the YAML form of [dnsfailover.TransferConfig].
type DNSTransferConfig struct {
	Keys  []dnsfailover.TSIGKey `yaml:"keys"`
	Allow []yamlPrefix          `yaml:"allow"`
	// Catalog is the name of a zone that lists all others (RFC 9432).
	Catalog string `yaml:"catalog"`
	Notify  []struct {
		Address yamlAddrPort `yaml:"address"`
		Key     string       `yaml:"key"`
	} `yaml:"notify"`
}

// toServerConfig converts the section to the type that the DNS server uses.
func (c *DNSTransferConfig) toServerConfig() dnsfailover.TransferConfig {
	t := dnsfailover.TransferConfig{Keys: c.Keys}
	for _, n := range c.Allow {
		t.Allow = append(t.Allow, n.Prefix)
	}
	for _, n := range c.Notify {
		t.Notify = append(t.Notify, dnsfailover.Secondary{Addr: n.Address.AddrPort, Key: n.Key})
	}
	return t
}

// defaultRateLimit is the default of rrl-ratelimit in NSD, in responses per second. See
// nsd.conf(5).
const defaultRateLimit = 200

// rateLimit returns the configured limit of responses per second, or the default if none is set. An
// explicit 0 means no limit.
func (d *DNSConfig) rateLimit() uint32 {
	if d.RateLimit == nil {
		return defaultRateLimit
	}
	return *d.RateLimit
}

// yamlPrefix is a network or a single address in the configuration file. With a plain netip type,
// the parser would stop at the first invalid value and would not report its line.
type yamlPrefix struct{ netip.Prefix }

func (n *yamlPrefix) UnmarshalYAML(v *yaml.Node) error {
	if addr, err := netip.ParseAddr(v.Value); err == nil {
		n.Prefix = netip.PrefixFrom(addr, addr.BitLen())
		return nil
	}
	var err error
	if n.Prefix, err = netip.ParsePrefix(v.Value); err != nil {
		return newYAMLError(v, "%q must be an IP address or a network such as 10.0.9.0/24", v.Value)
	}
	return nil
}

// yamlAddrPort is an IP address with an optional port in the configuration file. The default is the
// DNS port, 53.
type yamlAddrPort struct{ netip.AddrPort }

func (e *yamlAddrPort) UnmarshalYAML(v *yaml.Node) error {
	if addr, err := netip.ParseAddr(v.Value); err == nil {
		e.AddrPort = netip.AddrPortFrom(addr, 53)
		return nil
	}
	var err error
	if e.AddrPort, err = netip.ParseAddrPort(v.Value); err != nil {
		return newYAMLError(v,
			"%q must be an IP address with an optional port, such as 10.0.9.53 or \"10.0.9.53:5353\"", v.Value)
	}
	return nil
}
