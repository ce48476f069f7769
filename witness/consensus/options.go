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

	"github.com/quorate/quorate/witness/entry"
)

// DialFunc opens a connection to a peer address.
type DialFunc func(ctx context.Context, addr string) (net.Conn, error)

// Options describes one node. Zero fields get the defaults named below.
type Options struct {
	Name    string // identity of this witness for its whole life; never reused after its disk was lost
	Cluster string // name of the witness cluster; nodes of differently named clusters refuse each other
	DataDir string // directory of the log, the snapshots and the identity file

	Listen    string       // peer port, host:port; ignored if Listener is set
	Advertise string       // address the peers dial; default: Peers[Name], else the address of the listener
	Listener  net.Listener // optional ready listener of the peer port
	Dial      DialFunc     // optional; default TCP

	// Peers are the initial voters, name → address, identical on all of them.
	// With Bootstrap an empty data directory starts as one of these voters.
	Peers     map[string]string
	Bootstrap bool
	// Join lets an empty data directory wait until [Node.AddWitness] on a member
	// takes it in.
	Join bool

	// TLS turns on mutual TLS on the peer port; it is asked for every connection,
	// so that certificates can be renewed. Every certificate must name its
	// witness as package pki does. Nil: peers are believed.
	TLS func() *tls.Config
	// OnConnRejected is told of every connection that was not let in at a port, "peer" or
	// "gossip"; it must be quick. Default: a line in the log.
	OnConnRejected func(port string, remote net.Addr, err error)

	// The first three are Raft's. A follower that hears nothing for HeartbeatTimeout
	// stands for election; a leader sends five to ten times as often. A leader that hears no
	// majority for LeaderLeaseTimeout steps down, but that is no lease to read by: see
	// [Node.VerifyLeader]. ElectionTimeout is also the margin that a new leader adds to
	// every lease.
	HeartbeatTimeout   time.Duration // default 1 s; [LAN] uses 300 ms
	ElectionTimeout    time.Duration // default HeartbeatTimeout
	LeaderLeaseTimeout time.Duration // default HeartbeatTimeout / 2
	DiskTimeout        time.Duration // a log write older than this cuts the node off its peers; default 5 s

	// VersionOnTrial says that the version before may yet come back, and could not read a log of
	// a new feature level: none is raised before [Node.EndVersionTrial].
	VersionOnTrial bool

	// VMGeneration asks the hypervisor for the ID that it changes when it restores or copies this
	// machine; "" = not known. It is called before each vote and each write of the log. May be nil.
	VMGeneration func() string
	// IgnoreVMGeneration is the owner's word that another generation means nothing here. It also
	// ends a wait that has no other reason.
	IgnoreVMGeneration bool

	// MachineIdentity returns the identifiers of this machine by name. If they or the path of DataDir change,
	// the witness does not vote until [ConfirmMove] is called. Nil disables that check.
	MachineIdentity func() map[string][]string

	Meta map[string]string // what the other members should know about this one, such as client URLs

	GossipListen string   // optional memberlist address, host:port; a hint only
	GossipSeeds  []string // gossip addresses of other members
	GossipKey    []byte   // optional AES key of 16, 24 or 32 bytes

	Log        *slog.Logger          // default: discard
	Registerer prometheus.Registerer // optional

	// For tests; the default of all three is a file in DataDir.
	LogStore    raft.LogStore
	StableStore raft.StableStore
	Snapshots   raft.SnapshotStore

	level *int                 // for tests: the feature level that this version knows; default witness.Level
	crash func(message string) // for tests: stops the process and must not return; default panic
	wall  func() time.Time     // for tests: the wall clock; default time.Now

	SnapshotThreshold uint64 // log entries between snapshots; default 8192
	TrailingLogs      uint64 // log entries kept behind a snapshot; default 10240
}

// UseLANTimeouts sets the timeouts for witnesses within a few milliseconds of each other:
// a dead leader is replaced, and writes go on, after about a second.
func UseLANTimeouts(o *Options) { o.HeartbeatTimeout = 300 * time.Millisecond }

// complete fills in the defaults and reports every fault at once.
func (o *Options) complete() error {
	o.HeartbeatTimeout = cmp.Or(o.HeartbeatTimeout, time.Second)
	o.ElectionTimeout = cmp.Or(o.ElectionTimeout, o.HeartbeatTimeout)
	o.LeaderLeaseTimeout = cmp.Or(o.LeaderLeaseTimeout, o.HeartbeatTimeout/2)
	o.DiskTimeout = cmp.Or(o.DiskTimeout, 5*time.Second)
	o.SnapshotThreshold = cmp.Or(o.SnapshotThreshold, 8192)
	o.TrailingLogs = cmp.Or(o.TrailingLogs, 10240)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	o.level = cmp.Or(o.level, new(entry.MaxFeatureLevel))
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

func (o *Options) validate() error {
	var faults []error
	fault := func(format string, args ...any) { faults = append(faults, fmt.Errorf(format, args...)) }
	// The name is a DNS label in the witness's certificate.
	if o.Name == "" || len(o.Name) > 63 {
		fault("the witness name %q must have 1 to 63 bytes", o.Name)
	}
	if o.Listen == "" && o.Listener == nil {
		fault("no peer address is configured. Set the address at which the other witnesses reach this witness")
	}
	if o.DataDir == "" && (o.LogStore == nil || o.StableStore == nil || o.Snapshots == nil) {
		fault("no data directory is configured for the Raft log")
	}
	if o.Bootstrap && o.Join {
		fault("the options `bootstrap` and `join` cannot both be set. " +
			"Use `bootstrap` for the initial witnesses and `join` for witnesses that are added later")
	}
	if o.Bootstrap && o.Peers[o.Name] == "" {
		fault("this witness (%q) is not one of the initial peers. Set `peers` to the same complete list on every initial witness", o.Name)
	}
	if o.HeartbeatTimeout < 50*time.Millisecond || o.ElectionTimeout < o.HeartbeatTimeout {
		fault("the heartbeat timeout (%s) must be between 50ms and the election timeout (%s)", o.HeartbeatTimeout, o.ElectionTimeout)
	}
	if o.LeaderLeaseTimeout > o.HeartbeatTimeout {
		fault("the leader lease timeout (%s) must not exceed the heartbeat timeout (%s)", o.LeaderLeaseTimeout, o.HeartbeatTimeout)
	}
	return errors.Join(faults...)
}
