package corosync

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
)

// QnetdCmd is the Raft command that carries messages from the corosync-qdevice clients of one
// witness, in the order of each session. Owner is that witness, and Boot identifies its process.
// The command may be proposed again when its outcome is unknown: messages are numbered, so none is
// applied twice.
type QnetdCmd struct {
	Owner string    `json:"owner"`
	Boot  uint64    `json:"boot"`
	Ops   []QnetdOp `json:"ops"`
}

// QnetdExpire is the Raft command that ends sessions, and the ACKs (granted votes) of ended
// sessions, after their clients have certainly given them up. Only the Raft leader that measured
// the timeout may decide this, so the command is rejected if Term is not the term of its log entry.
type QnetdExpire struct {
	Items []SessionRef `json:"items"`
	Term  uint64       `json:"term"`
}

// QnetdAlert is the Raft command that raises or clears the alert for clusters in which the quorum
// device does not vote for all nodes.
type QnetdAlert struct {
	Items []VotingStatus `json:"items"`
}

// CommandName returns the name of the command in the Raft log.
func (QnetdCmd) CommandName() string { return "qnetd" }

// CommandName returns the name of the command in the Raft log.
func (QnetdExpire) CommandName() string { return "qnetd-expire" }

// CommandName returns the name of the command in the Raft log.
func (QnetdAlert) CommandName() string { return "qnetd-alert" }

// QnetdOp is one message from a corosync-qdevice client, or an event on its connection. Kind
// determines which fields are set.
type QnetdOp struct {
	Kind    string `json:"k"`
	Cluster string `json:"c"`    // Cluster is the configured name, which may differ from corosync's name.
	Node    uint32 `json:"n"`    // Node is the corosync node ID.
	Conn    uint64 `json:"conn"` // Conn is the number of the connection on its witness.
	Number  uint64 `json:"op"`   // Number counts the messages of a session, starting at 1.

	// Algorithm and the following fields up to KeepsVote are set for QnetdInit.
	Algorithm  vote.Algorithm  `json:"alg,omitempty"`
	TieBreaker vote.TieBreaker `json:"tie"`
	Heartbeat  uint32          `json:"hb,omitempty"`   // Heartbeat is the heartbeat interval in milliseconds.
	Addr       string          `json:"addr,omitempty"` // Addr is the client's address as ip:port.
	TLS        bool            `json:"tls,omitempty"`
	// Verified is set if the client's certificate names the cluster.
	Verified bool `json:"verified,omitempty"`
	// KeepsVote is set for a qdevice proxy, whose vote outlives its connection.
	KeepsVote bool `json:"hold,omitempty"`

	// Ring identifies the client's corosync membership. QnetdInit also sets it.
	Ring vote.Ring `json:"ring"`
	// Nodes lists the configured nodes for QnetdConfig, and the members for QnetdMembership.
	Nodes []uint32 `json:"nodes,omitempty"`
	// Leaving lists the nodes that are leaving the cluster gracefully.
	Leaving []uint32 `json:"leaving,omitempty"`
	// Initial marks the first list of configured nodes in a session.
	Initial bool   `json:"initial,omitempty"`
	Version uint64 `json:"version,omitempty"` // Version is the config_version of corosync.conf.
	// Heuristics is the result of the node's own health checks, if it has any.
	Heuristics vote.Heuristics `json:"heur,omitempty"`
	KeepActive bool            `json:"kap,omitempty"`
	Quorate    bool            `json:"quorate,omitempty"`
	// LostContact is set for QnetdMembership if the path from the node to the Raft leader was
	// interrupted shortly before the message.
	LostContact bool `json:"lost_contact,omitempty"`
	// VoteSeq identifies the vote that QnetdAnswered confirms.
	VoteSeq uint32 `json:"seq,omitempty"`
	// Cause is set for QnetdDown, and says how the witness saw the session end.
	Cause string `json:"cause,omitempty"`
}

