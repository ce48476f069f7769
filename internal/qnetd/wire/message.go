package wire

// Message is one message of the protocol: one of the structs of this file, by
// value. A pointer in one is an option that may be left out.
type Message interface {
	// Type is the message's number.
	Type() Type
	encode(e *encoder)
}

// Preinit opens a connection.
//
// It travels in plain text, so its name is a claim until the client's certificate confirms
// it. The name is all that tells clusters apart.
type Preinit struct {
	Seq     uint32
	Cluster string // name of the cluster, without NUL
}

// PreinitReply says what the server asks of the connection.
type PreinitReply struct {
	Seq          uint32 // of the request
	TLS          TLS
	CertRequired bool // a client certificate is required under TLS
}

// StartTLS has no reply: the client's next bytes are a TLS ClientHello.
type StartTLS struct{ Seq uint32 }

// Init makes the connection a session of a node.
type Init struct {
	Seq         uint32
	Messages    []Type    // supported by the client
	Options     []Option  // supported by the client
	NodeID      uint32    // nodeid of corosync.conf; not authenticated, as all nodes share one certificate
	Algorithm   Algorithm // must be the same on all nodes, as must TieBreaker
	HeartbeatMS uint32    // interval of echo requests: 0.8 of quorum.device.timeout
	TieBreaker  TieBreaker
	Ring        RingID // stands for the membership until the first list of it
	Hold        bool   // see [OptHold]; sent if true
}

// InitReply accepts or refuses a session; every field is sent either way.
type InitReply struct {
	Code       ErrorCode
	Seq        uint32 // of the request
	Messages   []Type
	Options    []Option
	MaxRequest uint32 // bytes, header included
	MaxReply   uint32
	Algorithms []Algorithm
}

// ServerError refuses a message. A client that receives one exits: a server in
// doubt closes the connection instead.
type ServerError struct {
	Seq  *uint32 // of the request, if it had one
	Code ErrorCode
}

// SetOption changes options of a session; nil leaves one as it is.
//
// corosync-qdevice sends one right after INIT, with KeepActive; no known version changes
// the heartbeat.
type SetOption struct {
	Seq         uint32
	HeartbeatMS *uint32
	KeepActive  *bool // keep-active-partition tie breaker
}

// SetOptionReply carries the options of the request with the values now in force.
type SetOptionReply struct {
	Seq         uint32
	HeartbeatMS *uint32
	KeepActive  *bool
}

// EchoRequest asks for its own body back. See [NewEchoRequest].
//
// It is the heartbeat. A client that finds its last request unanswered when the next one
// is due drops the connection, so it holds a vote for up to two intervals without a
// server. Requests are numbered apart from other messages, from 1 on each connection, and
// a reply out of turn ends the client.
type EchoRequest struct{ Body []byte }

// EchoReply is the body of an [EchoRequest], unchanged.
type EchoReply struct{ Body []byte }

// NodeList tells the server what a node knows.
//
// A session begins with three: configuration, membership, quorum. After a new membership
// corosync waits for the vote, for 30 s at most (sync_timeout), so the answer may take an
// election.
type NodeList struct {
	Seq           uint32
	List          ListType
	Ring          RingID  // always sent with a membership, else if not zero
	ConfigVersion *uint64 // of the cluster's configuration
	Quorate       bool    // always sent with a quorum list, else if true
	Nodes         []NodeInfo
	Heuristics    Heuristics // 0 is undefined, and not sent
}

// NodeListReply answers a [NodeList].
type NodeListReply struct {
	Seq  uint32 // of the request
	List ListType
	Ring RingID // the membership that the vote is for
	Vote Vote
}

// AskForVote asks for the vote. The shipped clients never send it.
type AskForVote struct{ Seq uint32 }

// AskForVoteReply answers an [AskForVote].
type AskForVoteReply struct {
	Seq  uint32
	Vote Vote
	Ring RingID
}

// VoteInfo is a vote that nobody asked for.
//
// A client takes it for [NoChange] if Ring is not the last that it has sent: a late vote
// for an old membership does no harm.
type VoteInfo struct {
	Seq  uint32 // the server's own counter
	Vote Vote
	Ring RingID
}

// VoteInfoReply confirms a [VoteInfo].
//
// It comes after the vote was cast, and also for one that was ignored. The reply to a NACK
// is what a server waits for before it sends an ACK to others.
type VoteInfoReply struct{ Seq uint32 }

// HeuristicsChange tells that the result of the regular heuristics has changed.
//
// Under ffsplit that can move the vote while the network stays as it is.
type HeuristicsChange struct {
	Seq        uint32
	Heuristics Heuristics
}

// HeuristicsChangeReply answers a [HeuristicsChange].
type HeuristicsChangeReply struct {
	Seq        uint32
	Vote       Vote
	Ring       RingID
	Heuristics Heuristics
}

func (Preinit) Type() Type               { return TypePreinit }
func (PreinitReply) Type() Type          { return TypePreinitReply }
func (StartTLS) Type() Type              { return TypeStartTLS }
func (Init) Type() Type                  { return TypeInit }
func (InitReply) Type() Type             { return TypeInitReply }
func (ServerError) Type() Type           { return TypeServerError }
func (SetOption) Type() Type             { return TypeSetOption }
func (SetOptionReply) Type() Type        { return TypeSetOptionReply }
func (EchoRequest) Type() Type           { return TypeEchoRequest }
func (EchoReply) Type() Type             { return TypeEchoReply }
func (NodeList) Type() Type              { return TypeNodeList }
func (NodeListReply) Type() Type         { return TypeNodeListReply }
func (AskForVote) Type() Type            { return TypeAskForVote }
func (AskForVoteReply) Type() Type       { return TypeAskForVoteReply }
func (VoteInfo) Type() Type              { return TypeVoteInfo }
func (VoteInfoReply) Type() Type         { return TypeVoteInfoReply }
func (HeuristicsChange) Type() Type      { return TypeHeuristicsChange }
func (HeuristicsChangeReply) Type() Type { return TypeHeuristicsChangeReply }

// NewInitReply answers an INIT with all that this version can do, but for [AlgorithmTest].
func NewInitReply(seq uint32, code ErrorCode) InitReply {
	return InitReply{
		Code: code, Seq: seq, Messages: Types(), Options: Options(), MaxRequest: MaxMessage, MaxReply: MaxMessage,
		Algorithms: []Algorithm{AlgorithmFFSplit, Algorithm2NodeLMS, AlgorithmLMS},
	}
}

// NewEchoRequest makes the request that the shipped client sends.
func NewEchoRequest(seq uint32) EchoRequest {
	e := encoder{}
	e.u32(OptSeq, seq)
	return EchoRequest{Body: e.out}
}

// Reply is the answer: the same body.
func (m EchoRequest) Reply() EchoReply { return EchoReply(m) }

// Seq is the sequence number in the body, if there is one.
func (m EchoRequest) Seq() (uint32, bool) { return bodySeq(m.Body) }

// Seq is the sequence number in the body, if there is one.
func (m EchoReply) Seq() (uint32, bool) { return bodySeq(m.Body) }

func bodySeq(body []byte) (uint32, bool) {
	o, err := scan(body)
	return o.seq, err == nil && o.has(OptSeq)
}
