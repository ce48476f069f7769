package daemon

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"
)

// SentinelConfig configures the port on which Redis and Valkey clients find the primary.
type SentinelConfig struct {
	Listen string `yaml:"listen"` // The address as host:port. An empty address disables the service.
	// Advertise is the address, as host:port, that the other witnesses give to clients.
	Advertise string     `yaml:"advertise"`
	TLS       *TLSConfig `yaml:"tls"` // If TLS is nil, the port uses the certificate of this witness.
	// Anonymous admits clients without credentials, even if principals exist.
	Anonymous bool `yaml:"anonymous"`
	// User and PasswordFile configure the login that the clients used for their former Sentinels.
	User         string `yaml:"user"`
	PasswordFile string `yaml:"password_file"`
	// MaxConnections limits the connections of admitted clients. The default depends on the limits
	// for open files and memory.
	MaxConnections int `yaml:"max_connections"`

	tls      *tls.Config
	password string
}

// defaultSentinelAddress returns the listen address of the Sentinel port. Clients cannot connect to a
// wildcard address, so it is replaced with the host that the HTTP port or the peer port advertises.
// The result is "" if there is no such host.
func (c *Config) defaultSentinelAddress() string {
	listenHost, port, err := net.SplitHostPort(c.Sentinel.Listen)
	if err != nil {
		return ""
	}
	hosts := []string{listenHost}
	if api, err := url.Parse(c.HTTP.Advertise); err == nil {
		hosts = append(hosts, api.Hostname())
	}
	peerHost, _, _ := net.SplitHostPort(c.Peer.Advertise)
	for _, host := range append(hosts, peerHost) {
		if !isWildcardHost(host) {
			return net.JoinHostPort(host, port)
		}
	}
	return ""
}

func isWildcardHost(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

// loadFiles validates the section, and reads the certificate and the password. The error lists all
// problems at once.
func (s *SentinelConfig) loadFiles() error {
	var errs []error
	add := func(format string, args ...any) { errs = append(errs, fmt.Errorf("  sentinel."+format, args...)) }
	if s.Listen == "" {
		if *s != (SentinelConfig{}) {
			add("listen: an address is required, because the other `sentinel` settings have no effect without it")
		}
		return errors.Join(errs...)
	}
	host, port, _ := net.SplitHostPort(s.Advertise)
	_, portErr := strconv.ParseUint(port, 10, 16)
	_, _, listenErr := net.SplitHostPort(s.Listen) // Config.Validate reports this error.
	if listenErr == nil && (portErr != nil || isWildcardHost(host)) {
		add("advertise: %q must be an address that clients can reach, such as 10.0.1.11:26379", s.Advertise)
	}
	if s.MaxConnections < 0 {
		add("max_connections: the value must not be negative. Omit it to use the default")
	}
	if s.User != "" && s.PasswordFile == "" {
		add("user: a user requires a password. Set `sentinel.password_file`")
	}
	if s.PasswordFile != "" {
		raw, err := os.ReadFile(s.PasswordFile)
		if s.password = strings.TrimRight(string(raw), "\r\n"); err != nil {
			add("password_file: %w", err)
		} else if s.password == "" {
			add("password_file: %s is empty. Write the password to it, or remove the setting", s.PasswordFile)
		}
	}
	if s.TLS != nil {
		var err error
		s.tls, err = s.TLS.loadTLSConfig(portSentinel)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