// The kinds of QnetdOp.
const (
	QnetdInit = "init"
	// QnetdOption sets keep_active_partition_tie_breaker or a new heartbeat interval.
	QnetdOption     = "option"
	QnetdConfig     = "config"     // QnetdConfig reports the nodes in corosync.conf.
	QnetdMembership = "membership" // QnetdMembership reports the members, the ring and the heuristics.
	QnetdQuorum     = "quorum"     // QnetdQuorum reports whether the node is quorate.
	QnetdHeuristics = "heuristics"
	QnetdAsk        = "ask"      // QnetdAsk requests the vote.
	QnetdAnswered   = "answered" // QnetdAnswered confirms a NACK (a withdrawn vote).
	QnetdDown       = "down"     // QnetdDown reports the end of the session.
	QnetdTimer      = "timer"    // QnetdTimer reevaluates a waiting client, as the timer of upstream lms does.
)

// QnetdReply is the immediate reply to one QnetdOp.
type QnetdReply struct {
	// Code is a reply error code of the qnetd protocol. If it is not 0, the message was rejected.
	Code uint16 `json:"code,omitempty"`
	// Vote is never ACK or NACK. Those follow from the state, and are sent as separate messages.
	Vote vote.Vote `json:"vote,omitempty"`
	Ring vote.Ring `json:"ring"`
	// SessionGone tells the witness to close the connection, because the session does not exist.
	SessionGone bool   `json:"gone,omitempty"`
	Reason      string `json:"why,omitempty"`
}

// SessionRef identifies a session by the index of the log entry that created it, or an ended
// session by the index of the entry that ended it.
type SessionRef struct {
	Cluster string `json:"c"`
	Node    uint32 `json:"n"`
	Index   uint64 `json:"i"`
}

// VotingStatus holds the reason why the quorum device does not vote for all nodes of a cluster. An
// empty Reason clears the alert.
type VotingStatus struct {
	Cluster string `json:"c"`
	Reason  string `json:"why,omitempty"`
}

// These reply error codes of the qnetd protocol can only be determined from the replicated state.
const (
	qnetdTieBreakerDiffers = 15
	qnetdAlgorithmDiffers  = 16
	qnetdDuplicateNode     = 17
)

// MaxQuorumNodes limits the number of nodes in a corosync cluster, and in every node list.
const MaxQuorumNodes = 64

// A node's session may be taken over from another address at most maxTakeovers times within
// takeoverWindow.
const (
	maxTakeovers   = 3
	takeoverWindow = time.Minute
)

// applyMessages applies the messages in order, and returns their replies in tx.Reply. The replies
// appear in no event, so they are added to the state digest explicitly.
func applyMessages(tx cluster.Tx, cmd QnetdCmd) {
	var replies []QnetdReply
	for i := range cmd.Ops {
		op := &cmd.Ops[i]
		reply := applyOp(tx, &cmd, op)
		replies = append(replies, reply)
		tx.DigestExtra = fmt.Appendf(tx.DigestExtra, "%s %s %d %d %d %d %t;",
			op.Kind, op.Cluster, op.Node, op.Number, reply.Code, reply.Vote, reply.SessionGone)
	}
	tx.Reply = replies
}

// replySessionGone makes the witness close the connection. The client then reconnects, and reports
// its whole state again.
var replySessionGone = QnetdReply{SessionGone: true}

