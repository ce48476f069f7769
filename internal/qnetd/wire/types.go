package wire

import "fmt"

// These are the sizes of version 3.0.3, in bytes. The limits include the header.
const (
	HeaderSize       = 6
	MaxMessage       = 32768    // A server accepts and sends no larger message.
	MaxClientMessage = 16777216 // A client does not let a server announce a higher limit.
)

// Port is the TCP port of a server.
const Port = 5403

// ServerName is the name that a client requires in the server's certificate, whatever the address
// of the server is.
const ServerName = "Qnetd Server"

// Type is the number of a message type.
type Type uint16

// These are the message types. The client sends the requests, except for VOTE_INFO. See
// [Type.FromServer].
const (
	TypePreinit               Type = 0
	TypePreinitReply          Type = 1
	TypeStartTLS              Type = 2
	TypeInit                  Type = 3
	TypeInitReply             Type = 4
	TypeServerError           Type = 5
	TypeSetOption             Type = 6
	TypeSetOptionReply        Type = 7
	TypeEchoRequest           Type = 8
	TypeEchoReply             Type = 9
	TypeNodeList              Type = 10
	TypeNodeListReply         Type = 11
	TypeAskForVote            Type = 12
	TypeAskForVoteReply       Type = 13
	TypeVoteInfo              Type = 14
	TypeVoteInfoReply         Type = 15
	TypeHeuristicsChange      Type = 16
	TypeHeuristicsChangeReply Type = 17
)

var typeNames = [...]string{
	"PREINIT", "PREINIT_REPLY", "STARTTLS", "INIT", "INIT_REPLY", "SERVER_ERROR", "SET_OPTION", "SET_OPTION_REPLY",
	"ECHO_REQUEST", "ECHO_REPLY", "NODE_LIST", "NODE_LIST_REPLY", "ASK_FOR_VOTE", "ASK_FOR_VOTE_REPLY", "VOTE_INFO",
	"VOTE_INFO_REPLY", "HEURISTICS_CHANGE", "HEURISTICS_CHANGE_REPLY",
}

// String returns the name that the protocol uses for the type.
func (t Type) String() string { return nameOf("message", typeNames[:], int(t)) }

// IsKnown reports whether the type exists in version 3.0.3.
func (t Type) IsKnown() bool { return int(t) < len(typeNames) }

// FromServer reports whether only a server sends the type. A server that receives such a message
// responds with [UnexpectedMessage].
func (t Type) FromServer() bool {
	switch t {
	case TypePreinitReply, TypeInitReply, TypeServerError, TypeSetOptionReply, TypeEchoReply, TypeNodeListReply,
		TypeAskForVoteReply, TypeVoteInfo, TypeHeuristicsChangeReply:
		return true
	}
	return false
}

// Types returns all message types, in the order in which version 3.0.3 announces them.
func Types() []Type {
	out := make([]Type, len(typeNames))
	for i := range out {
		out[i] = Type(i)
	}
	return out
}

// Option is the number of an option.
type Option uint16

// These are the options of version 3.0.3.
const (
	OptSeq                Option = 0
	OptClusterName        Option = 1
	OptTLSSupported       Option = 2
	OptTLSCertRequired    Option = 3
	OptSupportedMessages  Option = 4
	OptSupportedOptions   Option = 5
	OptReplyErrorCode     Option = 6
	OptMaxRequest         Option = 7
	OptMaxReply           Option = 8
	OptNodeID             Option = 9
	OptSupportedAlgorithm Option = 10
	OptAlgorithm          Option = 11
	OptHeartbeat          Option = 12
	OptRingID             Option = 13
	OptConfigVersion      Option = 14
	OptDataCenterID       Option = 15
	OptNodeState          Option = 16
	OptNodeInfo           Option = 17
	OptNodeListType       Option = 18
	OptVote               Option = 19
	OptQuorate            Option = 20
	OptTieBreaker         Option = 21
	OptHeuristics         Option = 22
	OptKeepActive         Option = 23
)

// OptHold (u8, 0 or 1, in INIT) is an extension of Quorate that corosync does not know. A client
// that sets it is a proxy, which keeps its vote when it moves from one witness to another. A server
// lists the option in its INIT_REPLY only if the INIT carried it, and thereby promises two things:
//
//   - The vote does not end with the connection, whichever side ends it and however. No other
//     partition gets the vote until twice the client's heartbeat interval has certainly passed.
//   - The next INIT of the same node takes over the obligations of the session. An unanswered NACK
//     counts only when it is answered in the new session.
//
// Without this promise, a proxy gives up the vote when the connection ends. A proxy cannot release
// the server from the promise, because it cannot distinguish a qdevice that has cast its NACK from
// one that was killed, whose last vote corosync still counts for a while.
const OptHold Option = 0x8001

var optionNames = [...]string{
	"MSG_SEQ_NUMBER", "CLUSTER_NAME", "TLS_SUPPORTED", "TLS_CLIENT_CERT_REQUIRED", "SUPPORTED_MESSAGES",
	"SUPPORTED_OPTIONS",
	"REPLY_ERROR_CODE", "SERVER_MAXIMUM_REQUEST_SIZE", "SERVER_MAXIMUM_REPLY_SIZE", "NODE_ID",
	"SUPPORTED_DECISION_ALGORITHMS",
	"DECISION_ALGORITHM", "HEARTBEAT_INTERVAL", "RING_ID", "CONFIG_VERSION", "DATA_CENTER_ID", "NODE_STATE",
	"NODE_INFO",
	"NODE_LIST_TYPE", "VOTE", "QUORATE", "TIE_BREAKER", "HEURISTICS", "KEEP_ACTIVE_PARTITION_TIE_BREAKER",
}

