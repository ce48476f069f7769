package corosync

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/entry"
)

// Quorum is what the witnesses know of a corosync cluster: its sessions, and
// where the vote of the quorum device is. It is immutable.
//
// Selected is whom the algorithm wants, Partition who has been told so. They differ while the losers are being told, and
// only Partition is ever named in DNS.
type Quorum struct {
	Algorithm    vote.Algorithm  `json:"algorithm"`            // as the clients ask for it; it is not declared here
	TieBreaker   vote.TieBreaker `json:"tie_breaker"`          // the same for all nodes
	Nodes        []QuorumNode    `json:"nodes,omitempty"`      // by id: those that were ever connected
	Selected     []uint32        `json:"selected,omitempty"`   // what the last run that could decide selected
	Phase        string          `json:"phase,omitempty"`      // of the present run
	RoundIndex   uint64          `json:"run,omitempty"`        // index of the entry that began the present run
	Partition    []uint32        `json:"partition,omitempty"`  // nodes of the holder; nil while nobody has the vote
	SessionCount uint64          `json:"orders,omitempty"`     // sessions so far
	NoVoteReason string          `json:"not_voting,omitempty"` // why the device gives no full vote, once that was an alert
}

// The phases of a run. An ACK is sent in PhaseACK only.
const (
	PhaseIdle    = ""        // nobody is connected
	PhaseWaiting = "waiting" // the nodes do not agree on their memberships yet
	PhaseNACK    = "nack"    // those that lose are told first
	PhaseACK     = "ack"     // those that win have been told
)

// QuorumNode is one node of a corosync cluster.
type QuorumNode struct {
	ID       uint32         `json:"id"`                // corosync's nodeid; it need not be declared
	Session  *QuorumSession `json:"session,omitempty"` // nil = not connected
	LastVote vote.Vote      `json:"last,omitempty"`    // the last ACK or NACK that counts
	// MayCountACK says that the node may still count an ACK: it was sent one and has not
	// answered a NACK since, nor is its session known to be over for it.
	MayCountACK bool        `json:"may,omitempty"`
	SessionEnd  *SessionEnd `json:"gone,omitempty"`    // how its session ended, while MayCountACK
	Left        bool        `json:"left,omitempty"`    // it ended its session itself
	Quorate     bool        `json:"quorate,omitempty"` // what it last said of itself
	// LostVoteEpoch is the epoch with which it lost the vote to others; 0 = it did not,
	// or has been proven off since.
	LostVoteEpoch uint64       `json:"lost,omitempty"`
	FenceAttempts int          `json:"attempts,omitempty"` // power-offs that proved nothing
	RetryAt       entry.Time   `json:"retry_at,omitempty"` // no further attempt before
	TakeoverTimes []entry.Time `json:"swaps,omitempty"`    // when sessions of another address took over, lately
	// LastConns is the newest connection that the node had at each life of a witness. The
	// start of an older one that gets here late, or twice, is void.
	LastConns []LastConn `json:"past,omitempty"`

	LastRing        *RingRecord `json:"last_ring,omitempty"`
	SBD             *SBDRecord  `json:"sbd,omitempty"`
	SelfFencedIndex uint64      `json:"self_fenced,omitempty"` // entry that recorded its reset by SBD
	Unreachable     bool        `json:"unreachable,omitempty"` // its last session ended in silence
}

// LastConn is the newest connection of a node at one life of a witness.
type LastConn struct {
	Owner string `json:"owner"`
	Boot  uint64 `json:"boot"`
	Conn  uint64 `json:"conn"`
}

// maxPast bounds the lives of witnesses that are remembered for a node.
const maxPast = 8

// meet notes a connection, or says that it is not newer than one of before.
// Connections are numbered by each life of a witness, so numbers of different ones cannot be compared.
func (n *QuorumNode) meet(owner string, boot, conn uint64) bool {
	for i, p := range n.LastConns {
		if p.Owner != owner || p.Boot != boot {
			continue
		}
		if conn <= p.Conn {
			return false
		}
		n.LastConns = slices.Delete(slices.Clone(n.LastConns), i, i+1)
		break
	}
	n.LastConns = append(slices.Clone(n.LastConns), LastConn{owner, boot, conn})
	if len(n.LastConns) > maxPast {
		n.LastConns = n.LastConns[1:]
	}
	return true
}