// applyOp applies one message to a copy of its cluster, and returns the reply. A repeated message
// has no effect.
func applyOp(tx cluster.Tx, cmd *QnetdCmd, op *QnetdOp) QnetdReply {
	c := tx.State.Cluster(op.Cluster)
	if c == nil || QuorumOf(c) == nil {
		return QnetdReply{SessionGone: true, Reason: "unknown corosync cluster " + op.Cluster}
	}
	c = copyCluster(tx, op.Cluster)
	if op.Kind == QnetdInit {
		return applyInit(tx, cmd, op, c)
	}
	node := QuorumOf(c).Node(op.Node)
	// The node may have moved to another witness while this message was in flight. Only its newest
	// connection counts.
	if node == nil || node.Session == nil || !node.Session.usesConn(cmd.Owner, cmd.Boot, op.Conn) {
		return replySessionGone
	}
	session := node.Session
	if op.Kind == QnetdDown {
		endSession(tx, c, node, session.effectiveEndCause(op.Cause))
		tx.Put(c, true)
		return replySessionGone
	}
	if op.Number <= session.LastOp {
		return QnetdReply{Vote: vote.NoChange, Ring: session.Ring} // The message was already applied.
	}
	session.LastOp = op.Number
	session.Stale = false // A new message shows that this is the node's live session.
	voteSeqBefore := session.VoteSeq
	reply := applySessionMessage(tx, op, c, node)
	// If a new vote was assigned, it is sent after the reply, and LastSent already holds it.
	if reply.Code == 0 && reply.Vote != vote.None && session.VoteSeq == voteSeqBefore {
		session.LastSent = reply.Vote
	}
	reply.Ring = session.Ring
	// A quorum report follows every vote. It must not count as a decision, which would invalidate
	// the planned fencing of the losing nodes.
	tx.Put(c, op.Kind != QnetdQuorum)
	return reply
}

// applySessionMessage applies a message of an established session, runs the vote if the message can
// affect it, and returns the immediate reply. The algorithm ffsplit needs both the configured nodes
// and the membership, so the reply is AskLater until the node has reported them. A cluster with
// strict_lms decides for one node at a time, exactly as upstream corosync-qnetd does.
func applySessionMessage(tx cluster.Tx, op *QnetdOp, c *cluster.Cluster, node *QuorumNode) QnetdReply {
	session, alg := node.Session, QuorumOf(c).Algorithm
	switch op.Kind {
	case QnetdOption:
		session.KeepActive = op.KeepActive
		session.KeepsVote = op.KeepsVote
		if op.Heartbeat != 0 {
			session.Heartbeat = op.Heartbeat
		}
	case QnetdConfig:
		if code := alg.CheckConfig(node.ID, op.Nodes); code != 0 || len(op.Nodes) > MaxQuorumNodes {
			return QnetdReply{Code: cmp.Or(code, vote.CodeInvalidConfigList)}
		}
		session.ConfigNodes = op.Nodes
		session.ConfigVersion = op.Version
		switch {
		case alg != vote.FFSplit: // Only ffsplit uses the configured nodes.
			return QnetdReply{Vote: vote.NoChange}
		case op.Initial || len(session.Members) == 0:
			return QnetdReply{Vote: vote.AskLater}
		}
		return voteAndReply(tx, c, node)
	case QnetdMembership:
		return applyMembership(tx, op, c, node)
	case QnetdQuorum:
		return applyQuorumReport(tx, op, c, node)
	case QnetdHeuristics:
		session.RegularHeuristics = op.Heuristics
		session.Heuristics = op.Heuristics
		switch {
		case alg != vote.FFSplit:
			return QnetdReply{Vote: vote.NoChange}
		case len(session.ConfigNodes) == 0 || len(session.Members) == 0:
			return QnetdReply{Vote: vote.AskLater}
		}
		return voteAndReply(tx, c, node)
	case QnetdTimer:
		if isStrictLMS(c) && session.WantedVote == vote.WaitForReply {
			return voteStrictLMS(tx, c, node, QuorumOf(c).Ballot(), session.Ring)
		}
	case QnetdAsk:
		if alg == vote.FFSplit {
			// Upstream corosync-qnetd also replies that the algorithm does not support this
			// message.
			return QnetdReply{Code: 14}
		}
		if node.LastVote == vote.None {
			return QnetdReply{Vote: vote.AskLater}
		}
		return QnetdReply{Vote: vote.NoChange}
	case QnetdAnswered:
		applyNACKAnswer(tx, op, c, node)
	}
	return QnetdReply{}
}

