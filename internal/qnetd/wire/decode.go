package wire

// Frame is a message as it was received: its type, and its options as undecoded bytes.
type Frame struct {
	Type Type
	Body []byte
}

// Decode decodes a frame. It returns [*UnsupportedError] for an unknown type, [*DecodeError] for a
// malformed body, and [*MissingOptionsError] if options that the receiver needs are missing. The
// message shares no memory with the frame, except for the body of an echo message.
func Decode(f Frame) (Message, error) {
	if !f.Type.IsKnown() {
		return nil, &UnsupportedError{Type: f.Type}
	}
	o, bad := parseOptions(f.Body)
	if bad != nil {
		bad.Type = f.Type
		return nil, bad
	}
	if missing := o.findMissing(f.Type); len(missing) > 0 {
		return nil, &MissingOptionsError{Type: f.Type, Options: missing, Seq: o.seq, HasSeq: o.has(OptSeq)}
	}
	return o.buildMessage(f), nil
}

// requiredOptions lists, by message type, the options without which the receiver rejects the
// message.
//
// A server does not require a sequence number in PREINIT, INIT and SET_OPTION, but a client
// requires one in the replies to the first two.
var requiredOptions = map[Type][]Option{
	TypePreinit:      {OptClusterName},
	TypePreinitReply: {OptSeq, OptTLSSupported, OptTLSCertRequired},
	TypeInit:         {OptNodeID, OptRingID, OptHeartbeat, OptTieBreaker, OptAlgorithm},
	TypeInitReply: {
		OptReplyErrorCode, OptSeq, OptSupportedMessages, OptSupportedOptions, OptMaxRequest, OptMaxReply,
		OptSupportedAlgorithm,
	},
	TypeServerError:           {OptReplyErrorCode},
	TypeNodeList:              {OptSeq, OptNodeListType},
	TypeNodeListReply:         {OptSeq, OptNodeListType, OptRingID, OptVote},
	TypeAskForVote:            {OptSeq},
	TypeAskForVoteReply:       {OptSeq, OptVote, OptRingID},
	TypeVoteInfo:              {OptSeq, OptVote, OptRingID},
	TypeVoteInfoReply:         {OptSeq},
	TypeHeuristicsChange:      {OptSeq, OptHeuristics},
	TypeHeuristicsChangeReply: {OptSeq, OptVote, OptRingID, OptHeuristics},
}

// findMissing returns the options that a message of type t requires and that are not present.
func (o *options) findMissing(t Type) []Option {
	var out []Option
	for _, opt := range requiredOptions[t] {
		if !o.has(opt) {
			out = append(out, opt)
		}
	}
	// A vote always refers to a ring, so a membership list without a ring ID could not be answered.
	if t == TypeNodeList && o.has(OptNodeListType) {
		if o.list == ListMembership && !o.has(OptRingID) {
			out = append(out, OptRingID)
		}
		if o.list == ListQuorum && !o.has(OptQuorate) {
			out = append(out, OptQuorate)
		}
	}
	return out
}

// buildMessage returns the message for the frame's type, filled from the decoded options. It drops
// options that do not belong to that type.
func (o *options) buildMessage(f Frame) Message {
	switch f.Type {
	case TypePreinit:
		return Preinit{Seq: o.seq, Cluster: o.cluster}
	case TypePreinitReply:
		return PreinitReply{Seq: o.seq, TLS: o.tls, CertRequired: o.certRequired}
	case TypeStartTLS:
		return StartTLS{Seq: o.seq}
	case TypeInit:
		return Init{
			Seq: o.seq, Messages: o.messages, Options: o.options, NodeID: o.nodeID, Algorithm: o.algorithm,
			HeartbeatMS: o.heartbeat, TieBreaker: o.tieBreaker, Ring: o.ring,
			Hold: o.hold,
		}
	case TypeInitReply:
		return InitReply{
			Code: o.code, Seq: o.seq, Messages: o.messages, Options: o.options,
			MaxRequest: o.maxRequest, MaxReply: o.maxReply, Algorithms: o.algorithms,
		}
	case TypeServerError:
		return ServerError{Seq: valueIfPresent(o, OptSeq, o.seq), Code: o.code}
	case TypeSetOption:
		return o.buildSetOption()
	case TypeSetOptionReply:
		return SetOptionReply(o.buildSetOption())
	case TypeEchoRequest:
		return EchoRequest{Body: f.Body}
	case TypeEchoReply:
		return EchoReply{Body: f.Body}
	case TypeNodeList:
		return NodeList{
			Seq: o.seq, List: o.list, Ring: o.ring, ConfigVersion: valueIfPresent(o, OptConfigVersion, o.configVersion),
			Quorate: o.quorate, Nodes: o.nodes, Heuristics: o.heuristics,
		}
	case TypeNodeListReply:
		return NodeListReply{Seq: o.seq, List: o.list, Ring: o.ring, Vote: o.vote}
	case TypeAskForVote:
		return AskForVote{Seq: o.seq}
	case TypeAskForVoteReply:
		return AskForVoteReply{Seq: o.seq, Vote: o.vote, Ring: o.ring}
	case TypeVoteInfo:
		return VoteInfo{Seq: o.seq, Vote: o.vote, Ring: o.ring}
	case TypeVoteInfoReply:
		return VoteInfoReply{Seq: o.seq}
	case TypeHeuristicsChange:
		return HeuristicsChange{Seq: o.seq, Heuristics: o.heuristics}
	default: // Only TypeHeuristicsChangeReply remains, because Decode rejects unknown types.
		return HeuristicsChangeReply{Seq: o.seq, Vote: o.vote, Ring: o.ring, Heuristics: o.heuristics}
	}
}

func (o *options) buildSetOption() SetOption {
	return SetOption{
		Seq:         o.seq,
		HeartbeatMS: valueIfPresent(o, OptHeartbeat, o.heartbeat),
		KeepActive:  valueIfPresent(o, OptKeepActive, o.keepActive),
	}
}

// valueIfPresent returns a pointer to v, or nil if the message did not contain opt. This
// distinguishes an omitted option from one that is zero.
func valueIfPresent[T any](o *options, opt Option, v T) *T {
	if !o.has(opt) {
		return nil
	}
	return &v
}
