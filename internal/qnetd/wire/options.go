package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
)

// options holds the decoded options of a message body, whatever the type of the message.
// corosync-qnetd also decodes every option in every message.
type options struct {
	present uint64 // present has one bit for each option that occurred. See presenceBit.

	seq, nodeID, maxRequest, maxReply, heartbeat uint32
	cluster                                      string
	tls                                          TLS
	certRequired, quorate, keepActive, hold      bool
	messages                                     []Type
	options                                      []Option
	algorithms                                   []Algorithm
	code                                         ErrorCode
	algorithm                                    Algorithm
	ring                                         RingID
	configVersion                                uint64
	dataCenter                                   uint32
	state                                        NodeState
	nodes                                        []NodeInfo
	list                                         ListType
	vote                                         Vote
	tieBreaker                                   TieBreaker
	heuristics                                   Heuristics
}

func (o *options) has(opt Option) bool { return o.present&presenceBit(opt) != 0 }

// presenceBit returns the bit of an option in options.present, or 0 for an unknown option, such as
// one from a later version.
func presenceBit(opt Option) uint64 {
	switch {
	case int(opt) < len(optionNames):
		return 1 << opt
	case opt == OptHold:
		return 1 << 63
	}
	return 0
}

// fixedSizes has the length in bytes of each option whose length is fixed.
var fixedSizes = map[Option]int{
	OptSeq:             4,
	OptTLSSupported:    1,
	OptTLSCertRequired: 1,
	OptReplyErrorCode:  2,
	OptMaxRequest:      4,
	OptMaxReply:        4,
	OptNodeID:          4,
	OptAlgorithm:       2,
	OptHeartbeat:       4,
	OptRingID:          12,
	OptConfigVersion:   8,
	OptDataCenterID:    4,
	OptNodeState:       1,
	OptNodeListType:    1,
	OptVote:            1,
	OptQuorate:         1,
	OptTieBreaker:      5,
	OptHeuristics:      1,
	OptKeepActive:      1,
	OptHold:            1,
}

// byteRanges has the lowest and the highest valid value of one-byte options.
var byteRanges = map[Option][2]uint8{
	OptTLSSupported: {0, 2}, OptNodeState: {1, 3}, OptNodeListType: {0, 3}, OptVote: {1, 5},
	OptQuorate: {0, 1}, OptHeuristics: {1, 2}, OptKeepActive: {0, 1}, OptHold: {0, 1},
}

// checkByteRange returns an error if v is not a valid value of the one-byte option o. Like the
// other errors in this file, its text continues a sentence that starts with the name of the option.
func checkByteRange(o Option, v uint8) error {
	if r, limited := byteRanges[o]; limited && (v < r[0] || v > r[1]) {
		return fmt.Errorf("is %d, but must be %d to %d", v, r[0], r[1])
	}
	return nil
}

// checkTieBreakerMode returns an error unless m is one of the three modes of the protocol.
func checkTieBreakerMode(m TieBreakerMode) error {
	if m < TieLowest || m > TieNode {
		return fmt.Errorf("has mode %d, but the mode must be 1 to 3", m)
	}
	return nil
}

// parseOptions decodes all options of a message body. It skips unknown options, and rejects
// repeated ones except for OptNodeInfo.
func parseOptions(body []byte) (options, *DecodeError) {
	var o options
	err := forEachOption(body, func(opt Option, value []byte) *DecodeError {
		if presenceBit(opt) == 0 {
			return nil
		}
		// Since Debian's version 3.0.3-1+deb12u1, corosync-qnetd also rejects a repeated option.
		if o.has(opt) && opt != OptNodeInfo {
			return &DecodeError{Option: opt, HasOption: true, Reason: "occurs twice"}
		}
		if err := o.decodeOption(opt, value); err != nil {
			return &DecodeError{Option: opt, HasOption: true, Reason: err.Error()}
		}
		o.present |= presenceBit(opt)
		return nil
	})
	return o, err
}

// forEachOption calls visit with the number and the value of each option in body, and stops at the
// first error. An empty or truncated body is also an error.
func forEachOption(body []byte, visit func(Option, []byte) *DecodeError) *DecodeError {
	if len(body) == 0 {
		return &DecodeError{Reason: "the message body is empty"}
	}
	for len(body) > 0 {
		if len(body) < 4 {
			return &DecodeError{Reason: "the data ends inside an option header"}
		}
		opt, length := Option(binary.BigEndian.Uint16(body)), int(binary.BigEndian.Uint16(body[2:]))
		body = body[4:]
		if length > len(body) {
			return &DecodeError{Option: opt, HasOption: true, Reason: "is truncated"}
		}
		if err := visit(opt, body[:length]); err != nil {
			return err
		}
		body = body[length:]
	}
	return nil
}

