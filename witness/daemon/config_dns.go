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

// DNSConfig is the port of the DNS server.
type DNSConfig struct {
	ListenConfig `yaml:",inline"`
	// RateLimit is how many replies per second one network (/24, /56) gets about one
	// name over UDP; clients with a DNS cookie and TCP are exempt. Default 200, as
	// NSD's; 0 means no limit.
	RateLimit *uint32 `yaml:"rate_limit"`
	// Transfer names the secondaries that may take whole zones.
	Transfer DNSTransferConfig `yaml:"transfer"`
	// Update has the keys with which programs may write records (RFC 2136).
	Update view.UpdateConfig `yaml:"update"`
	// Keys sign zones (DNSSEC). All witnesses need the same ones.
	Keys []DNSKeyConfig `yaml:"keys"`
	// TLS is DNS over TLS, RFC 7858.
	TLS DNSTLSConfig `yaml:"tls"`
}

// DNSKeyConfig is one key of a zone.
type DNSKeyConfig struct {
	Zone        string `yaml:"zone"`
	File        string `yaml:"file"`         // private key file, as `witnessctl dns key generate` makes it
	KSK         bool   `yaml:"ksk"`          // the parent's DS record names this key
	PublishOnly bool   `yaml:"publish_only"` // in the DNSKEY set only: it signs nothing
}

// signingKeys reads the keys of all zones.
func (c *DNSConfig) signingKeys() (map[string][]dnsfailover.SigningKey, error) {
	out := map[string][]dnsfailover.SigningKey{}
	var faults []error
	for i, k := range c.Keys {
		text, err := os.ReadFile(k.File)
		if err != nil {
			faults = append(faults, fmt.Errorf("dns.keys[%d]: cannot read the DNSSEC key file: %w", i, err))
			continue
		}
		key := dnsfailover.SigningKey{Private: string(text), SEP: k.KSK, PublishOnly: k.PublishOnly}
		if _, err := key.DS(k.Zone); err != nil {
			faults = append(faults, fmt.Errorf("dns.keys[%d]: cannot use the DNSSEC key in %s: %w", i, k.File, err))
		}
		zone := strings.ToLower(strings.TrimSuffix(k.Zone, ".")) + "."
		out[zone] = append(out[zone], key)
	}
	return out, errors.Join(faults...)
}

// DNSTLSConfig is a port for DNS over TLS. The files may be renewed in place.
type DNSTLSConfig struct {
	Listen string `yaml:"listen"`
	Cert   string `yaml:"cert"`
	Key    string `yaml:"key"`
}

// load returns nil if there is no such port.
func (c *DNSTLSConfig) load() (*tls.Config, error) {
	if *c == (DNSTLSConfig{}) {
		return nil, nil
	}
	if c.Listen == "" || c.Cert == "" || c.Key == "" {
		return nil, errors.New("dns.tls: DNS over TLS requires all of `listen`, `cert` and `key`")
	}
	out, err := pki.ServerConfigFromFiles(c.Cert, c.Key)
	if err != nil {
		return nil, fmt.Errorf("dns.tls: %w", err)
	}
	out.NextProtos = []string{"dot"}
	return out, nil
}

// DNSTransferConfig is dnsfailover.TransferConfig in a file.
type DNSTransferConfig struct {
	Keys  []dnsfailover.TSIGKey `yaml:"keys"`
	Allow []network             `yaml:"allow"`
	// Catalog is the name of a zone that lists all others (RFC 9432).
	Catalog string `yaml:"catalog"`
	Notify  []struct {
		Address endpoint `yaml:"address"`
		Key     string   `yaml:"key"`
	} `yaml:"notify"`
}

func (c *DNSTransferConfig) transfer() dnsfailover.TransferConfig {
	t := dnsfailover.TransferConfig{Keys: c.Keys}
	for _, n := range c.Allow {
		t.Allow = append(t.Allow, n.Prefix)
	}
	for _, n := range c.Notify {
		t.Notify = append(t.Notify, dnsfailover.Secondary{Addr: n.Address.AddrPort, Key: n.Key})
	}
	return t
}

// defaultRateLimit is that of NSD, nsd.conf(5): rrl-ratelimit.
const defaultRateLimit = 200

func (d *DNSConfig) rateLimit() uint32 {
	if d.RateLimit == nil {
		return defaultRateLimit
	}
	return *d.RateLimit
}

// network is a network in a file, or a single address. The parser would stop at the first
// value of netip that is wrong, and not say where.
type network struct{ netip.Prefix }

func (n *network) UnmarshalYAML(v *yaml.Node) error {
	if addr, err := netip.ParseAddr(v.Value); err == nil {
		n.Prefix = netip.PrefixFrom(addr, addr.BitLen())
		return nil
	}
	var err error
	if n.Prefix, err = netip.ParsePrefix(v.Value); err != nil {
		return misread(v, "%q must be an IP address or a network such as 10.0.9.0/24", v.Value)
	}
	return nil
}

// endpoint is an address in a file with a port, or without for that of DNS.
type endpoint struct{ netip.AddrPort }

func (e *endpoint) UnmarshalYAML(v *yaml.Node) error {
	if addr, err := netip.ParseAddr(v.Value); err == nil {
		e.AddrPort = netip.AddrPortFrom(addr, 53)
		return nil
	}
	var err error
	if e.AddrPort, err = netip.ParseAddrPort(v.Value); err != nil {
		return misread(v, "%q must be an IP address with an optional port, such as 10.0.9.53 or \"10.0.9.53:5353\"", v.Value)
	}
	return nil
}
