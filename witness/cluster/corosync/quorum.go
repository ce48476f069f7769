package corosync

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/entry"
)

// Quorum is the replicated state of a corosync cluster: the sessions of its nodes, and the
// partition that has the vote of the quorum device. An ACK gives the vote to a node, and a NACK
// withdraws it. A stored Quorum is immutable.
//
// Selected is the partition that the algorithm has chosen, and Partition is the one that has been
// given the vote. The two differ while the vote is withdrawn from the losing nodes. DNS only ever
// names Partition.
type Quorum struct {
	// Algorithm is requested by the clients. It is not part of the witnesses' configuration.
	Algorithm  vote.Algorithm  `json:"algorithm"`
	TieBreaker vote.TieBreaker `json:"tie_breaker"` // TieBreaker must be the same for all nodes.
	// Nodes holds the nodes that have ever connected, sorted by ID.
	Nodes []QuorumNode `json:"nodes,omitempty"`
	// Selected holds the node IDs chosen by the last round that reached a decision.
	Selected []uint32 `json:"selected,omitempty"`
	Phase    string   `json:"phase,omitempty"` // Phase is the phase of the current round.
	// RoundIndex is the index of the log entry that started the current round.
	RoundIndex uint64 `json:"run,omitempty"`
	// Partition holds the IDs of the nodes that have the vote, or nil if no partition has it.
	Partition []uint32 `json:"partition,omitempty"`
	// SessionCount is the number of sessions created so far.
	SessionCount uint64 `json:"orders,omitempty"`
	// NoVoteReason is the text of the active alert that the device does not vote for all nodes.
	NoVoteReason string `json:"not_voting,omitempty"`
}

// These are the phases of a voting round. An ACK is sent only in PhaseACK.
const (
	PhaseIdle    = ""        // No node is connected.
	PhaseWaiting = "waiting" // The nodes do not agree on their memberships yet.
	PhaseNACK    = "nack"    // The vote is being withdrawn from the losing nodes.
	PhaseACK     = "ack"     // The winning nodes have been given the vote.
)

// QuorumNode is one node of a corosync cluster.
type QuorumNode struct {
	// ID is corosync's nodeid. The node need not be a configured member.
	ID      uint32         `json:"id"`
	Session *QuorumSession `json:"session,omitempty"` // Session is nil while the node is not connected.
	// LastVote is the last ACK or NACK that was not transient.
	LastVote vote.Vote `json:"last,omitempty"`
	// MayCountACK is set while the node may still count an ACK toward its quorum. The node was sent
	// an ACK, has not answered a NACK since, and is not known to have given up its session.
	MayCountACK bool `json:"may,omitempty"`
	// SessionEnd is set while the node is disconnected and MayCountACK is set.
	SessionEnd *SessionEnd `json:"gone,omitempty"`
	// Left is set if the node disconnected or left the cluster gracefully.
	Left bool `json:"left,omitempty"`
	// Quorate is the quorum state that the node last reported.
	Quorate bool `json:"quorate,omitempty"`
	// LostContact is set if the node had just lost contact with the witnesses when the partition
	// with the vote split. It is an input of the algorithm until the node's next ACK.
	LostContact bool `json:"lost_contact,omitempty"`
	// LostVoteEpoch is the cluster epoch in which the node lost the vote to another partition. It
	// is 0 if the node has not lost the vote, or has been confirmed off since.
	LostVoteEpoch uint64 `json:"lost,omitempty"`
	FenceAttempts int    `json:"attempts,omitempty"` // FenceAttempts counts the unconfirmed power-offs.
	// RetryAt is the earliest cluster time for the next power-off.
	RetryAt entry.Time `json:"retry_at,omitempty"`
	// TakeoverTimes holds the recent times at which a connection from another address replaced the
	// session.
	TakeoverTimes []entry.Time `json:"swaps,omitempty"`
	// LastConns holds the node's newest connection to each witness process. It lets the state
	// reject an INIT that arrives late or twice.
	LastConns []LastConn `json:"past,omitempty"`

	LastRing *RingRecord `json:"last_ring,omitempty"`
	SBD      *SBDRecord  `json:"sbd,omitempty"`
	// SelfFencedIndex is the index of the log entry that recorded the node's reset by SBD.
	SelfFencedIndex uint64 `json:"self_fenced,omitempty"`
	// Unreachable is set if the last session ended without a close by the node and without fencing.
	Unreachable bool `json:"unreachable,omitempty"`
}

