package wire

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"
)

// Append appends the encoded message, including its header, to dst. It writes the options in the
// same order as version 3.0.3. If the message has a value that the protocol cannot carry, Append
// returns an error and dst unchanged.
func Append(dst []byte, m Message) ([]byte, error) {
	// The header is filled in last, when the length is known.
	e := encoder{out: append(dst, make([]byte, HeaderSize)...)}
	m.encode(&e)
	body := len(e.out) - len(dst) - HeaderSize
	switch {
	case e.err != nil:
		return dst, fmt.Errorf("cannot encode %v: %w", m.Type(), e.err)
	case body == 0:
		return dst, fmt.Errorf("cannot encode %v: the message body is empty", m.Type())
	case body+HeaderSize > MaxClientMessage:
		return dst, fmt.Errorf("cannot encode %v: %d bytes exceed the maximum message size", m.Type(), body+HeaderSize)
	}
	binary.BigEndian.PutUint16(e.out[len(dst):], uint16(m.Type()))
	binary.BigEndian.PutUint32(e.out[len(dst)+2:], uint32(body))
	return e.out, nil
}

// encoder appends options to a buffer. It records its first error and continues, so that the encode
// methods read like the layout of their messages. It rejects the values that [Decode] rejects,
// because a malformed message makes a client drop its connection and, with the ffsplit algorithm,
// its vote.
type encoder struct {
	out []byte
	err error
}

// recordError records that option o is invalid, unless an earlier error has been recorded.
func (e *encoder) recordError(o Option, format string, args ...any) {
	if e.err == nil {
		e.err = fmt.Errorf("option %v "+format, append([]any{o}, args...)...)
	}
}

// putHeader appends the number of an option and the length of its value.
func (e *encoder) putHeader(o Option, length int) {
	if length > math.MaxUint16 {
		e.recordError(o, "is %d bytes long, but the limit is 65535", length)
		length = 0
	}
	e.out = binary.BigEndian.AppendUint16(e.out, uint16(o))
	e.out = binary.BigEndian.AppendUint16(e.out, uint16(length))
}

// putUint8 appends a one-byte option, and records an error if v is out of range for that option.
func (e *encoder) putUint8(o Option, v uint8) {
	if err := checkByteRange(o, v); err != nil {
		e.recordError(o, "%s", err)
	}
	e.putHeader(o, 1)
	e.out = append(e.out, v)
}

func (e *encoder) putBool(o Option, v bool) {
	if v {
		e.putUint8(o, 1)
	} else {
		e.putUint8(o, 0)
	}
}

func (e *encoder) putUint16(o Option, v uint16) {
	e.putHeader(o, 2)
	e.out = binary.BigEndian.AppendUint16(e.out, v)
}

func (e *encoder) putUint32(o Option, v uint32) {
	e.putHeader(o, 4)
	e.out = binary.BigEndian.AppendUint32(e.out, v)
}

func (e *encoder) putSeq(v uint32) { e.putUint32(OptSeq, v) }

func (e *encoder) putRingID(r RingID) {
	e.putHeader(OptRingID, 12)
	e.out = binary.BigEndian.AppendUint32(e.out, r.NodeID)
	e.out = binary.BigEndian.AppendUint64(e.out, r.Seq)
}

func putUint16List[T ~uint16](e *encoder, o Option, list []T) {
	e.putHeader(o, 2*len(list))
	for _, v := range list {
		e.out = binary.BigEndian.AppendUint16(e.out, uint16(v))
	}
}

func (m Preinit) encode(e *encoder) {
	e.putSeq(m.Seq)
	if strings.IndexByte(m.Cluster, 0) >= 0 {
		e.recordError(OptClusterName, "has a NUL byte")
	}
	e.putHeader(OptClusterName, len(m.Cluster))
	e.out = append(e.out, m.Cluster...)
}

func (m PreinitReply) encode(e *encoder) {
	e.putSeq(m.Seq)
	e.putUint8(OptTLSSupported, uint8(m.TLS))
	e.putBool(OptTLSCertRequired, m.CertRequired)
}

func (m StartTLS) encode(e *encoder) { e.putSeq(m.Seq) }

func (m Init) encode(e *encoder) {
	e.putSeq(m.Seq)
	// The two lists are optional here, whereas a reply must have both even if they are empty.
	if len(m.Messages) > 0 {
		putUint16List(e, OptSupportedMessages, m.Messages)
	}
	if len(m.Options) > 0 {
		putUint16List(e, OptSupportedOptions, m.Options)
	}
	e.putUint32(OptNodeID, m.NodeID)
	e.putUint16(OptAlgorithm, uint16(m.Algorithm))
	e.putUint32(OptHeartbeat, m.HeartbeatMS)
	if err := checkTieBreakerMode(m.TieBreaker.Mode); err != nil {
		e.recordError(OptTieBreaker, "%s", err)
	}
	if m.TieBreaker.Mode != TieNode && m.TieBreaker.NodeID != 0 {
		e.recordError(OptTieBreaker, "specifies node %d, but its mode does not use a node ID", m.TieBreaker.NodeID)
	}
	e.putHeader(OptTieBreaker, 5)
	e.out = append(e.out, byte(m.TieBreaker.Mode))
	e.out = binary.BigEndian.AppendUint32(e.out, m.TieBreaker.NodeID)
	e.putRingID(m.Ring)
	// OptHold is Quorate's own extension. It comes last and only if set, so that an INIT without it
	// is identical to that of corosync-qdevice.
	if m.Hold {
		e.putBool(OptHold, true)
	}
}

