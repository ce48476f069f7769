package corosync

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
)

// QnetdCmd has what clients of one witness said to the quorum device, in
// the order of each session. It may be proposed again when its fate is not
// known: messages are numbered, and none counts twice.
type QnetdCmd struct {
	Owner string    `json:"owner"`
	Boot  uint64    `json:"boot"`
	Ops   []QnetdOp `json:"ops"`
}

// QnetdExpire ends sessions, and the ACKs of ended ones, that have surely
// ended for their clients, too. Only the leader that watched the time may say
// so: it is void when Term is not the term of its entry.
type QnetdExpire struct {
	Items []SessionRef `json:"items"`
	Term  uint64       `json:"term"`
}

// QnetdAlert marks clusters whose quorum device gives no full vote.
type QnetdAlert struct {
	Items []VotingStatus `json:"items"`
}

func (QnetdCmd) CommandName() string    { return "qnetd" }
func (QnetdExpire) CommandName() string { return "qnetd-expire" }
func (QnetdAlert) CommandName() string  { return "qnetd-alert" }

// QnetdOp is one thing that a client of the quorum device said, or that became
// of its connection.
type QnetdOp struct {
	Kind    string `json:"k"`
	Cluster string `json:"c"`    // as declared here, not corosync's name for it
	Node    uint32 `json:"n"`    // node id
	Conn    uint64 `json:"conn"` // number of the connection at its witness
	Number  uint64 `json:"op"`   // number of this message in its session, from 1

	Algorithm  vote.Algorithm  `json:"alg,omitempty"` // of init, like the fields down to Hold
	TieBreaker vote.TieBreaker `json:"tie"`
	Heartbeat  uint32          `json:"hb,omitempty"`   // ms
	Addr       string          `json:"addr,omitempty"` // of the client, ip:port
	TLS        bool            `json:"tls,omitempty"`
	Verified   bool            `json:"verified,omitempty"` // its certificate names the cluster
	KeepsVote  bool            `json:"hold,omitempty"`     // a proxy: its vote does not end with its connection

	Ring       vote.Ring       `json:"ring"`              // of the membership; init has one too
	Nodes      []uint32        `json:"nodes,omitempty"`   // as configured, or in the membership: by Kind
	Leaving    []uint32        `json:"leaving,omitempty"` // nodes that leave in good order
	Initial    bool            `json:"initial,omitempty"` // the first list of configured nodes in a session
	Version    uint64          `json:"version,omitempty"` // config_version of corosync.conf
	Heuristics vote.Heuristics `json:"heur,omitempty"`    // result of the node's own checks; none if it has none
	KeepActive bool            `json:"kap,omitempty"`
	Quorate    bool            `json:"quorate,omitempty"`
	VoteSeq    uint32          `json:"seq,omitempty"`   // of the vote that is answered
	Cause      string          `json:"cause,omitempty"` // of down: how the session ended, as its witness saw it
}

// The kinds of QnetdOp.
const (
	QnetdInit       = "init"
	QnetdOption     = "option"     // keep_active_partition_tie_breaker or a new heartbeat
	QnetdConfig     = "config"     // configured nodes
	QnetdMembership = "membership" // nodes of the membership, its ring, heuristics
	QnetdQuorum     = "quorum"     // whether it is quorate
	QnetdHeuristics = "heuristics"
	QnetdAsk        = "ask"      // for the vote
	QnetdAnswered   = "answered" // a NACK
	QnetdDown       = "down"     // the session ended
	QnetdTimer      = "timer"    // stock lms looks again at a client that waits
)

// QnetdReply is what a client is answered.
type QnetdReply struct {
	Code        uint16    `json:"code,omitempty"` // reply error code of the protocol; nothing was stored then
	Vote        vote.Vote `json:"vote,omitempty"` // never ACK or NACK: those follow from the state, as messages of their own
	Ring        vote.Ring `json:"ring"`
	SessionGone bool      `json:"gone,omitempty"` // there is no such session: close the connection
	Reason      string    `json:"why,omitempty"`
}

