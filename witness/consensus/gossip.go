package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
)

// gossip runs hashicorp/memberlist between the witnesses. Its results are only shown to operators
// and never affect a decision, because all witnesses share one key, so any of them could
// impersonate another.
type gossip struct {
	list *memberlist.Memberlist
	node *Node
}

// gossipEvents records memberlist's join and leave events in the peer table. It does nothing else,
// because it runs on the library's goroutine.
type gossipEvents struct{ peers *peerTable }

var _ memberlist.EventDelegate = gossipEvents{}

// NotifyJoin implements memberlist.EventDelegate.
func (h gossipEvents) NotifyJoin(m *memberlist.Node) { h.peers.recordGossipStatus(m.Name, true) }

// NotifyLeave implements memberlist.EventDelegate.
func (h gossipEvents) NotifyLeave(m *memberlist.Node) { h.peers.recordGossipStatus(m.Name, false) }

// NotifyUpdate implements memberlist.EventDelegate.
func (h gossipEvents) NotifyUpdate(*memberlist.Node) {}

// gossipFilter keeps removed witnesses out of the gossip membership, also without encryption.
type gossipFilter struct{ node *Node }

// NotifyAlive implements memberlist.AliveDelegate.
func (f gossipFilter) NotifyAlive(m *memberlist.Node) error {
	if m.Name == f.node.opts.Name {
		return nil
	}
	return f.node.checkTrusted(m.Name, nil)
}

// AddGossipKey accepts gossip that is encrypted with the key. It requires [Options.GossipKey].
func (n *Node) AddGossipKey(key []byte) error { return n.gossipKeys.AddKey(key) }

// UseGossipKey encrypts gossip with a key that was added, and drops all others if exclusive is set.
func (n *Node) UseGossipKey(key []byte, exclusive bool) error {
	if err := n.gossipKeys.UseKey(key); err != nil || !exclusive {
		return err
	}
	for _, other := range slices.Clone(n.gossipKeys.GetKeys()) {
		if !bytes.Equal(other, key) {
			if err := n.gossipKeys.RemoveKey(other); err != nil {
				return err
			}
		}
	}
	return nil
}

// startGossip starts memberlist and joins the seeds. It returns nil if gossip is not configured.
func (n *Node) startGossip(ctx context.Context) (*gossip, error) {
	if n.opts.GossipListen == "" {
		return nil, nil
	}
	host, port, err := net.SplitHostPort(n.opts.GossipListen)
	if err != nil {
		return nil, fmt.Errorf("invalid gossip address %q: %w", n.opts.GossipListen, err)
	}
	cfg := memberlist.DefaultLANConfig()
	// Gossip is only a hint, so it need not wake the process five times per second.
	cfg.GossipInterval = 900 * time.Millisecond // This is within the time that stop waits.
	cfg.ProbeInterval = 2 * time.Second
	cfg.ProbeTimeout = time.Second
	cfg.Name = n.opts.Name
	// Packets of another cluster are dropped even if both were given the same key.
	cfg.Label = n.opts.Cluster
	cfg.BindAddr = host
	if cfg.BindPort, err = strconv.Atoi(port); err != nil {
		return nil, fmt.Errorf("invalid gossip address %q: %w", n.opts.GossipListen, err)
	}
	cfg.AdvertisePort = cfg.BindPort
	cfg.Keyring = n.gossipKeys
	cfg.Alive = gossipFilter{n}
	cfg.Events = gossipEvents{n.peers}
	cfg.TCPTimeout = gossipTimeout
	cfg.DeadNodeReclaimTime = time.Nanosecond // A witness that was killed may return at another address.
	cfg.LogOutput = gossipLog{n.opts.OnConnRejected}
	list, err := memberlist.Create(cfg)
	if err != nil {
		return nil, fmt.Errorf("cannot listen for gossip from the other witnesses on %s. "+
			"Check `peer.gossip` in witnessd.yaml. Cause: %w", n.opts.GossipListen, err)
	}
	if len(n.opts.GossipSeeds) > 0 {
		if _, err := list.Join(n.opts.GossipSeeds); err != nil {
			n.opts.Log.Info(
				"no other witness has responded yet on the gossip port, which witnesses use to monitor each other",
				"err", err,
			)
		}
	}
	g := &gossip{list: list, node: n}
	n.background.start(func() { panics.Loop(ctx, func() { g.joinMissingWitnesses(ctx) }) })
	return g, nil
}

// MetaGossip is the key in [Options.Meta] for the address at which the other witnesses reach the
// gossip port of a witness.
const MetaGossip = "gossip"

const (
	gossipTimeout = 2 * time.Second // gossipTimeout limits one connection.
	// gossipJoinInterval is the time between attempts to join missing witnesses.
	gossipJoinInterval = 10 * time.Second
)

// joinMissingWitnesses periodically contacts the witnesses that gossip does not list as alive, such
// as those that were added later. It runs until ctx ends.
func (g *gossip) joinMissingWitnesses(ctx context.Context) {
	for retry.Sleep(ctx, gossipJoinInterval) {
		for _, m := range g.node.Witnesses() {
			if addr := m.Meta[MetaGossip]; addr != "" && !m.GossipAlive {
				_, _ = g.list.Join([]string{addr}) // A failure is harmless, because gossip is only a hint.
			}
		}
	}
}

// gossipLog receives memberlist's log output, which is the only place where the library reports the
// messages that it rejects.
type gossipLog struct {
	refused func(port string, remote net.Addr, err error)
}

var errGossip = errors.New("a message on the gossip port was rejected")

// These patterns match the lines that memberlist also logs for a legitimate witness, when one side
// is slow or has gone. A witness that takes over the address of a removed witness also receives the
// pings for that witness. The first pattern matches the start of a line, and the second the end.
var (
	gossipOverloadPattern = regexp.MustCompile(
		`^[^\[]*\[(DEBUG\]|\w+\] memberlist: (handler queue full|Got ping for unexpected node |` +
			`Failed to (send|forward|push) ))`,
	)
	gossipDisconnectPattern = regexp.MustCompile(`: (i/o timeout|(unexpected )?EOF|connection reset by ` +
		`peer|connection timed out|broken pipe|use of closed network connection) from=\S+\s*$`)
)

// isGossipRejection reports whether a memberlist log line is about the content of a message, and
// not about overload or a broken connection.
func isGossipRejection(line string) bool {
	return !gossipOverloadPattern.MatchString(line) && !gossipDisconnectPattern.MatchString(line)
}

// Write implements io.Writer. It reports each line about a rejected message with the sender's
// address, and discards all other lines.
func (l gossipLog) Write(line []byte) (int, error) {
	if _, from, ok := strings.Cut(string(line), " from="); ok && isGossipRejection(string(line)) {
		from, _, _ = strings.Cut(strings.TrimSpace(from), " ")
		l.refused("gossip", peerAddr(from), fmt.Errorf("%w: %s", errGossip, bytes.TrimSpace(line)))
	}
	return len(line), nil
}

// stop leaves the gossip cluster and shuts memberlist down. The receiver is nil if the node has no
// gossip.
func (g *gossip) stop() {
	if g == nil {
		return
	}
	_ = g.list.Leave(time.Second) // The other witnesses notice the departure even if this fails.
	if err := g.list.Shutdown(); err != nil {
		g.node.opts.Log.Warn("the gossip service, which tracks which witnesses are alive, did not shut down cleanly",
			"err", err)
	}
}