func (m InitReply) encode(e *encoder) {
	e.putUint16(OptReplyErrorCode, uint16(m.Code))
	putUint16List(e, OptSupportedMessages, m.Messages)
	putUint16List(e, OptSupportedOptions, m.Options)
	e.putSeq(m.Seq)
	e.putUint32(OptMaxRequest, m.MaxRequest)
	e.putUint32(OptMaxReply, m.MaxReply)
	putUint16List(e, OptSupportedAlgorithm, m.Algorithms)
}

func (m ServerError) encode(e *encoder) {
	if m.Seq != nil {
		e.putSeq(*m.Seq)
	}
	e.putUint16(OptReplyErrorCode, uint16(m.Code))
}

func (m SetOption) encode(e *encoder) {
	e.putSeq(m.Seq)
	if m.HeartbeatMS != nil {
		e.putUint32(OptHeartbeat, *m.HeartbeatMS)
	}
	if m.KeepActive != nil {
		e.putBool(OptKeepActive, *m.KeepActive)
	}
}

func (m SetOptionReply) encode(e *encoder) { SetOption(m).encode(e) }

// encode appends the body, which already consists of encoded options. It validates the body first,
// because the receiver decodes it like any other.
func (m EchoRequest) encode(e *encoder) {
	if _, err := parseOptions(m.Body); err != nil {
		e.err = err
		return
	}
	e.out = append(e.out, m.Body...)
}

func (m EchoReply) encode(e *encoder) { EchoRequest(m).encode(e) }

func (m NodeList) encode(e *encoder) {
	e.putSeq(m.Seq)
	e.putUint8(OptNodeListType, uint8(m.List))
	if m.List == ListMembership || m.Ring != (RingID{}) {
		e.putRingID(m.Ring)
	}
	if m.ConfigVersion != nil {
		e.putHeader(OptConfigVersion, 8)
		e.out = binary.BigEndian.AppendUint64(e.out, *m.ConfigVersion)
	}
	if m.List == ListQuorum || m.Quorate {
		e.putBool(OptQuorate, m.Quorate)
	}
	for _, n := range m.Nodes {
		n.encode(e)
	}
	if m.Heuristics != 0 {
		e.putUint8(OptHeuristics, uint8(m.Heuristics))
	}
}

// encode appends the node as one NODE_INFO option, whose value is a nested list of options.
func (n NodeInfo) encode(e *encoder) {
	if n.NodeID == 0 {
		e.recordError(OptNodeInfo, "has node ID 0")
	}
	// Each nested option has a header of four bytes.
	length := 8
	if n.DataCenterID != 0 {
		length += 8
	}
	if n.State != 0 {
		length += 5
	}
	e.putHeader(OptNodeInfo, length)
	e.putUint32(OptNodeID, n.NodeID)
	if n.DataCenterID != 0 {
		e.putUint32(OptDataCenterID, n.DataCenterID)
	}
	if n.State != 0 {
		e.putUint8(OptNodeState, uint8(n.State))
	}
}

func (m NodeListReply) encode(e *encoder) {
	e.putSeq(m.Seq)
	e.putUint8(OptNodeListType, uint8(m.List))
	e.putRingID(m.Ring)
	e.putUint8(OptVote, uint8(m.Vote))
}

func (m AskForVote) encode(e *encoder) { e.putSeq(m.Seq) }

func (m AskForVoteReply) encode(e *encoder) { VoteInfo(m).encode(e) }

func (m VoteInfo) encode(e *encoder) {
	e.putSeq(m.Seq)
	e.putUint8(OptVote, uint8(m.Vote))
	e.putRingID(m.Ring)
}

func (m VoteInfoReply) encode(e *encoder) { e.putSeq(m.Seq) }

func (m HeuristicsChange) encode(e *encoder) {
	e.putSeq(m.Seq)
	e.putUint8(OptHeuristics, uint8(m.Heuristics))
}

func (m HeuristicsChangeReply) encode(e *encoder) {
	e.putSeq(m.Seq)
	e.putUint8(OptVote, uint8(m.Vote))
	e.putRingID(m.Ring)
	e.putUint8(OptHeuristics, uint8(m.Heuristics))
}
