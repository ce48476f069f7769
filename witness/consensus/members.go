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

// Witness is one witness of the cluster.
type Witness struct {
	Name         string
	ID           uint64 // FNV-64a of the name
	PeerAddr     string
	Meta         map[string]string // what it says about itself; remembered across restarts
	Voter        bool
	LastContact  time.Time                // last direct contact; zero = none since this process started
	FeatureLevel int                      // feature level that its version knows; 0 = not heard yet
	RTT          map[string]time.Duration // shortest round trips that it measured lately, by witness
	GossipAlive  bool                     // gossip believes it alive: a hint, never a reason
	Impaired     *health.Impairment       // why it cannot be relied on, though it may answer; nil = it can, or nobody knows
}

// MemberID returns the numeric identity of this node.
func (n *Node) MemberID() uint64 { return MemberIDOf(n.opts.Name) }

// Witnesses returns the witnesses of the cluster by name; before the first
// contact, the initial peers.
func (n *Node) Witnesses() []Witness {
	var out []Witness
	for _, s := range n.servers() {
		m := Witness{Name: string(s.ID), ID: MemberIDOf(string(s.ID)), PeerAddr: string(s.Address), Voter: s.Suffrage == raft.Voter}
		if m.Name == n.opts.Name {
			m.Meta, m.LastContact, m.GossipAlive, m.FeatureLevel, m.RTT = maps.Clone(n.opts.Meta), time.Now(), true, n.level(), n.rtts.shortest()
		} else {
			p := n.peers.get(m.Name)
			m.Meta, m.LastContact, m.GossipAlive, m.FeatureLevel, m.RTT = p.Meta, p.heard, p.alive, p.level, p.rtt
		}
		m.Impaired = n.impairment(m.Name, m.PeerAddr)
		out = append(out, m)
	}
	slices.SortFunc(out, func(a, b Witness) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// servers returns the present membership, or the initial one.
//
// It is the latest in the log, committed or not, as Raft uses it (thesis 4.1). Before Raft
// runs it is what the disk has, so that the rollback check knows whom to ask.
func (n *Node) servers() []raft.Server {
	if r := n.rt(); r != nil {
		if s := r.GetConfiguration().Configuration().Servers; len(s) > 0 {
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

// initialServers sorts by name: every founder writes this as entry 1 of its own log, and
// those have to be equal.
func initialServers(peers map[string]string) []raft.Server {
	var out []raft.Server
	for _, name := range slices.Sorted(maps.Keys(peers)) {
		out = append(out, raft.Server{ID: raft.ServerID(name), Address: raft.ServerAddress(peers[name])})
	}
	return out
}

// nameAt is for Raft, which dials addresses, while handshake and certificate go by name.
func (n *Node) nameAt(addr string) string {
	for _, s := range n.servers() {
		if string(s.Address) == addr {
			return string(s.ID)
		}
	}
	return ""
}

func (n *Node) addressOf(name string) (string, bool) {
	for _, s := range n.servers() {
		if string(s.ID) == name {
			return string(s.Address), true
		}
	}
	return "", false
}

// TransferLeadership makes the named voter the leader, or any if name is empty.
func (n *Node) TransferLeadership(ctx context.Context, name string) error {
	before, _ := n.Leader()
	err := n.askMember(ctx, memberRequest{Op: opTransfer, Change: membership.Change{Name: name}}, nil)
	// The leader that was asked may be gone before it can answer: then see who came.
	for giveUp := time.Now().Add(leaderWait); err != nil && time.Now().Before(giveUp); {
		now, _ := n.Leader()
		if now != "" && (now == name || name == "" && now != before) {
			return nil
		}
		if entry.ErrorCode(err) != entry.CodeNoQuorum || !retry.Sleep(ctx, retryPause) {
			break
		}
	}
	return err
}

// transfer brings the successor's log up to date and has it stand at once (thesis 3.10);
// without a name Raft takes the voter that is furthest. Proposals are refused meanwhile.
func (n *Node) transfer(ctx context.Context, r *raft.Raft, name string) error {
	if name == n.opts.Name {
		return nil
	}
	if name == "" {
		return memberError(n.await(ctx, r.LeadershipTransfer()))
	}
	addr, ok := n.addressOf(name)
	if !ok {
		return &entry.Error{Code: entry.CodeNotFound, Msg: fmt.Sprintf("there is no witness named %q", name)}
	}
	return memberError(n.await(ctx, r.LeadershipTransferToServer(raft.ServerID(name), raft.ServerAddress(addr))))
}

// memberError does not say that a change has failed: its entry may be in the log.
func memberError(err error) error {
	if err == nil {
		return nil
	}
	return asNoQuorum(err, "the change to the witness cluster may or may not have been applied. "+
		"Check `witnessctl witness list` before you repeat the change. Cause: %v", err)
}