// LastConn is the newest connection of a node to one witness process. Owner is the witness, and
// Boot identifies the process.
type LastConn struct {
	Owner string `json:"owner"`
	Boot  uint64 `json:"boot"`
	Conn  uint64 `json:"conn"`
}

// maxLastConns limits the number of witness processes that are remembered for a node.
const maxLastConns = 8

// recordConnIfNewer records a connection and returns true, unless the node has already made the
// same or a later connection to that witness process. Each process numbers its own connections, so
// the numbers of different processes cannot be compared.
func (n *QuorumNode) recordConnIfNewer(owner string, boot, conn uint64) bool {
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
	if len(n.LastConns) > maxLastConns {
		n.LastConns = n.LastConns[1:]
	}
	return true
}

// QuorumSession is one connection from a node's corosync-qdevice to any of the witnesses.
type QuorumSession struct {
	Owner     string     `json:"owner"`     // Owner is the witness that has the connection.
	Boot      uint64     `json:"boot"`      // Boot identifies the process of that witness.
	Conn      uint64     `json:"conn"`      // Conn is the number of the connection in that process.
	Index     uint64     `json:"index"`     // Index is the index of the log entry that created the session.
	Order     uint64     `json:"order"`     // Order numbers the cluster's sessions in order of creation.
	Since     entry.Time `json:"since"`     // Since is the cluster time at which the session started.
	Wall      int64      `json:"wall"`      // Wall is the start time in Unix milliseconds, for display.
	Addr      string     `json:"addr"`      // Addr is the client's address and port.
	TLS       bool       `json:"tls"`       // TLS is set if the connection is encrypted.
	Verified  bool       `json:"verified"`  // Verified is set if the client's certificate names the cluster.
	Heartbeat uint32     `json:"heartbeat"` // Heartbeat is the heartbeat interval in milliseconds.
	// KeepsVote is set for a qdevice proxy, whose vote outlives its connection.
	KeepsVote bool   `json:"hold,omitempty"`
	LastOp    uint64 `json:"ops"` // LastOp is the number of the last applied message.

	// Stale is set if this session replaced another one and has carried no message since. It may
	// really be the older of the two, if its INIT reached the log late.
	Stale bool `json:"stale,omitempty"`

	// ConfigNodes holds the node IDs in the node's corosync.conf.
	ConfigNodes   []uint32 `json:"config,omitempty"`
	ConfigVersion uint64   `json:"config_version,omitempty"`
	// Members holds the node IDs in the node's membership, including its own.
	Members []uint32 `json:"members,omitempty"`
	// Ring identifies that membership. A client ignores a vote for another ring.
	Ring vote.Ring `json:"ring"`
	// KeepActive is keep_active_partition_tie_breaker of corosync-qdevice(8).
	KeepActive bool `json:"keep_active,omitempty"`
	// Heuristics is the newer of MembershipHeuristics and RegularHeuristics. The algorithms use
	// only this value.
	Heuristics           vote.Heuristics `json:"heuristics,omitempty"`
	MembershipHeuristics vote.Heuristics `json:"at_membership,omitempty"`
	RegularHeuristics    vote.Heuristics `json:"regular,omitempty"`

	// WantedVote is the result of the current round for this node. An ACK may still be held back.
	WantedVote vote.Vote `json:"want,omitempty"`
	// Vote is the last vote that was assigned for a VOTE_INFO message.
	Vote     vote.Vote `json:"vote,omitempty"`
	VoteSeq  uint32    `json:"vote_seq,omitempty"` // VoteSeq is the sequence number of Vote.
	VoteRing vote.Ring `json:"vote_ring"`          // VoteRing is the ring for which Vote was decided.
	// NACKAnswered is set if Vote is a NACK that the client has confirmed.
	NACKAnswered bool      `json:"answered,omitempty"`
	LastSent     vote.Vote `json:"said,omitempty"` // LastSent is the last vote in any message, for display.
}

