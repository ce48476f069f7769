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

// gossip is a memberlist. What it says is shown to people and decides nothing:
// its key is shared, so any witness could speak for any other.
type gossip struct {
	list *memberlist.Memberlist
	node *Node
}

// hints posts what memberlist reports; it never acts on the library's goroutine.
type hints struct{ peers *peerTable }

var _ memberlist.EventDelegate = hints{}

// NotifyJoin implements memberlist.EventDelegate.
func (h hints) NotifyJoin(m *memberlist.Node) { h.peers.hint(m.Name, true) }

// NotifyLeave implements memberlist.EventDelegate.
func (h hints) NotifyLeave(m *memberlist.Node) { h.peers.hint(m.Name, false) }

// NotifyUpdate implements memberlist.EventDelegate.
func (h hints) NotifyUpdate(*memberlist.Node) {}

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

// startGossip starts a memberlist if one is configured; nil means none.
func (n *Node) startGossip(ctx context.Context) (*gossip, error) {
	if n.opts.GossipListen == "" {
		return nil, nil
	}
	host, port, err := net.SplitHostPort(n.opts.GossipListen)
	if err != nil {
		return nil, fmt.Errorf("invalid gossip address %q: %w", n.opts.GossipListen, err)
	}
	cfg := memberlist.DefaultLANConfig()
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
	cfg.Events = hints{n.peers}
	cfg.TCPTimeout = gossipTime
	cfg.DeadNodeReclaimTime = time.Nanosecond // a witness that was killed may come back at another address
	cfg.LogOutput = gossipLog{n.opts.OnConnRejected}
	list, err := memberlist.Create(cfg)
	if err != nil {
		return nil, fmt.Errorf("cannot listen for gossip from the other witnesses on %s. "+
			"Check `peer.gossip` in witnessd.yaml. Cause: %w", n.opts.GossipListen, err)
	}
	if len(n.opts.GossipSeeds) > 0 {
		if _, err := list.Join(n.opts.GossipSeeds); err != nil {
			n.opts.Log.Info("no other witness has responded on its gossip port yet", "err", err)
		}
	}
	g := &gossip{list: list, node: n}
	n.background.start(func() { panics.Loop(ctx, func() { g.follow(ctx) }) })
	return g, nil
}

// MetaGossip is the key in [Options.Meta] of the gossip address of a witness, at
// which the others look for it.
const MetaGossip = "gossip"

const (
	gossipTime  = 2 * time.Second  // for one connection
	gossipEvery = 10 * time.Second // to look for witnesses that gossip does not know
)

// follow finds the gossip of witnesses that join later.
func (g *gossip) follow(ctx context.Context) {
	for retry.Sleep(ctx, gossipEvery) {
		for _, m := range g.node.Witnesses() {
			if addr := m.Meta[MetaGossip]; addr != "" && !m.GossipAlive {
				_, _ = g.list.Join([]string{addr}) // it stays unknown, as a hint may
			}
		}
	}
}

// gossipLog takes the log of memberlist, which is the only place where it tells of
// messages that it refuses.
type gossipLog struct {
	refused func(port string, remote net.Addr, err error)
}

var errGossip = errors.New("a message on the gossip port was rejected")

// How memberlist words what happens to a witness too, when one of the two is slow or gone: the
// beginnings of lines, and the ends of errors.
var (
	gossipBusy = regexp.MustCompile(`^[^\[]*\[(DEBUG\]|\w+\] memberlist: (handler queue full|Failed to (send|forward|push) ))`)
	gossipCut  = regexp.MustCompile(`: (i/o timeout|(unexpected )?EOF|connection reset by peer|connection timed out|broken pipe|use of closed network connection) from=\S+\s*$`)
)

// refusesGossip says whether a line is about what somebody has sent, and not about how it travelled.
func refusesGossip(line string) bool {
	return !gossipBusy.MatchString(line) && !gossipCut.MatchString(line)
}

// Write implements io.Writer.
func (l gossipLog) Write(line []byte) (int, error) {
	if _, from, ok := strings.Cut(string(line), " from="); ok && refusesGossip(string(line)) {
		from, _, _ = strings.Cut(strings.TrimSpace(from), " ")
		l.refused("gossip", peerAddr(from), fmt.Errorf("%w: %s", errGossip, bytes.TrimSpace(line)))
	}
	return len(line), nil
}

// stop may be called on nil, which is a node without gossip.
func (g *gossip) stop() {
	if g == nil {
		return
	}
	_ = g.list.Leave(time.Second) // the others notice anyway
	if err := g.list.Shutdown(); err != nil {
		g.node.opts.Log.Warn("the gossip service, which tracks which witnesses are alive, did not shut down cleanly", "err", err)
	}
}