// decodeOption validates the value of one option and stores it in the corresponding field.
func (o *options) decodeOption(opt Option, value []byte) error {
	// This check ensures that no case below reads past the end of the value.
	if size, fixed := fixedSizes[opt]; fixed && len(value) != size {
		return fmt.Errorf("is %d bytes long, but must be %d", len(value), size)
	}
	if _, hasRange := byteRanges[opt]; hasRange {
		if err := checkByteRange(opt, value[0]); err != nil {
			return err
		}
	}
	switch opt {
	case OptSeq:
		o.seq = binary.BigEndian.Uint32(value)
	case OptClusterName:
		if bytes.IndexByte(value, 0) >= 0 {
			return errors.New("has a NUL byte")
		}
		o.cluster = string(value)
	case OptTLSSupported:
		o.tls = TLS(value[0])
	case OptTLSCertRequired: // This is the only flag for which version 3.0.3 accepts any value.
		o.certRequired = value[0] != 0
	case OptSupportedMessages:
		return decodeUint16List(&o.messages, value)
	case OptSupportedOptions:
		return decodeUint16List(&o.options, value)
	case OptSupportedAlgorithm:
		return decodeUint16List(&o.algorithms, value)
	case OptReplyErrorCode:
		o.code = ErrorCode(binary.BigEndian.Uint16(value))
	case OptMaxRequest:
		o.maxRequest = binary.BigEndian.Uint32(value)
	case OptMaxReply:
		o.maxReply = binary.BigEndian.Uint32(value)
	case OptNodeID:
		o.nodeID = binary.BigEndian.Uint32(value)
	case OptAlgorithm:
		o.algorithm = Algorithm(binary.BigEndian.Uint16(value))
	case OptHeartbeat:
		o.heartbeat = binary.BigEndian.Uint32(value)
	case OptRingID:
		o.ring = RingID{NodeID: binary.BigEndian.Uint32(value), Seq: binary.BigEndian.Uint64(value[4:])}
	case OptConfigVersion:
		o.configVersion = binary.BigEndian.Uint64(value)
	case OptDataCenterID:
		o.dataCenter = binary.BigEndian.Uint32(value)
	case OptNodeState:
		o.state = NodeState(value[0])
	case OptNodeInfo:
		return o.decodeNodeInfo(value)
	case OptNodeListType:
		o.list = ListType(value[0])
	case OptVote:
		o.vote = Vote(value[0])
	case OptQuorate:
		o.quorate = value[0] == 1
	case OptTieBreaker:
		return o.decodeTieBreaker(value)
	case OptHeuristics:
		o.heuristics = Heuristics(value[0])
	case OptKeepActive:
		o.keepActive = value[0] == 1
	case OptHold:
		o.hold = value[0] == 1
	}
	return nil
}

// decodeTieBreaker stores a TIE_BREAKER option, which has one byte for the mode and four bytes for
// a node ID. The caller has checked the length.
func (o *options) decodeTieBreaker(v []byte) error {
	mode := TieBreakerMode(v[0])
	if err := checkTieBreakerMode(mode); err != nil {
		return err
	}
	o.tieBreaker = TieBreaker{Mode: mode}
	// The node ID is always present, but has no meaning in the other modes.
	if mode == TieNode {
		o.tieBreaker.NodeID = binary.BigEndian.Uint32(v[1:])
	}
	return nil
}

// decodeNodeInfo appends the node that a NODE_INFO option describes. Its value is a nested list of
// options, of which only the node ID, the data center ID and the state are used.
func (o *options) decodeNodeInfo(v []byte) error {
	var node options
	err := forEachOption(v, func(opt Option, value []byte) *DecodeError {
		if opt != OptNodeID && opt != OptDataCenterID && opt != OptNodeState {
			return nil
		}
		if err := node.decodeOption(opt, value); err != nil {
			return &DecodeError{Option: opt, HasOption: true, Reason: err.Error()}
		}
		return nil
	})
	switch {
	case err != nil && err.HasOption:
		return fmt.Errorf("contains %v, which %s", err.Option, err.Reason)
	case err != nil:
		return errors.New("is malformed: " + err.Reason)
	case node.nodeID == 0:
		return errors.New("has no node ID, or node ID 0")
	}
	o.nodes = append(o.nodes, NodeInfo{NodeID: node.nodeID, DataCenterID: node.dataCenter, State: node.state})
	return nil
}

// decodeUint16List appends the big-endian 16-bit numbers in v to *to.
func decodeUint16List[T ~uint16](to *[]T, v []byte) error {
	if len(v)%2 != 0 {
		return fmt.Errorf("must be a list of 16-bit numbers, but is %d bytes long", len(v))
	}
	for ; len(v) > 0; v = v[2:] {
		*to = append(*to, T(binary.BigEndian.Uint16(v)))
	}
	return nil
}