// usesConn reports whether the session belongs to the given connection of a witness process.
func (s *QuorumSession) usesConn(owner string, boot, conn uint64) bool {
	return s.Owner == owner && s.Boot == boot && s.Conn == conn
}

// SessionEnd records how the last session of a node ended, while that node may still count an ACK.
// The witnesses cannot know when the client noticed the end, so the Raft leader waits for
// ACKLifetime.
type SessionEnd struct {
	Index     uint64 `json:"index"` // Index is the index of the log entry that ended the session.
	Cause     string `json:"cause"` // Cause is one of the constants below.
	Heartbeat uint32 `json:"heartbeat"`
	// NoExpiry is set if the client keeps its ACK after losing the witnesses. No timeout ends such
	// an ACK, so the node must be confirmed off.
	NoExpiry bool `json:"sticky,omitempty"`
}

// These are the causes for the end of a session.
const (
	EndClosed    = "closed"  // The client closed gracefully. With ffsplit, it has cast a NACK.
	EndBroken    = "broken"  // The client's host closed without a shutdown: qdevice was killed.
	EndDropped   = "dropped" // The witness or the network ended it. The client may not know yet.
	EndExpired   = "expired" // The session was idle for longer than any client waits.
	endStale     = "stale"   // The session replaced another one, and carried no message.
	endProxyLost = "held"    // A qdevice proxy lost its connection, and keeps the vote.
	endFenced    = "power"   // The node was confirmed off.
)

// ACKLifetime returns how long the node may still count its ACK after the session has ended. The
// Raft leader must wait longer than this before another partition gets the vote. A result of 0
// means that the ACK ended with the session.
func (end *SessionEnd) ACKLifetime() time.Duration {
	hb := time.Duration(end.Heartbeat) * time.Millisecond
	switch end.Cause {
	// After qdevice is killed, votequorum drops its vote after quorum.device.timeout, which is 1.25
	// heartbeat intervals.
	case EndBroken:
		return hb*5/4 + timingMargin(hb)
	case EndDropped, endStale:
		return 2*hb + timingMargin(hb)
	case endProxyLost:
		return PeerTimeout(end.Heartbeat)
	}
	return 0
}

// IsStale reports whether the node may still be using the session that the ended one replaced. The
// witness of that session has to notice the replacement first, which can take as long as its
// contact timeout.
func (end *SessionEnd) IsStale() bool { return end.Cause == endStale }

// timingMargin returns the safety margin for the heartbeat interval hb. It covers clock drift,
// timer delays and message latency.
func timingMargin(hb time.Duration) time.Duration { return hb/50 + 250*time.Millisecond }

// SessionTimeout returns how long the Raft leader must miss the reports of a session's witness
// before the client has certainly given up its vote. The witness answers heartbeats for at most
// contact after its last acknowledged report, and the client gives up two heartbeat intervals
// later. The heartbeat interval is in milliseconds.
func SessionTimeout(heartbeat uint32, contact time.Duration) time.Duration {
	hb := time.Duration(heartbeat) * time.Millisecond
	return 2*hb + contact + timingMargin(hb)
}

// PeerTimeout returns how long a witness waits for a message from a client whose heartbeat interval
// (HB) is given in milliseconds.
//
// Upstream corosync-qnetd waits only 1.5 HB, which is less than its client waits, so two partitions
// can be quorate at once. This timeout also covers a qdevice that was killed just before its next
// heartbeat and whose disconnect was lost: votequorum counts its vote for another 1.25 HB
// (quorum.device.timeout).
func PeerTimeout(heartbeat uint32) time.Duration {
	hb := time.Duration(heartbeat) * time.Millisecond
	return hb*9/4 + timingMargin(hb)
}

// Node returns the node with the given ID, or nil.
func (q *Quorum) Node(id uint32) *QuorumNode {
	i, ok := q.searchNode(id)
	if !ok {
		return nil
	}
	return &q.Nodes[i]
}

// searchNode returns the position of a node in the sorted q.Nodes, and whether the node exists. For
// a missing node, the position is where it would be inserted.
func (q *Quorum) searchNode(id uint32) (int, bool) {
	return slices.BinarySearchFunc(q.Nodes, id, func(n QuorumNode, id uint32) int {
		return int(int64(n.ID) - int64(id))
	})
}

