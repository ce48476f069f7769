package wire

// Message is one message of the protocol. It is always one of the structs in this file, passed by
// value. A pointer field in such a struct is an option that may be omitted.
type Message interface {
	// Type returns the number of the message type.
	Type() Type
	encode(e *encoder)
}

// Preinit is the first message of a connection.
//
// It is sent in plaintext, so the cluster name is only a claim until the client's certificate
// confirms it. The name is the only thing that distinguishes clusters.
type Preinit struct {
	Seq     uint32
	Cluster string // The name must not contain a NUL byte.
}

// PreinitReply states the TLS requirements of the server.
type PreinitReply struct {
	Seq          uint32 // Seq is that of the request.
	TLS          TLS
	CertRequired bool // CertRequired means that TLS requires a client certificate.
}

// StartTLS switches the connection to TLS. It has no reply: the client's next bytes are a TLS
// ClientHello.
type StartTLS struct{ Seq uint32 }

// Init starts the session of one corosync node on the connection.
type Init struct {
	Seq uint32
	// Messages and Options list what the client supports.
	Messages []Type
	Options  []Option
	// NodeID is the nodeid in corosync.conf. It is not authenticated, because all nodes share one
	// certificate.
	NodeID uint32
	// Algorithm must be the same on all nodes of a cluster.
	Algorithm Algorithm
	// HeartbeatMS is the interval of echo requests in milliseconds: 0.8 times
	// quorum.device.timeout.
	HeartbeatMS uint32
	// TieBreaker must be the same on all nodes of a cluster.
	TieBreaker TieBreaker
	// Ring identifies the membership until the node sends its first membership list.
	Ring RingID
	// Hold asks the server to honor the vote beyond the end of the connection (see [OptHold]). It
	// is sent only if it is true.
	Hold bool
}

// InitReply accepts or rejects a session. All fields are sent in both cases.
type InitReply struct {
	Code       ErrorCode
	Seq        uint32 // Seq is that of the request.
	Messages   []Type
	Options    []Option
	MaxRequest uint32 // The limits are in bytes, and include the header.
	MaxReply   uint32
	Algorithms []Algorithm
}

// ServerError rejects a message. A client that receives it exits, so a server that is in doubt
// closes the connection instead.
type ServerError struct {
	Seq  *uint32 // Seq is that of the request, if the request had one.
	Code ErrorCode
}

// SetOption changes options of a session. A nil field leaves that option unchanged.
//
// corosync-qdevice sends it right after INIT, with KeepActive. No known version changes the
// heartbeat.
type SetOption struct {
	Seq         uint32
	HeartbeatMS *uint32
	KeepActive  *bool // KeepActive enables the keep-active-partition tie breaker.
}

// SetOptionReply returns the options of the request, with the values that are now in effect.
type SetOptionReply struct {
	Seq         uint32
	HeartbeatMS *uint32
	KeepActive  *bool
}

// EchoRequest is the heartbeat of a client. The server sends its body back. See [NewEchoRequest].
//
// A client drops the connection if its last request is still unanswered when the next one is due.
// It can therefore keep a vote for up to two heartbeat intervals without a server. Echo requests
// have their own sequence numbers, which start at 1 on each connection. A reply that is out of
// order makes the client exit.
type EchoRequest struct{ Body []byte }

// EchoReply returns the body of an [EchoRequest] unchanged.
type EchoReply struct{ Body []byte }

// NodeList reports a node's view of the cluster to the server.
//
// A session starts with three lists: configuration, membership and quorum. After a membership
// change, corosync waits up to 30 s (sync_timeout) for the vote, so there is time for an election
// before the reply.
type NodeList struct {
	Seq           uint32
	List          ListType
	Ring          RingID  // Ring is sent with a membership list, or if it is not zero.
	ConfigVersion *uint64 // This is the version of the cluster's configuration.
	Quorate       bool    // Quorate is sent with a quorum list, or if it is true.
	Nodes         []NodeInfo
	Heuristics    Heuristics // The value 0 means undefined, and is not sent.
}

// NodeListReply answers a [NodeList].
type NodeListReply struct {
	Seq  uint32 // Seq is that of the request.
	List ListType
	Ring RingID // Ring is the membership to which the vote applies.
	Vote Vote
}

// AskForVote requests the vote. The released versions of corosync-qdevice never send it.
type AskForVote struct{ Seq uint32 }

// AskForVoteReply answers an [AskForVote].
type AskForVoteReply struct {
	Seq  uint32
	Vote Vote
	Ring RingID
}

// VoteInfo is a vote that the server sends without a request.
//
// A client treats it as [NoChange] if Ring is not the last ring that the client has sent, so a late
// vote for an old membership does no harm.
type VoteInfo struct {
	Seq  uint32 // Seq comes from the server's own counter.
	Vote Vote
	Ring RingID
}

// VoteInfoReply confirms a [VoteInfo].
//
// A client sends it after it has cast the vote, and also if it has ignored the vote. A server waits
// for the reply to a NACK before it sends an ACK to other nodes.
type VoteInfoReply struct{ Seq uint32 }

// HeuristicsChange reports that the result of a node's periodic heuristics has changed.
//
// With the ffsplit algorithm, this can move the vote although the network has not changed.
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

// NewInitReply returns a reply to an INIT that announces everything that version 3.0.3 supports,
// except [AlgorithmTest].
func NewInitReply(seq uint32, code ErrorCode) InitReply {
	return InitReply{
		Code: code, Seq: seq, Messages: Types(), Options: Options(), MaxRequest: MaxMessage, MaxReply: MaxMessage,
		Algorithms: []Algorithm{AlgorithmFFSplit, Algorithm2NodeLMS, AlgorithmLMS},
	}
}

// NewEchoRequest returns the request that corosync-qdevice sends, whose body contains only the
// sequence number.
func NewEchoRequest(seq uint32) EchoRequest {
	e := encoder{}
	e.putUint32(OptSeq, seq)
	return EchoRequest{Body: e.out}
}

// Reply returns the response to the request, which has the same body.
func (m EchoRequest) Reply() EchoReply { return EchoReply(m) }

// Seq returns the sequence number in the body, or false if there is none.
func (m EchoRequest) Seq() (uint32, bool) { return bodySeq(m.Body) }

// Seq returns the sequence number in the body, or false if there is none.
func (m EchoReply) Seq() (uint32, bool) { return bodySeq(m.Body) }

// bodySeq returns the sequence number in the body of an echo message. It returns false if the body
// is malformed or has no sequence number.
func bodySeq(body []byte) (uint32, bool) {
	o, err := parseOptions(body)
	return o.seq, err == nil && o.has(OptSeq)
}