// String returns the name that the protocol uses for the option.
func (o Option) String() string {
	if o == OptHold {
		return "HOLD"
	}
	return nameOf("option", optionNames[:], int(o))
}

// Options returns all options of version 3.0.3, in the order in which that version announces them.
// It does not include [OptHold].
func Options() []Option {
	out := make([]Option, len(optionNames))
	for i := range out {
		out[i] = Option(i)
	}
	return out
}

// TLS is the encryption policy that one side announces.
type TLS uint8

// These are the TLS policies.
const (
	TLSUnsupported TLS = 0
	TLSSupported   TLS = 1
	TLSRequired    TLS = 2
)

func (t TLS) String() string {
	return nameOf("tls", []string{"unsupported", "supported", "required"}, int(t))
}

// Algorithm is the number of a decision algorithm. An unknown number decodes without an error, and
// the server then rejects it with [UnsupportedAlgorithm].
type Algorithm uint16

// These are the decision algorithms.
const (
	AlgorithmTest     Algorithm = 0 // Every node gets an ACK. It is not for production.
	AlgorithmFFSplit  Algorithm = 1 // The device has one vote, for the majority or the preferred half.
	Algorithm2NodeLMS Algorithm = 2
	// The device has one vote less than there are nodes, so the last node stays quorate.
	AlgorithmLMS Algorithm = 3
)

func (a Algorithm) String() string {
	return nameOf("algorithm", []string{"test", "ffsplit", "2nodelms", "lms"}, int(a))
}

// NodeState is the state of a node according to corosync. The value 0 means that no state was sent.
type NodeState uint8

// These are the node states.
const (
	NodeMember  NodeState = 1
	NodeDead    NodeState = 2
	NodeLeaving NodeState = 3 // The node has announced that it leaves, which is not a failure.
)

func (s NodeState) String() string {
	return nameOf("state", []string{"", "member", "dead", "leaving"}, int(s))
}

// ListType is the kind of a node list.
type ListType uint8

// These are the kinds of node list.
const (
	ListInitialConfig ListType = 0 // This lists the nodes in corosync.conf at the start of a session.
	ListChangedConfig ListType = 1 // This lists the nodes in corosync.conf after a reload.
	ListMembership    ListType = 2 // This lists the nodes that see each other. A vote applies to this list.
	ListQuorum        ListType = 3 // This is the result of votequorum, with the state of each node.
)

func (l ListType) String() string {
	return nameOf("list", []string{"initial config", "changed config", "membership", "quorum"}, int(l))
}

// Vote is the server's instruction to a client about the vote of the quorum device. The value 0 is
// never sent.
type Vote uint8

// These are the votes.
//
// A client repeats an ACK or a NACK to corosync at intervals of half of quorum.device.timeout, and
// corosync counts the last one for a whole timeout. AskLater and WaitForReply stop the repetition.
const (
	ACK          Vote = 1 // Vote for this partition.
	NACK         Vote = 2 // Do not vote for this partition.
	AskLater     Vote = 3 // The server needs more information before it can decide.
	WaitForReply Vote = 4 // The server will send a vote later.
	NoChange     Vote = 5 // Keep the previous vote.
)

func (v Vote) String() string {
	return nameOf("vote", []string{"", "ACK", "NACK", "ASK_LATER", "WAIT_FOR_REPLY", "NO_CHANGE"}, int(v))
}

// Heuristics is the result of a node's own health checks. The value 0 means undefined, and is
// encoded by omitting the option.
type Heuristics uint8

// These are the results of heuristics.
const (
	HeuristicsPass Heuristics = 1
	HeuristicsFail Heuristics = 2
)

func (h Heuristics) String() string {
	return nameOf("heuristics", []string{"undefined", "pass", "fail"}, int(h))
}

// TieBreakerMode selects the node that decides between two partitions of equal size.
type TieBreakerMode uint8

// These modes select the node with the lowest ID, the node with the highest ID, or a specific node.
const (
	TieLowest  TieBreakerMode = 1
	TieHighest TieBreakerMode = 2
	TieNode    TieBreakerMode = 3
)

// TieBreaker identifies the node that decides between two partitions of equal size. NodeID is 0
// unless Mode is [TieNode].
type TieBreaker struct {
	Mode   TieBreakerMode
	NodeID uint32
}

// RingID identifies one membership of a corosync cluster.
//
// NodeID is the representative node of the membership, and Seq increases with each change. The two
// sides of a split may have the same Seq, but never the same pair of values.
type RingID struct {
	NodeID uint32
	Seq    uint64
}

// String returns the notation that corosync uses: the node ID, a dot, and the sequence number in
// hexadecimal.
func (r RingID) String() string { return fmt.Sprintf("%d.%x", r.NodeID, r.Seq) }

// NodeInfo is one node of a node list. DataCenterID and State are 0 if they were not sent.
type NodeInfo struct {
	NodeID       uint32
	DataCenterID uint32
	State        NodeState
}

// nameOf returns names[n], or the kind and the number, such as "vote 7", if n has no name.
func nameOf(kind string, names []string, n int) string {
	if n < len(names) && names[n] != "" {
		return names[n]
	}
	return fmt.Sprintf("%s %d", kind, n)
}