// SessionRef names a session, or one that ended, by the entry that made or ended it.
type SessionRef struct {
	Cluster string `json:"c"`
	Node    uint32 `json:"n"`
	Index   uint64 `json:"i"`
}

// VotingStatus says why the quorum device of a cluster gives no full vote; "" = it
// does again.
type VotingStatus struct {
	Cluster string `json:"c"`
	Reason  string `json:"why,omitempty"`
}

// Reply error codes of the protocol that only the replicated state can tell.
const (
	qnetdTieBreakerDiffers = 15
	qnetdAlgorithmDiffers  = 16
	qnetdDuplicateNode     = 17
)

// MaxQuorumNodes bounds the nodes of a corosync cluster, and every list of them.
const MaxQuorumNodes = 64

// Bounds of what a client can make the state hold.
const (
	maxSwaps   = 3           // sessions of one node id from another address
	swapWindow = time.Minute // within this time
)

// applyMessages answers each message in its order. The answers go into the digest, as they are in no event.
func applyMessages(tx cluster.Tx, cmd QnetdCmd) {
	var replies []QnetdReply
	for i := range cmd.Ops {
		op := &cmd.Ops[i]
		reply := qnetdOp(tx, &cmd, op)
		replies = append(replies, reply)
		tx.DigestExtra = fmt.Appendf(tx.DigestExtra, "%s %s %d %d %d %d %t;", op.Kind, op.Cluster, op.Node, op.Number, reply.Code, reply.Vote, reply.SessionGone)
	}
	tx.Reply = replies
}

// gone has the witness close the connection. The client then connects anew, and says everything again.
var gone = QnetdReply{SessionGone: true}

// qnetdOp applies one message to a copy of its cluster.
func qnetdOp(tx cluster.Tx, cmd *QnetdCmd, op *QnetdOp) QnetdReply {
	c := tx.State.Cluster(op.Cluster)
	if c == nil || QuorumOf(c) == nil {
		return QnetdReply{SessionGone: true, Reason: "unknown corosync cluster " + op.Cluster}
	}
	c = copyOf(tx, op.Cluster)
	if op.Kind == QnetdInit {
		return qnetdInit(tx, cmd, op, c)
	}
	n := QuorumOf(c).Node(op.Node)
	// The node may have moved to another witness while this was on its way: only its newest connection speaks for it.
	if n == nil || n.Session == nil || n.Session.Owner != cmd.Owner || n.Session.Boot != cmd.Boot || n.Session.Conn != op.Conn {
		return gone
	}
	s := n.Session
	if op.Kind == QnetdDown {
		endSession(tx, c, n, s.downCause(op.Cause))
		tx.Put(c, true)
		return gone
	}
	if op.Number <= s.LastOp {
		return QnetdReply{Vote: vote.NoChange, Ring: s.Ring} // the same message again
	}
	s.LastOp, s.Stale = op.Number, false // it speaks on this session, so this is the one that lives
	told := s.VoteSeq
	reply := qnetdMessage(tx, op, c, n)
	if reply.Code == 0 && reply.Vote != vote.None && s.VoteSeq == told { // a vote of its own follows the answer
		s.LastSent = reply.Vote
	}
	reply.Ring = s.Ring
	// A report of quorum follows every vote, and must not make the plan for its losers stale.
	tx.Put(c, op.Kind != QnetdQuorum)
	return reply
}