// applyQuorumReport records whether the node is quorate, and which nodes it saw leave gracefully.
func applyQuorumReport(tx cluster.Tx, op *QnetdOp, c *cluster.Cluster, node *QuorumNode) QnetdReply {
	session := node.Session
	node.Quorate = op.Quorate
	// The report that a node has left ends the ACK of that node without a timeout.
	for _, id := range op.Leaving {
		recordNodeLeft(tx, c, id)
	}
	if isStrictLMS(c) && len(session.Members) > 0 {
		return voteStrictLMS(tx, c, node, QuorumOf(c).Ballot(), session.Ring)
	}
	// Corosync has been observed to count an earlier ACK again after a NACK, until its qdevice
	// casts the NACK again. The qdevice does that by itself after half a timeout, or at once if it
	// is sent another NACK.
	hasConfirmedNACK := session.WantedVote == vote.NACK && session.Vote == vote.NACK && session.NACKAnswered
	if op.Quorate && hasConfirmedNACK {
		assignVote(tx, node, vote.NACK)
	}
	return QnetdReply{Vote: vote.NoChange}
}

// applyNACKAnswer records that the node has confirmed its latest NACK. This may allow the ACKs for
// the winning partition.
func applyNACKAnswer(tx cluster.Tx, op *QnetdOp, c *cluster.Cluster, node *QuorumNode) {
	session := node.Session
	// The answer to an earlier vote proves nothing about the latest one.
	answersLatestNACK := op.VoteSeq == session.VoteSeq && session.Vote == vote.NACK
	if !answersLatestNACK || session.NACKAnswered {
		return
	}
	session.NACKAnswered = true
	// The client ignores a vote for another ring, so such a NACK does not end its ACK.
	if session.VoteRing == session.Ring {
		node.MayCountACK = false
		node.SessionEnd = nil
	}
	advanceRound(tx, c)
}

// applyMembership stores the member list that a client sends whenever corosync has formed a new
// ring, and runs the vote.
func applyMembership(tx cluster.Tx, op *QnetdOp, c *cluster.Cluster, node *QuorumNode) QnetdReply {
	session, quorum := node.Session, QuorumOf(c)
	if code := quorum.Algorithm.CheckMembers(node.ID, op.Nodes); code != 0 || len(op.Nodes) > MaxQuorumNodes {
		return QnetdReply{Code: cmp.Or(code, vote.CodeInvalidMembershipList)}
	}
	// Upstream lms decides before it stores the message.
	before := quorum.Ballot()
	if op.LostContact && quorum.isSplitReport(node, op) {
		node.LostContact = true
	}
	session.Members = op.Nodes
	session.Ring = op.Ring
	node.recordRing(tx, op.Ring)
	session.MembershipHeuristics = op.Heuristics
	session.Heuristics = op.Heuristics
	if isStrictLMS(c) {
		return voteStrictLMS(tx, c, node, before, op.Ring)
	}
	if quorum.Algorithm == vote.FFSplit && len(session.ConfigNodes) == 0 {
		return QnetdReply{Vote: vote.AskLater}
	}
	return voteAndReply(tx, c, node)
}

// isSplitReport reports whether op is the node's first report of a membership that splits the
// partition with the vote. A node repeats its report after each reconnection, and that must not
// change the winner.
func (q *Quorum) isSplitReport(node *QuorumNode, op *QnetdOp) bool {
	isNewRing := node.LastRing == nil || node.LastRing.Ring != op.Ring
	isMissing := func(id uint32) bool { return !slices.Contains(op.Nodes, id) }
	return isNewRing && slices.Contains(q.Partition, node.ID) && slices.ContainsFunc(q.Partition, isMissing)
}