// QuorumSession is one connection of a node's qdevice, wherever it ends.
type QuorumSession struct {
	Owner     string     `json:"owner"`          // the witness that has the connection
	Boot      uint64     `json:"boot"`           // the life of that witness
	Conn      uint64     `json:"conn"`           // its number there
	Index     uint64     `json:"index"`          // of the entry that made it
	Order     uint64     `json:"order"`          // in which the sessions of the cluster were made
	Since     entry.Time `json:"since"`          // cluster time of its start
	Wall      int64      `json:"wall"`           // Unix milliseconds of its start, for people
	Addr      string     `json:"addr"`           // of the client, with port
	TLS       bool       `json:"tls"`            // the connection is encrypted
	Verified  bool       `json:"verified"`       // its certificate names the cluster
	Heartbeat uint32     `json:"heartbeat"`      // ms
	KeepsVote bool       `json:"hold,omitempty"` // a proxy: its vote does not end with its connection
	LastOp    uint64     `json:"ops"`            // number of the last message that was applied

	// Stale: it took the place of another session, and nothing was heard on it
	// since. It may be the older of the two, whose start was late to get here.
	Stale bool `json:"stale,omitempty"`

	ConfigNodes          []uint32        `json:"config,omitempty"` // node ids in its corosync.conf
	ConfigVersion        uint64          `json:"config_version,omitempty"`
	Members              []uint32        `json:"members,omitempty"`     // node ids that it sees, itself included
	Ring                 vote.Ring       `json:"ring"`                  // names that membership; a client ignores a vote for another ring
	KeepActive           bool            `json:"keep_active,omitempty"` // keep_active_partition_tie_breaker of corosync-qdevice(8)
	Heuristics           vote.Heuristics `json:"heuristics,omitempty"`  // what counts: the newest of the next two
	MembershipHeuristics vote.Heuristics `json:"at_membership,omitempty"`
	RegularHeuristics    vote.Heuristics `json:"regular,omitempty"`

	WantedVote   vote.Vote `json:"want,omitempty"`     // of the present run
	Vote         vote.Vote `json:"vote,omitempty"`     // the last VOTE_INFO
	VoteSeq      uint32    `json:"vote_seq,omitempty"` // its number
	VoteRing     vote.Ring `json:"vote_ring"`          // the membership that it was decided for
	NACKAnswered bool      `json:"answered,omitempty"` // it was answered, if it was a NACK
	LastSent     vote.Vote `json:"said,omitempty"`     // the last vote of any message, for people
}

// SessionEnd says how the last session of a node ended that may still count an
// ACK. Its witnesses cannot know when the client noticed; the leader waits.
type SessionEnd struct {
	Index     uint64 `json:"index"` // of the entry that ended the session
	Cause     string `json:"cause"` // one of the constants below
	Heartbeat uint32 `json:"heartbeat"`
	// NoExpiry: no time makes the ACK void, since the client keeps it when it loses
	// the witnesses. Only a proof that the node is off does.
	NoExpiry bool `json:"sticky,omitempty"`
}

// How a session ended.
const (
	EndClosed  = "closed"  // the client ended it in good order; ffsplit has cast a NACK
	EndBroken  = "broken"  // the client's machine ended it without a goodbye: qdevice was killed
	EndDropped = "dropped" // the witness or the network ended it, and the client may not know yet
	EndExpired = "expired" // silent for longer than any client waits
	goneStale  = "stale"   // it took the place of another, and nothing was heard on it since
	goneHeld   = "held"    // a proxy lost its connection and takes the vote along
	gonePower  = "power"   // the node was proven off
)

// ACKLifetime returns how long after a session ended like that an ACK of it may still
// count, so that the leader waits longer.
// 0 means that it is over with the session. HB is the heartbeat, T corosync's quorum.device.timeout.
func (g *SessionEnd) ACKLifetime() time.Duration {
	hb := time.Duration(g.Heartbeat) * time.Millisecond
	switch g.Cause {
	case EndBroken: // a killed qdevice: votequorum drops its vote after T = 1.25 HB
		return hb*5/4 + goneMargin(hb)
	case EndDropped, goneStale:
		return 2*hb + goneMargin(hb)
	case goneHeld:
		return PeerTimeout(g.Heartbeat)
	}
	return 0
}

// IsStale says that the other session of the node may be the one that lives: its
// witness has to notice first, which takes it as long as it does without contact.
func (g *SessionEnd) IsStale() bool { return g.Cause == goneStale }

// goneMargin covers clocks of different speed, timers and the way of messages.
func goneMargin(hb time.Duration) time.Duration { return hb/50 + 250*time.Millisecond }

// SessionTimeout is how long the leader may miss reports of a session's witness,
// which answers echoes for at most contact after the last report that was
// acknowledged, before the client has surely given up: it does so after 2 HB.
func SessionTimeout(heartbeat uint32, contact time.Duration) time.Duration {
	hb := time.Duration(heartbeat) * time.Millisecond
	return 2*hb + contact + goneMargin(hb)
}

// PeerTimeout is how long a witness waits for a message of a client. Stock
// corosync-qnetd waits 1.5 HB, less than its client: that is how two sides come
// to be quorate. The margin covers a qdevice that was killed just before its next
// heartbeat, and whose end got lost: votequorum counts its vote for T = 1.25 HB.
func PeerTimeout(heartbeat uint32) time.Duration {
	hb := time.Duration(heartbeat) * time.Millisecond
	return hb*9/4 + goneMargin(hb)
}

// Node returns the node with an id, or nil.
func (q *Quorum) Node(id uint32) *QuorumNode {
	i, ok := slices.BinarySearchFunc(q.Nodes, id, func(n QuorumNode, id uint32) int { return int(int64(n.ID) - int64(id)) })
	if !ok {
		return nil
	}
	return &q.Nodes[i]
}