// qnetdMessage takes what a connected client said.
func qnetdMessage(tx cluster.Tx, op *QnetdOp, c *cluster.Cluster, n *QuorumNode) QnetdReply {
	s, alg := n.Session, QuorumOf(c).Algorithm
	switch op.Kind {
	case QnetdOption:
		s.KeepActive, s.KeepsVote = op.KeepActive, op.KeepsVote
		if op.Heartbeat != 0 {
			s.Heartbeat = op.Heartbeat
		}
	case QnetdConfig:
		if code := alg.CheckConfig(n.ID, op.Nodes); code != 0 || len(op.Nodes) > MaxQuorumNodes {
			return QnetdReply{Code: max(code, vote.CodeInvalidConfigList)}
		}
		s.ConfigNodes, s.ConfigVersion = op.Nodes, op.Version
		switch {
		case alg != vote.FFSplit: // only ffsplit counts the configured nodes
			return QnetdReply{Vote: vote.NoChange}
		case op.Initial || len(s.Members) == 0:
			return QnetdReply{Vote: vote.AskLater}
		}
		return cast(tx, c, n)
	case QnetdMembership:
		return qnetdMembership(tx, op, c, n)
	case QnetdQuorum:
		n.Quorate = op.Quorate
		for _, id := range op.Leaving { // the word of those who saw it go ends its ACK without a wait
			nodeLeft(tx, c, id)
		}
		if strict(c) && len(s.Members) > 0 {
			return castStrict(tx, c, n, QuorumOf(c).Ballot(), s.Ring)
		}
		// corosync has been seen to count an ACK of before once more after a NACK,
		// until its qdevice casts the NACK again: half a timeout later by itself,
		// at once if it is told.
		if op.Quorate && s.WantedVote == vote.NACK && s.Vote == vote.NACK && s.NACKAnswered {
			tell(tx, n, vote.NACK)
		}
		return QnetdReply{Vote: vote.NoChange}
	case QnetdHeuristics:
		s.RegularHeuristics, s.Heuristics = op.Heuristics, op.Heuristics
		switch {
		case alg != vote.FFSplit:
			return QnetdReply{Vote: vote.NoChange}
		case len(s.ConfigNodes) == 0 || len(s.Members) == 0:
			return QnetdReply{Vote: vote.AskLater}
		}
		return cast(tx, c, n)
	case QnetdTimer:
		if strict(c) && s.WantedVote == vote.WaitForReply {
			return castStrict(tx, c, n, QuorumOf(c).Ballot(), s.Ring)
		}
	case QnetdAsk:
		if alg == vote.FFSplit {
			// A message that the algorithm does not support, as the stock server answers.
			return QnetdReply{Code: 14}
		}
		if n.LastVote == vote.None {
			return QnetdReply{Vote: vote.AskLater}
		}
		return QnetdReply{Vote: vote.NoChange}
	case QnetdAnswered:
		if op.VoteSeq == s.VoteSeq && s.Vote == vote.NACK && !s.NACKAnswered { // the answer to an earlier vote says nothing of this one
			s.NACKAnswered = true
			if s.VoteRing == s.Ring { // it heeds a vote for another ring as no vote
				n.MayCountACK, n.SessionEnd = false, nil
			}
			advance(tx, c)
		}
	}
	return QnetdReply{}
}

// qnetdMembership takes the list that a client sends whenever corosync has formed a new ring.
func qnetdMembership(tx cluster.Tx, op *QnetdOp, c *cluster.Cluster, n *QuorumNode) QnetdReply {
	s, q := n.Session, QuorumOf(c)
	if code := q.Algorithm.CheckMembers(n.ID, op.Nodes); code != 0 || len(op.Nodes) > MaxQuorumNodes {
		return QnetdReply{Code: max(code, vote.CodeInvalidMembershipList)}
	}
	// The stock lms decides before it stores the message.
	before := q.Ballot()
	s.Members, s.Ring = op.Nodes, op.Ring
	n.noteRing(tx, op.Ring)
	s.MembershipHeuristics, s.Heuristics = op.Heuristics, op.Heuristics
	if strict(c) {
		return castStrict(tx, c, n, before, op.Ring)
	}
	if q.Algorithm == vote.FFSplit && len(s.ConfigNodes) == 0 {
		return QnetdReply{Vote: vote.AskLater}
	}
	return cast(tx, c, n)
}