// clone returns a copy whose nodes and sessions may be modified. Their slices and other records,
// such as SessionEnd, are shared with the original, and must be replaced instead of modified.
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

// ensureNode returns the node with the given ID, and adds it if necessary. Adding a node
// invalidates all pointers to other nodes.
func (q *Quorum) ensureNode(id uint32) *QuorumNode {
	i, ok := q.searchNode(id)
	if !ok {
		q.Nodes = slices.Insert(q.Nodes, i, QuorumNode{ID: id})
	}
	return &q.Nodes[i]
}

// ConnectedNodes returns the connected nodes, oldest session first. Upstream corosync-qnetd visits
// its clients in this order, and the order decides some ties.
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

// Ballot returns the input for the voting algorithm. It omits disconnected nodes. Those may still
// count an ACK, so advanceRound waits for them separately.
func (q *Quorum) Ballot() *vote.Ballot {
	b := &vote.Ballot{Algorithm: q.Algorithm, TieBreaker: q.TieBreaker, Selected: q.Selected}
	for _, n := range q.ConnectedNodes() {
		s := n.Session
		b.Clients = append(b.Clients, vote.Client{
			ID:          n.ID,
			ConfigNodes: s.ConfigNodes,
			Members:     s.Members,
			Ring:        s.Ring,
			Heuristics:  s.Heuristics,
			KeepActive:  s.KeepActive,
			LastVote:    n.LastVote,
			LostContact: n.LostContact,
		})
	}
	return b
}

// WithdrawingNodes returns the nodes that block the ACKs of the current round. Each of them must
// first answer a NACK, or must certainly have given up its ACK.
//
// Sending a NACK is not enough: until the node answers, its corosync may still count the vote, and
// two partitions could be quorate at once.
func (q *Quorum) WithdrawingNodes() []*QuorumNode {
	var out []*QuorumNode
	for i := range q.Nodes {
		n := &q.Nodes[i]
		isConnectedWinner := n.Session != nil && n.Session.WantedVote == vote.ACK
		if n.awaitsNACKAnswer() || (n.MayCountACK && !isConnectedWinner) {
			out = append(out, n)
		}
	}
	return out
}

// awaitsNACKAnswer reports whether the node is connected, has lost the current round, and has not
// confirmed its NACK yet.
func (n *QuorumNode) awaitsNACKAnswer() bool {
	session := n.Session
	if session == nil || session.WantedVote != vote.NACK {
		return false
	}
	return session.Vote != vote.NACK || !session.NACKAnswered
}

// nodeThatMayCountACK returns a label such as "node 2" for the first node that may still count an
// ACK, or "" if there is none.
func (q *Quorum) nodeThatMayCountACK() string {
	for i := range q.Nodes {
		if q.Nodes[i].MayCountACK {
			return fmt.Sprintf("node %d", q.Nodes[i].ID)
		}
	}
	return ""
}

// defaultHeartbeat is corosync's default quorum.device.timeout in milliseconds.
const defaultHeartbeat = 10_000

// afterRestore returns the state to use after a restore from a backup, as if all connections had
// just been dropped in the log entry index. Every node may count an earlier ACK until it answers a
// NACK, its client has certainly given up, or it is confirmed off. This applies to all configured
// members and not to the nodes in the backup, because other nodes may have been given an ACK since.
func (q *Quorum) afterRestore(spec *cluster.ClusterSpec, index uint64) *Quorum {
	next := &Quorum{Algorithm: q.Algorithm, TieBreaker: q.TieBreaker, SessionCount: q.SessionCount}
	slowest := uint32(defaultHeartbeat)
	for i := range q.Nodes {
		if s, end := q.Nodes[i].Session, q.Nodes[i].SessionEnd; s != nil {
			slowest = max(slowest, s.Heartbeat)
		} else if end != nil {
			slowest = max(slowest, end.Heartbeat)
		}
	}
	noExpiry := ackWithoutExpiry(spec, q.Algorithm) || q.Algorithm == vote.Test
	for i := range spec.Members {
		n := next.ensureNode(spec.Members[i].NodeID)
		n.MayCountACK = true
		n.SessionEnd = &SessionEnd{Index: index, Cause: EndDropped, Heartbeat: slowest, NoExpiry: noExpiry}
	}
	return next
}
