package consensus

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness/entry"
)

// DialFunc opens a connection to a peer address.
type DialFunc func(ctx context.Context, addr string) (net.Conn, error)

// Options configures one node. Fields with the zero value get the defaults that are named below.
type Options struct {
	// Name identifies this witness for its whole life. It must not be reused after the disk was
	// lost.
	Name string
	// Cluster is the name of the witness cluster. Nodes with different cluster names reject each
	// other.
	Cluster string
	DataDir string // DataDir is the directory for the Raft log, the snapshots and the identity file.

	Listen string // Listen is the host:port of the peer port. It is ignored if Listener is set.
	// Advertise is the address that peers dial. The default is Peers[Name], or else the address of
	// the listener.
	Advertise string
	Listener  net.Listener // Listener is an optional, already open listener for the peer port.
	Dial      DialFunc     // Dial opens connections to peers. The default uses TCP.

	// Peers maps the names of the initial voters to their addresses, and must be identical on all
	// of them. With Bootstrap, a node with an empty data directory starts as one of these voters.
	Peers     map[string]string
	Bootstrap bool
	// Join makes a node with an empty data directory wait until it is added through
	// [Node.AddWitness] on an existing witness.
	Join bool

	// TLS enables mutual TLS on the peer port. It is called for every connection, so that
	// certificates can be renewed. Every certificate must name its witness in the way that package
	// pki does. If TLS is nil, peers are not authenticated.
	TLS func() *tls.Config
	// Handshakes schedules the TLS handshakes of incoming connections. It may be nil.
	Handshakes *connlimit.HandshakeScheduler
	// OnConnRejected is called for every rejected connection, with the port "peer" or "gossip". It
	// must return quickly. The default logs a warning.
	OnConnRejected func(port string, remote net.Addr, err error)

	// HeartbeatTimeout is how long a follower waits without contact before it starts an election. A
	// leader sends three to seven heartbeats in this time, and steps down after twice this time
	// without contact with a majority. The default is 1 s, and [UseLANTimeouts] sets 300 ms.
	HeartbeatTimeout time.Duration
	// ElectionTimeout is Raft's election timeout, and also the margin that a new leader adds to
	// every lease. The default is HeartbeatTimeout.
	ElectionTimeout time.Duration
	// DiskTimeout is how long a log write may take before the node disconnects from its peers. The
	// default is 5 s.
	DiskTimeout time.Duration

	// VersionOnTrial means that this witness may still be downgraded to the previous version, which
	// could not read entries of a new feature level. The level is not raised until
	// [Node.EndVersionTrial] is called.
	VersionOnTrial bool

	// VMGeneration returns the ID that the hypervisor changes when it restores or copies this
	// machine, or "" if the ID is unknown. It is called before each vote and each log write. It may
	// be nil.
	VMGeneration func() string
	// IgnoreVMGeneration is the operator's statement that a changed generation ID does not indicate
	// a restore on this machine. It also ends a rollback check for which that ID was the only
	// evidence.
	IgnoreVMGeneration bool

	// MachineIdentity returns the identifiers of this machine by name. If they or the path of
	// DataDir change, the witness does not vote until [ConfirmMove] is called. Nil disables that
	// check.
	MachineIdentity func() map[string][]string

	Meta map[string]string // Meta is published to the other witnesses. It holds values such as client URLs.

	// GossipListen is the optional host:port for memberlist, whose results are only a hint.
	GossipListen string
	GossipSeeds  []string // GossipSeeds are the gossip addresses of other witnesses.
	GossipKey    []byte   // GossipKey is an optional AES key of 16, 24 or 32 bytes.

	Log        *slog.Logger          // The default discards all messages.
	Registerer prometheus.Registerer // Registerer is optional.

	// Tests can replace these three stores. By default, they are files in DataDir.
	LogStore    raft.LogStore
	StableStore raft.StableStore
	Snapshots   raft.SnapshotStore

	// level lets tests set the highest supported feature level. The default is
	// entry.MaxFeatureLevel.
	level *int
	// crash lets tests replace the panic that stops the process. It must not return.
	crash func(message string)
	wall  func() time.Time // wall lets tests replace the wall clock. The default is time.Now.

	// SnapshotThreshold is the number of log entries between snapshots. The default is 8192.
	SnapshotThreshold uint64
	// TrailingLogs is the number of log entries that are kept after a snapshot. The default is
	// 10240.
	TrailingLogs uint64
}

// UseLANTimeouts sets the timeouts for witnesses that are within a few milliseconds of each other.
// A dead leader is then replaced, and writes resume, after about a second.
func UseLANTimeouts(o *Options) { o.HeartbeatTimeout = 300 * time.Millisecond }

// setDefaultsAndValidate fills in the defaults, copies the maps, and returns all validation errors
// together.
func (o *Options) setDefaultsAndValidate() error {
	o.HeartbeatTimeout = cmp.Or(o.HeartbeatTimeout, time.Second)
	o.ElectionTimeout = cmp.Or(o.ElectionTimeout, o.HeartbeatTimeout)
	o.DiskTimeout = cmp.Or(o.DiskTimeout, 5*time.Second)
	o.SnapshotThreshold = cmp.Or(o.SnapshotThreshold, 8192)
	o.TrailingLogs = cmp.Or(o.TrailingLogs, 10240)
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.level == nil {
		o.level = new(entry.MaxFeatureLevel)
	}
	if o.crash == nil {
		o.crash = func(message string) { panic(message) }
	}
	if o.wall == nil {
		o.wall = time.Now
	}
	if o.OnConnRejected == nil {
		o.OnConnRejected = func(port string, remote net.Addr, err error) {
			o.Log.Warn("rejected a connection", "port", port, "remote", remote, "err", err)
		}
	}
	o.Peers, o.Meta = maps.Clone(o.Peers), maps.Clone(o.Meta)
	return o.validate()
}

// validate returns one joined error for all invalid options, or nil.
func (o *Options) validate() error {
	var errs []error
	addError := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	// The name is a DNS label in the witness's certificate.
	if o.Name == "" || len(o.Name) > 63 {
		addError("the witness name must be 1 to 63 bytes long. The configured name is %q", o.Name)
	}
	if o.Listen == "" && o.Listener == nil {
		addError("no peer address is configured. Set `peer.listen` to the address at which the other witnesses " +
			"reach this witness")
	}
	hasAllStores := o.LogStore != nil && o.StableStore != nil && o.Snapshots != nil
	if o.DataDir == "" && !hasAllStores {
		addError("no data directory is configured for the Raft log")
	}
	if o.Bootstrap && o.Join {
		addError("the options `bootstrap` and `join` cannot both be set. " +
			"Use `bootstrap` for the initial witnesses and `join` for witnesses that are added later")
	}
	if o.Bootstrap && o.Peers[o.Name] == "" {
		addError("this witness (%q) is not one of the initial peers. "+
			"Set `peers` to the same complete list on every initial witness", o.Name)
	}
	if o.HeartbeatTimeout < 50*time.Millisecond || o.ElectionTimeout < o.HeartbeatTimeout {
		addError("the heartbeat timeout (%s) must be between 50ms and the election timeout (%s)",
			o.HeartbeatTimeout, o.ElectionTimeout)
	}
	return errors.Join(errs...)
}