// clone returns a copy that may be changed.
// Sessions are copied too; their slices, and Gone, are shared and have to be replaced.
func (q *Quorum) clone() *Quorum {
	out := *q
	out.Nodes = slices.Clone(q.Nodes)
	for i := range out.Nodes {
		if s := out.Nodes[i].Session; s != nil {
			c := *s
			out.Nodes[i].Session = &c
		}
	}
	return &out
}

// grow returns the node with an id, added if need be.
// Pointers to other nodes are void afterwards.
func (q *Quorum) grow(id uint32) *QuorumNode {
	i, ok := slices.BinarySearchFunc(q.Nodes, id, func(n QuorumNode, id uint32) int { return int(int64(n.ID) - int64(id)) })
	if !ok {
		q.Nodes = slices.Insert(q.Nodes, i, QuorumNode{ID: id})
	}
	return &q.Nodes[i]
}

// ConnectedNodes returns the connected nodes in the order of their sessions.
// The stock server walks its clients in that order, and some ties go by it.
func (q *Quorum) ConnectedNodes() []*QuorumNode {
	var out []*QuorumNode
	for i := range q.Nodes {
		if q.Nodes[i].Session != nil {
			out = append(out, &q.Nodes[i])
		}
	}
	slices.SortFunc(out, func(a, b *QuorumNode) int {
		return int(int64(a.Session.Order) - int64(b.Session.Order))
	})
	return out
}

// Ballot returns what the algorithm decides on.
// Nodes that are not connected have no say, though they may still count an ACK: advance waits for those.
func (q *Quorum) Ballot() *vote.Ballot {
	b := &vote.Ballot{Algorithm: q.Algorithm, TieBreaker: q.TieBreaker, Selected: q.Selected}
	for _, n := range q.ConnectedNodes() {
		s := n.Session
		b.Clients = append(b.Clients, vote.Client{
			ID: n.ID, ConfigNodes: s.ConfigNodes, Members: s.Members, Ring: s.Ring, Heuristics: s.Heuristics, KeepActive: s.KeepActive, LastVote: n.LastVote,
		})
	}
	return b
}

// WithdrawingNodes lists the nodes outside the wanted partition that must answer a
// NACK, or be surely gone, before anybody gets an ACK.
// A NACK that was sent is not enough: until it is answered, corosync there may count the vote.
func (q *Quorum) WithdrawingNodes() []*QuorumNode {
	var out []*QuorumNode
	for i := range q.Nodes {
		n := &q.Nodes[i]
		s := n.Session
		told := s != nil && s.WantedVote == vote.NACK && (s.Vote != vote.NACK || !s.NACKAnswered)
		if told || n.MayCountACK && (s == nil || s.WantedVote != vote.ACK) {
			out = append(out, n)
		}
	}
	return out
}

// counted names a node that may count an ACK, or "".
func (q *Quorum) counted() string {
	for i := range q.Nodes {
		if q.Nodes[i].MayCountACK {
			return fmt.Sprintf("node %d", q.Nodes[i].ID)
		}
	}
	return ""
}

// declared follows a new declaration: one that is free of wait_for_all lets time
// end what only a proof could before. Another algorithm, which the nodes that are
// connected have come to use, says nothing of those that are gone.
func (q *Quorum) declared(spec *cluster.ClusterSpec) {
	for i := range q.Nodes {
		if n := &q.Nodes[i]; n.SessionEnd != nil && q.Algorithm == vote.LMS && !ackWithoutExpiry(spec, vote.LMS) {
			g := *n.SessionEnd
			g.NoExpiry = false
			n.SessionEnd = &g
		}
	}
}

// defaultHeartbeat is corosync's own quorum.device.timeout, in ms.
const defaultHeartbeat = 10_000

// restored returns the vote as if the connections of all nodes had just been
// dropped: each may count an ACK of before, until it answers, or its client has
// surely given up, or it is proven off.
// Its declared members count, and not the nodes of the old state: others may have been given an ACK since.
func (q *Quorum) restored(spec *cluster.ClusterSpec, index uint64) *Quorum {
	next := &Quorum{Algorithm: q.Algorithm, TieBreaker: q.TieBreaker, SessionCount: q.SessionCount}
	slowest := uint32(defaultHeartbeat)
	for i := range q.Nodes {
		if s, g := q.Nodes[i].Session, q.Nodes[i].SessionEnd; s != nil {
			slowest = max(slowest, s.Heartbeat)
		} else if g != nil {
			slowest = max(slowest, g.Heartbeat)
		}
	}
	sticky := ackWithoutExpiry(spec, q.Algorithm) || q.Algorithm == vote.Test
	for i := range spec.Members {
		n := next.grow(spec.Members[i].NodeID)
		n.MayCountACK, n.SessionEnd = true, &SessionEnd{Index: index, Cause: EndDropped, Heartbeat: slowest, NoExpiry: sticky}
	}
	return next
}
