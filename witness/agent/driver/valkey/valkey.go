// Package valkey is the driver for Valkey and Redis 7.0 or later, without cluster mode.
// docs/guides/redis.md describes how to set up the servers.
//
// A server that is neither the primary nor replicates from it is parked: it is a replica of an
// address at which nothing can listen. A parked server accepts no writes and serves no full
// synchronization, so a server that restarted without its data cannot empty its replica.
package valkey

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// Config is the section `valkey:` or `redis:` of a lease in the agent's configuration.
type Config struct {
	// Socket is the server's unixsocket, spelled as in the server's configuration.
	Socket string `yaml:"socket"`
	// Address is the server's local IP address and port. It is used if there is no Socket.
	Address string `yaml:"address"`
	// StartCommand is a command that starts the server with `--replicaof 127.0.0.1 0` and then
	// exits.
	StartCommand []string `yaml:"start"`
	// User and the password in PasswordFile must be valid on all members. The default user is
	// `default`. Without a file, the agent does not authenticate.
	User         string `yaml:"user"`
	PasswordFile string `yaml:"password_file"`
	// RenameCommands maps the original name of a command to the name that `rename-command` gave it.
	RenameCommands map[string]string `yaml:"rename_commands"`
	// Synchronous makes the primary refuse writes without a replica, until the witnesses have
	// recorded that it is alone.
	Synchronous bool `yaml:"synchronous"`
	// DiscardDivergedData lets a former primary replicate without first saving the data that its
	// successor lacks.
	DiscardDivergedData bool `yaml:"discard_diverged_data"`
}

// commandName returns the name under which the server knows a command. The client sends every
// command under this name, so that the agent works with a server that uses rename-command.
func (c *Config) commandName(original string) string {
	for name, renamed := range c.RenameCommands {
		if strings.EqualFold(name, original) {
			return renamed
		}
	}
	return original
}

// validate returns an error that lists all invalid settings, or nil.
func (c *Config) validate() error {
	var errs []error
	if c.Address == "" && !filepath.IsAbs(c.Socket) {
		errs = append(errs, fmt.Errorf("socket: %q is not an absolute path. "+
			"Use the value of the server's `unixsocket` setting, such as /run/valkey/valkey-server.sock", c.Socket))
	}
	if len(c.StartCommand) == 0 {
		errs = append(errs, errors.New("the setting `start` is missing. "+
			"Set it to the command that starts the server, such as [systemctl, start, valkey-server]"))
	}
	if c.User != "" && c.PasswordFile == "" {
		errs = append(errs,
			fmt.Errorf("the setting `password_file` is missing, so the agent cannot log in as the user %q", c.User))
	}
	for name, renamed := range c.RenameCommands {
		if renamed == "" {
			errs = append(errs, fmt.Errorf("rename_commands: the new name of %s is empty. The agent cannot use a "+
				"disabled command. Specify the new name, or remove the entry", name))
		}
	}
	return errors.Join(errs...)
}

// server is the driver. Stop needs none of the state that the other methods keep here.
type server struct {
	Config

	// control carries every command except the test write. The test write has a connection of its
	// own, because CLIENT PAUSE WRITE blocks a connection from its first write on.
	control, writer *client

	reachability driver.Reachability

	mu      sync.Mutex      // mu guards the fields below. It is never held while waiting for a server.
	cluster *driver.Cluster // cluster is nil until the witnesses have responded.
	last    *serverState    // last is the latest observation by Status, or nil if the server is stopped.

	// knownRunID is the run_id of the process that the agent last saw in a legitimate role. A
	// primary with another run_id was restarted as a primary.
	knownRunID string
	// replicaRunID is the run_id of a process that Start launched and that came up as a replica.
	// The command line of a server that was started in another way is unknown.
	replicaRunID    string
	startsAsPrimary bool // startsAsPrimary means that Start has launched a server that came up as a primary.
	promoted        bool // promoted means that Promote has been called, and Demote has not been called since.

	// raised is the last result of raiseAfterRestart. It names the run_id to which it applies.
	raised api.Position

	upstream   upstream
	divergence divergence
	// manualPromotionID is the replication ID of a promotion that did not come from the agent.
	manualPromotionID string
	// staleReplicas means that the replicas still use a replication ID that the primary has
	// replaced.
	staleReplicas bool
	// blockedSince is when a replica was first seen not to apply the commands that it receives.
	blockedSince time.Time
	// damagedRunID is the run_id of a process whose disk was full since its last BGREWRITEAOF.
	damagedRunID string
	// solvedLine is the last result of unrepairedWriteError, so that each log line causes only one
	// rewrite.
	solvedLine string
	snapshot   snapshot
	sync       syncTracker
	commands   commandCheck
	address    addressCheck
	peers      map[string]*peer // peers is indexed by member name.
	// peersPaused is the time before which Reconcile opens no connection to a peer.
	peersPaused time.Time
	linkCheck   linkCheck
}

// synchronous is a server with `synchronous: true`.
type synchronous struct{ *server }

// New returns a driver, or all validation errors of the configuration. The driver is a
// [driver.Synchronous] if the configuration asks for that. It is also an [io.Closer].
func New(c Config) (driver.Driver, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	if c.Synchronous {
		return synchronous{newServer(c)}, nil
	}
	return newServer(c), nil
}

func newServer(c Config) *server {
	s := &server{Config: c, peers: map[string]*peer{}}
	s.control = newClient(&s.Config, s.dialLocal)
	if c.Socket == "" {
		s.control.findPID = func(net.Conn) (int, error) { return findTCPListener(c.Address) }
	}
	s.writer = newClient(&s.Config, s.dialLocal)
	return s
}

// SetCluster implements [driver.ClusterAware].
func (s *server) SetCluster(c driver.Cluster) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cluster = &c
}

// clusterConfig returns the configuration of the cluster. It is empty until the witnesses have
// responded.
func (s *server) clusterConfig() driver.Cluster {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cluster == nil {
		return driver.Cluster{}
	}
	return *s.cluster
}

// Close closes the driver's connections. The server keeps running.
func (s *server) Close() error {
	s.control.disconnect()
	s.writer.disconnect()
	s.disconnectPeers()
	return nil
}
