package consensus

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/membership"
)

// Witness describes one witness of the cluster, as this node sees it.
type Witness struct {
	Name     string
	ID       uint64 // ID is the FNV-64a hash of the name. See MemberIDOf.
	PeerAddr string
	// Meta is the metadata that the witness publishes. It is remembered across restarts.
	Meta  map[string]string
	Voter bool
	// LastContact is the last direct contact, or zero if there was none since this process started.
	LastContact time.Time
	// FeatureLevel is the highest feature level that the witness supports, or 0 if it has not been
	// heard yet.
	FeatureLevel int
	// RTT holds the shortest round-trip times that the witness has recently measured, by peer.
	RTT map[string]time.Duration
	// GossipAlive is set if gossip considers the witness alive. It is a hint, and never the basis
	// of a decision.
	GossipAlive bool
	// Impaired says why the witness cannot be relied on, although it may respond. It is nil if no
	// problem is known.
	Impaired *health.Impairment
}

// MemberID returns the numeric ID of this witness in the etcd API.
func (n *Node) MemberID() uint64 { return MemberIDOf(n.opts.Name) }

// Witnesses returns the witnesses of the cluster, sorted by name. Before the node has a Raft
// configuration, it returns the initial peers.
func (n *Node) Witnesses() []Witness {
	var out []Witness
	for _, server := range n.raftServers() {
		info := Witness{
			Name:     string(server.ID),
			ID:       MemberIDOf(string(server.ID)),
			PeerAddr: string(server.Address),
			Voter:    server.Suffrage == raft.Voter,
		}
		if info.Name == n.opts.Name {
			info.Meta = maps.Clone(n.opts.Meta)
			info.LastContact = time.Now()
			info.GossipAlive = true
			info.FeatureLevel = n.supportedFeatureLevel()
			info.RTT = n.rtts.shortestByPeer()
		} else {
			peer := n.peers.get(info.Name)
			info.Meta = peer.Meta
			info.LastContact = peer.lastHello
			info.GossipAlive = peer.gossipAlive
			info.FeatureLevel = peer.level
			info.RTT = peer.rtt
		}
		info.Impaired = n.impairmentOf(info.Name, info.PeerAddr)
		out = append(out, info)
	}
	slices.SortFunc(out, func(a, b Witness) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// raftServers returns the servers of the latest Raft configuration in the log, committed or not,
// which is the one that Raft uses (Raft thesis 4.1). Before Raft has started, it returns the
// configuration on disk, so that the rollback check knows which peers to query. If there is none,
// it returns the initial peers.
func (n *Node) raftServers() []raft.Server {
	if raftNode := n.runningRaft(); raftNode != nil {
		if s := raftNode.GetConfiguration().Configuration().Servers; len(s) > 0 {
			return s
		}
	}
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	if len(n.guard.servers) > 0 {
		return n.guard.servers
	}
	return initialServers(n.opts.Peers)
}

// initialServers returns the initial peers as voters, sorted by name. Every initial witness writes
// this list as entry 1 of its own log, and those entries must be identical.
func initialServers(peers map[string]string) []raft.Server {
	var out []raft.Server
	for _, name := range slices.Sorted(maps.Keys(peers)) {
		out = append(out, raft.Server{ID: raft.ServerID(name), Address: raft.ServerAddress(peers[name])})
	}
	return out
}

// nameAt returns the name of the witness at addr, or "". Raft dials addresses, whereas handshakes
// and certificates use names.
func (n *Node) nameAt(addr string) string {
	for _, s := range n.raftServers() {
		if string(s.Address) == addr {
			return string(s.ID)
		}
	}
	return ""
}

// addressOf returns the address of the named witness in the Raft configuration, and whether the
// witness is in it.
func (n *Node) addressOf(name string) (string, bool) {
	for _, s := range n.raftServers() {
		if string(s.ID) == name {
			return string(s.Address), true
		}
	}
	return "", false
}

// TransferLeadership makes the named voter the Raft leader. If name is empty, Raft chooses the
// successor.
func (n *Node) TransferLeadership(ctx context.Context, name string) error {
	before, _ := n.Leader()
	err := n.sendMembershipRequest(ctx, memberRequest{Op: opTransfer, Change: membership.Change{Name: name}}, nil)
	// The old leader may be gone before it can respond. After a no-quorum error, wait briefly to
	// see whether the transfer has happened anyway.
	for giveUp := time.Now().Add(leaderWait); err != nil && time.Now().Before(giveUp); {
		current, _ := n.Leader()
		isWantedLeader := current == name || name == "" && current != before
		if current != "" && isWantedLeader {
			return nil
		}
		if entry.ErrorCode(err) != entry.CodeNoQuorum || !retry.Sleep(ctx, retryPause) {
			break
		}
	}
	return err
}

// transferLeadershipTo runs on the leader. It brings the log of the named successor up to date, and
// makes it start an election immediately (Raft thesis 3.10). If name is empty, Raft chooses the
// voter with the most recent log. Proposals are rejected during the transfer.
func (n *Node) transferLeadershipTo(ctx context.Context, raftNode *raft.Raft, name string) error {
	if name == n.opts.Name {
		return nil
	}
	if lead := n.leadership.Load(); lead != nil {
		lead.transfers.Add(1)
		defer n.background.start(func() { n.awaitEndOfTransfer(lead, raftNode) })
	}
	if name == "" {
		return transferError(n.awaitFuture(ctx, raftNode.LeadershipTransfer()))
	}
	addr, ok := n.addressOf(name)
	if !ok {
		return &entry.Error{Code: entry.CodeNotFound, Msg: fmt.Sprintf("there is no witness named %q", name)}
	}
	future := raftNode.LeadershipTransferToServer(raft.ServerID(name), raft.ServerAddress(addr))
	return transferError(n.awaitFuture(ctx, future))
}

// awaitEndOfTransfer stops counting a transfer once Raft accepts writes again. Raft can report the
// failure of a transfer before it has stopped working on that transfer.
func (n *Node) awaitEndOfTransfer(lead *leadership, raftNode *raft.Raft) {
	for retry.Sleep(lead.ctx, n.opts.HeartbeatTimeout) {
		if n.awaitFuture(lead.ctx, raftNode.Barrier(0)) == nil {
			lead.transfers.Add(-1)
			return
		}
	}
}

// transferError converts an error from a leadership transfer into a no-quorum error, and returns
// nil for nil.
func transferError(err error) error {
	if err == nil {
		return nil
	}
	return asNoQuorum(err, "the transfer of the Raft leadership was not confirmed. `witnessctl witness list` shows "+
		"the current leader. Cause: %v", err)
}

// uncertainChangeError converts an error from a membership change into a no-quorum error, and
// returns nil for nil. The message says that the outcome is unknown, because the entry may already
// be in the log.
func uncertainChangeError(err error) error {
	if err == nil {
		return nil
	}
	return asNoQuorum(err, "the change to the witness cluster may or may not have been applied. "+
		"Check `witnessctl witness list` before you repeat the change. Cause: %v", err)
}
