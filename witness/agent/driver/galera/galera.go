// Package galera is the witness-agent driver for a MariaDB Galera cluster with two data nodes. The
// witnesses take the place of garbd. See docs/guides/galera.md and docs/dev/galera.md.
package galera

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// Config is the `galera:` section of a lease in the agent's configuration. The defaults are those of
// Debian's package.
type Config struct {
	// Socket is the path of the server's Unix socket.
	Socket string `yaml:"socket"`
	// User is the agent's local account, which needs all privileges.
	User string `yaml:"user"`
	// PasswordFile contains the password of User. Without it, socket authentication is used.
	PasswordFile string `yaml:"password_file"`
	// DataDir is the server's data directory.
	DataDir string `yaml:"datadir"`
	// DefaultsFile is the option file of a server that is started with --defaults-file.
	DefaultsFile string `yaml:"defaults_file"`
	// StartCommand starts the server so that it joins the other node.
	StartCommand []string `yaml:"start"`
	// BootstrapCommand starts the server as a new primary component.
	BootstrapCommand []string `yaml:"bootstrap"`
}

// Node is the driver of the Galera node on this machine.
type Node struct {
	config Config
	// cleanupCommand removes what a killed bootstrap has left. It is nil with custom start commands.
	cleanupCommand  []string
	cleanupRequests chan struct{}
	// commandMu keeps a cleanup from removing the variable of a running bootstrap.
	commandMu sync.Mutex
	// local reads the server even outside the primary component. synced waits for the other node.
	local, synced *sql.DB

	tablesReadAt time.Time // Only Reconcile uses this field.

	mu            sync.Mutex
	tiebreak      api.Tiebreak
	mayRepair     bool // The witnesses have responded, and the cluster is not in maintenance mode.
	last          observation
	lastProbe     probe
	tableWarnings []string
	isPromoted    bool
	holderAddress string
}

var _ driver.MultiPrimary = (*Node)(nil)

// New applies the defaults to config and returns a [*Node], without contacting the server. The error
// lists all invalid settings.
func New(config Config) (driver.Driver, error) {
	config.Socket = cmp.Or(config.Socket, "/run/mysqld/mysqld.sock")
	config.User = cmp.Or(config.User, "root")
	config.DataDir = cmp.Or(config.DataDir, "/var/lib/mysql")
	var errs []error
	if (len(config.StartCommand) == 0) != (len(config.BootstrapCommand) == 0) {
		errs = append(errs, errors.New("the settings `start` and `bootstrap` must be set together"))
	}
	var cleanupCommand []string
	if len(config.StartCommand) == 0 {
		cleanupCommand = []string{"sh", "-ec", clearBootstrapScript}
		config.StartCommand = []string{"systemctl", "start", "mariadb"}
		config.BootstrapCommand = []string{"galera_new_cluster"}
	}
	for _, path := range []string{config.Socket, config.PasswordFile, config.DataDir, config.DefaultsFile} {
		if path != "" && !filepath.IsAbs(path) {
			errs = append(errs, fmt.Errorf("%s must be an absolute path", path))
		}
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	return &Node{
		config:          config,
		cleanupCommand:  cleanupCommand,
		cleanupRequests: make(chan struct{}, 1),
		local:           config.openPool("wsrep_on", "0"),
		synced:          config.openPool("wsrep_sync_wait", "1"),
		last:            unknownBecause("the agent has not checked the server yet"),
	}, nil
}

// SetTiebreak implements [driver.MultiPrimary].
func (n *Node) SetTiebreak(tiebreak api.Tiebreak, maintenance bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.tiebreak = tiebreak
	n.mayRepair = !maintenance
}

// Status returns the last observation of [Node.RunTiebreak]. A stopped server is reported as an
// ineligible replica, because its start depends on the other node and not on the lease.
func (n *Node) Status(context.Context) (driver.Status, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	seen := n.last
	status := driver.Status{
		Role:             driver.RoleReplica,
		IneligibleReason: seen.reason,
		Warnings:         slices.Concat(seen.unsafe, seen.warnings, n.tableWarnings),
		Conflicts:        seen.conflicts,
		StartsReadOnly:   seen.startsSafely,
	}
	if seen.history != "" {
		status.Position = api.Position{seen.history: seen.committed}
	}
	if seen.state.IsPrimary() {
		status.Source = n.holderAddress
	}
	if n.isPromoted && seen.state != api.ComponentInactive {
		status.Role = driver.RolePrimary
		status.Sync = driver.InSync
		if n.tiebreak.Granted != "" || seen.state == api.ComponentAlone {
			status.Sync = driver.SyncAlone
		}
	}
	if seen.state == api.ComponentWaiting {
		status.WritesBlocked = "commits are waiting for the other Galera node to respond"
	}
	return status, nil
}

// Start has nothing to do, because [Node.RunTiebreak] starts the server.
func (n *Node) Start(context.Context) error { return nil }

// Promote records that this member holds the lease. The server already accepts writes.
func (n *Node) Promote(context.Context, driver.Holder) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.isPromoted = true
	return nil
}

// Follow records the lease holder. Galera connects the nodes itself.
func (n *Node) Follow(_ context.Context, holder driver.Holder) (lost string, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.holderAddress = holder.Address
	return "", nil
}

// Demote records that this member no longer holds the lease. The server keeps accepting writes.
func (n *Node) Demote(context.Context) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.isPromoted = false
	return nil
}

// Stop is the same as Demote. The witnesses never conclude from the end of a lease that a Galera
// node has stopped, so a failure of the agent does not have to stop it.
func (n *Node) Stop(ctx context.Context) error { return n.Demote(ctx) }

// Reconcile looks for tables that are not replicated. That query can be slow, so it runs rarely.
func (n *Node) Reconcile(ctx context.Context) error {
	n.mu.Lock()
	isRunning := n.last.state.IsPrimary()
	n.mu.Unlock()
	if !isRunning || time.Since(n.tablesReadAt) < 10*time.Minute {
		return nil
	}
	n.tablesReadAt = time.Now()
	warnings, err := n.checkTables(ctx)
	if err == nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.tableWarnings = warnings
	}
	return err
}
