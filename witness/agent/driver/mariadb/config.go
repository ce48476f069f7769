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

// Config is the `mariadb:` section of a lease in the agent's configuration. The defaults are those
// of Debian's package.
type Config struct {
	// Socket is the path of the server's Unix socket. The default is /run/mysqld/mysqld.sock.
	Socket string `yaml:"socket"`
	// User is the agent's local account, which needs all privileges. The default is root.
	User string `yaml:"user"`
	// PasswordFile contains the password of User. If it is empty, the agent relies on the server to
	// identify the user through the Unix socket.
	PasswordFile string `yaml:"password_file"`
	// DataDir is the server's data directory. The default is /var/lib/mysql.
	DataDir string `yaml:"datadir"`
	// DefaultsFile is the option file of a server that is started with --defaults-file.
	DefaultsFile string `yaml:"defaults_file"`
	// StartCommand starts the server, and must not stay in the foreground. The default is
	// `systemctl start mariadb`.
	StartCommand []string `yaml:"start"`

	Replication Replication `yaml:"replication"`
	// Synchronous makes the primary wait for a replica before it acknowledges a commit.
	Synchronous bool `yaml:"synchronous"`
	// SynchronousTimeout is how long commits wait for an unresponsive replica before the primary
	// asks the witnesses for permission to continue without one. The default is 3s.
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
	// CA is the path of a CA certificate, and turns on TLS. The other member's certificate must
	// then contain that member's address. Cert and Key are the paths of the client certificate and
	// its key, for an account with REQUIRE X509.
	CA   string `yaml:"ca"`
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
}

// New applies the defaults to config, validates it and returns a driver. It does not contact or
// change the server. The error lists all validation errors.
func New(config Config) (driver.Driver, error) {
	config.Socket = cmp.Or(config.Socket, "/run/mysqld/mysqld.sock")
	config.User = cmp.Or(config.User, "root")
	config.DataDir = cmp.Or(config.DataDir, "/var/lib/mysql")
	config.SynchronousTimeout = cmp.Or(config.SynchronousTimeout, 3*time.Second)
	if len(config.StartCommand) == 0 {
		config.StartCommand = []string{"systemctl", "start", "mariadb"}
	}
	var errs []error
	replication := config.Replication
	if replication.User == "" || replication.PasswordFile == "" {
		errs = append(errs, errors.New("replication.user and replication.password_file are required"))
	}
	if (replication.Cert == "") != (replication.Key == "") {
		errs = append(errs, errors.New("replication.cert and replication.key must be set together"))
	}
	if replication.Cert != "" && replication.CA == "" {
		errs = append(errs, errors.New("replication.cert requires replication.ca, which turns on TLS"))
	}
	if config.SynchronousTimeout < 100*time.Millisecond {
		errs = append(errs,
			fmt.Errorf("synchronous_timeout is %s, but must be at least 100ms", config.SynchronousTimeout))
	}
	paths := []string{
		config.Socket, config.PasswordFile, config.DataDir, config.DefaultsFile, replication.PasswordFile,
		replication.CA, replication.Cert, replication.Key,
	}
	for _, path := range paths {
		if path != "" && !filepath.IsAbs(path) {
			errs = append(errs, fmt.Errorf("the path %q must be an absolute path", path))
		}
	}
	clients, err := parseNetworks(config.ReplicaClients)
	if err != nil {
		errs = append(errs, fmt.Errorf("replica_clients: %w", err))
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	s := &server{Config: config, replicaClients: clients}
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

// parseNetwork parses a network in CIDR notation, or an IP address as a network of one host.
func parseNetwork(text string) (netip.Prefix, error) {
	if address, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(address, address.BitLen()), nil
	}
	network, err := netip.ParsePrefix(text)
	return network.Masked(), err
}
