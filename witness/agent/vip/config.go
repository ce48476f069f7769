package vip

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"strings"
)

// maxInterfaceName is the longest name that Linux allows for a network interface.
const maxInterfaceName = 15

// Config is one entry of virtual_ips in agent.yaml.
type Config struct {
	Cluster   string   `yaml:"cluster"`
	Member    string   `yaml:"member"`
	Addresses []string `yaml:"addresses"`
	// Interface is optional. By default, each address goes on the interface that is in its subnet.
	Interface string `yaml:"interface"`
	// Patroni is set for a Patroni cluster. Any other cluster is a lease of this agent, or else a
	// corosync cluster.
	Patroni *PatroniConfig `yaml:"patroni"`
}

// PatroniConfig locates the REST API of the Patroni on this host.
type PatroniConfig struct {
	URL  string `yaml:"url"`
	CA   string `yaml:"ca"`
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
}

// Validate returns all errors in the entries, without reading any file. leaseMembers maps the name
// of each lease in agent.yaml to its member.
func Validate(configs []Config, leaseMembers map[string]string) error {
	var errs []error
	seen := map[netip.Addr]bool{}
	for i, c := range configs {
		for _, problem := range append(c.checkSettings(leaseMembers), c.checkAddresses(seen)...) {
			errs = append(errs, fmt.Errorf("virtual_ips, entry %d: %s", i+1, problem))
		}
	}
	return errors.Join(errs...)
}

// CheckFiles returns an error for each entry whose certificate files cannot be used.
func CheckFiles(configs []Config) error {
	var errs []error
	for i, c := range configs {
		if c.Patroni == nil {
			continue
		}
		if _, err := c.Patroni.loadTLS(); err != nil {
			errs = append(errs, fmt.Errorf("virtual_ips, entry %d: %w", i+1, err))
		}
	}
	return errors.Join(errs...)
}

func (c *Config) checkSettings(leaseMembers map[string]string) (problems []string) {
	if c.Cluster == "" {
		problems = append(problems, "the setting `cluster` is missing. Set it to the name of the cluster")
	}
	leaseMember, isLease := leaseMembers[c.Cluster]
	if c.Member == "" {
		problems = append(problems,
			"the setting `member` is missing. Set it to this host's member name from the Quorate configuration")
	} else if isLease && c.Member != leaseMember {
		problems = append(problems, fmt.Sprintf("member: the value must be %q. It must match the member name in the "+
			"`leases` entry for the cluster %s", leaseMember, c.Cluster))
	}
	if len(c.Interface) > maxInterfaceName || strings.ContainsAny(c.Interface, "/: \t") {
		problems = append(problems,
			fmt.Sprintf("interface: the value must be the name of a network interface, such as eth0, not "+
				"%q", c.Interface))
	}
	if c.Patroni == nil {
		return problems
	}
	if isLease {
		problems = append(problems,
			"patroni: cluster "+c.Cluster+" is listed in `leases`, so it cannot also use Patroni. "+
				"Remove the `patroni` section from this entry")
	}
	if !isBaseURL(c.Patroni.URL) {
		problems = append(problems, "patroni: `url` must be the URL of this host's Patroni, such as "+
			"http://127.0.0.1:8008. It must not contain a path or a password")
	}
	return problems
}

func isBaseURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return false
	}
	base := strings.TrimSuffix(text, "/")
	return base == "http://"+u.Host || base == "https://"+u.Host
}

// checkAddresses returns a message for each invalid address. seen has the addresses of the earlier
// entries, and the addresses of c are added to it.
func (c *Config) checkAddresses(seen map[netip.Addr]bool) (problems []string) {
	if len(c.Addresses) == 0 {
		return []string{"the setting `addresses` is missing. List at least one IPv4 or IPv6 address"}
	}
	for _, text := range c.Addresses {
		ip, err := netip.ParseAddr(text)
		switch {
		case strings.Contains(text, "/"):
			problems = append(problems, fmt.Sprintf("addresses: %q must not have a prefix length", text))
		case err != nil || ip.Zone() != "" || ip.Is4In6():
			problems = append(problems, fmt.Sprintf("addresses: %q is not an IPv4 or IPv6 address", text))
		case !ip.IsGlobalUnicast():
			problems = append(problems,
				"addresses: "+text+" is a reserved address. Choose an unused address in the hosts' subnet")
		case seen[ip]:
			problems = append(problems, "addresses: "+text+" is listed twice. Each virtual IP can belong to only one "+
				"cluster")
		}
		seen[ip] = true
	}
	return problems
}

// loadTLS reads the certificate files. The client certificate is read again for each connection, so
// that it can be renewed without a restart.
func (c *PatroniConfig) loadTLS() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	var errs []error
	if c.CA != "" {
		config.RootCAs = x509.NewCertPool()
		if pem, err := os.ReadFile(c.CA); err != nil {
			errs = append(errs, fmt.Errorf("patroni: ca: cannot read the file: %w", err))
		} else if !config.RootCAs.AppendCertsFromPEM(pem) {
			errs = append(errs, fmt.Errorf("patroni: ca: %s contains no certificate in PEM format", c.CA))
		}
	}
	if c.Cert != "" || c.Key != "" {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			cert, err := tls.LoadX509KeyPair(c.Cert, c.Key)
			return &cert, err
		}
		if _, err := config.GetClientCertificate(nil); err != nil {
			errs = append(errs, fmt.Errorf("patroni: cannot load the client certificate and its key: %w", err))
		}
	}
	return config, errors.Join(errs...)
}
