// Package mariadb is the witness-agent driver for MariaDB 10.11 and later with GTID replication.
// docs/guides/mariadb.md describes how to set up a pair.
package mariadb

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
)

// Config is the entry mariadb: of a lease in the agent's configuration. The defaults are those of Debian's package.
type Config struct {
	Socket       string   `yaml:"socket"`        // /run/mysqld/mysqld.sock
	User         string   `yaml:"user"`          // root; it needs all privileges
	PasswordFile string   `yaml:"password_file"` // none: the server knows the user by the socket
	DataDir      string   `yaml:"datadir"`       // /var/lib/mysql
	DefaultsFile string   `yaml:"defaults_file"` // if the server is started with --defaults-file
	StartCommand []string `yaml:"start"`         // systemctl start mariadb; it must not stay in the foreground

	Replication Replication `yaml:"replication"`
	// Synchronous has the primary wait for a replica before it acknowledges a commit.
	Synchronous bool `yaml:"synchronous"`
	// SynchronousTimeout is how long commits wait for a silent replica before the primary asks to go on alone; 3s.
	SynchronousTimeout time.Duration `yaml:"synchronous_timeout"`
	// EventScheduler runs the event scheduler on the primary.
	EventScheduler bool `yaml:"event_scheduler"`
	// ReplicaClients lists the addresses and networks that may connect while the server is not the
	// primary. All other clients are rejected during that time.
	ReplicaClients []string `yaml:"replica_clients"`
}

// Replication is the account with which a server replicates and an agent queries the other members.
type Replication struct {
	User         string `yaml:"user"`
	PasswordFile string `yaml:"password_file"`
	// CA switches TLS on; the other member's certificate has to name its address. Cert and Key are for REQUIRE X509.
	CA   string `yaml:"ca"`
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
}

// New validates a configuration and changes nothing. The error lists all problems.
func New(c Config) (driver.Driver, error) {
	c.Socket, c.User = cmp.Or(c.Socket, "/run/mysqld/mysqld.sock"), cmp.Or(c.User, "root")
	c.DataDir, c.SynchronousTimeout = cmp.Or(c.DataDir, "/var/lib/mysql"), cmp.Or(c.SynchronousTimeout, 3*time.Second)
	if len(c.StartCommand) == 0 {
		c.StartCommand = []string{"systemctl", "start", "mariadb"}
	}
	var faults []error
	need := func(ok bool, format string, args ...any) {
		if !ok {
			faults = append(faults, fmt.Errorf(format, args...))
		}
	}
	r := c.Replication
	need(r.User != "" && r.PasswordFile != "", "replication.user and replication.password_file are required")
	need((r.Cert == "") == (r.Key == ""), "replication.cert and replication.key must be set together")
	need(r.Cert == "" || r.CA != "", "replication.cert requires replication.ca, which turns on TLS")
	need(c.SynchronousTimeout >= 100*time.Millisecond, "synchronous_timeout is %s, but must be at least 100ms", c.SynchronousTimeout)
	paths := []string{c.Socket, c.PasswordFile, c.DataDir, c.DefaultsFile, r.PasswordFile, r.CA, r.Cert, r.Key}
	for _, path := range paths {
		need(path == "" || filepath.IsAbs(path), "%s must be an absolute path", path)
	}
	clients, err := parseNetworks(c.ReplicaClients)
	need(err == nil, "replica_clients: %w", err)
	if len(faults) > 0 {
		return nil, errors.Join(faults...)
	}
	s := &server{Config: c, replicaClients: clients}
	s.db = s.openLocal()
	return s, nil
}

func parseNetworks(texts []string) (networks []netip.Prefix, err error) {
	for _, text := range texts {
		network, err := parseNetwork(text)
		if err != nil {
			return nil, fmt.Errorf("%q is neither an IP address nor a network", text)
		}
		networks = append(networks, network)
	}
	return networks, nil
}

func parseNetwork(text string) (netip.Prefix, error) {
	if address, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(address, address.BitLen()), nil
	}
	network, err := netip.ParsePrefix(text)
	return network.Masked(), err
}
