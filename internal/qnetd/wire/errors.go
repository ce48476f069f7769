package wire

import (
	"errors"
	"fmt"
	"strings"
)

// ErrorCode is the protocol's reply error code.
type ErrorCode uint16

// These are the reply error codes.
//
// The reaction of corosync-qdevice depends on the code. After the codes 15, 16 and 17 in an
// INIT_REPLY, it reconnects. After any other code, and after any SERVER_ERROR, an ffsplit or
// 2nodelms client exits. An lms client always tries again.
const (
	NoError                     ErrorCode = 0
	UnsupportedNeededMessage    ErrorCode = 1
	UnsupportedNeededOption     ErrorCode = 2
	TLSIsRequired               ErrorCode = 3 // A plaintext INIT was sent to a server that requires TLS.
	UnsupportedMessage          ErrorCode = 4
	MessageTooLong              ErrorCode = 5
	PreinitRequired             ErrorCode = 6
	DoesntContainRequiredOption ErrorCode = 7
	// The message is out of order, or only a server may send its type.
	UnexpectedMessage    ErrorCode = 8
	ErrorDecodingMessage ErrorCode = 9
	InternalError        ErrorCode = 10
	InitRequired         ErrorCode = 11
	// This also covers 2nodelms without exactly two configured nodes.
	UnsupportedAlgorithm            ErrorCode = 12
	InvalidHeartbeatInterval        ErrorCode = 13 // The interval is not between 1 and 120 s.
	UnsupportedAlgorithmMessage     ErrorCode = 14 // ASK_FOR_VOTE was sent under ffsplit.
	TieBreakerDiffersFromOtherNodes ErrorCode = 15
	AlgorithmDiffersFromOtherNodes  ErrorCode = 16
	DuplicateNodeID                 ErrorCode = 17 // Another connection of the cluster has the same node ID.
	InvalidConfigNodeList           ErrorCode = 18 // Under ffsplit, the list does not contain its sender.
	InvalidMembershipNodeList       ErrorCode = 19
)

var codeNames = []string{
	"NO_ERROR",
	"UNSUPPORTED_NEEDED_MESSAGE",
	"UNSUPPORTED_NEEDED_OPTION",
	"TLS_REQUIRED",
	"UNSUPPORTED_MESSAGE",
	"MESSAGE_TOO_LONG",
	"PREINIT_REQUIRED",
	"DOESNT_CONTAIN_REQUIRED_OPTION",
	"UNEXPECTED_MESSAGE",
	"ERROR_DECODING_MSG",
	"INTERNAL_ERROR",
	"INIT_REQUIRED",
	"UNSUPPORTED_DECISION_ALGORITHM",
	"INVALID_HEARTBEAT_INTERVAL",
	"UNSUPPORTED_DECISION_ALGORITHM_MESSAGE",
	"TIE_BREAKER_DIFFERS_FROM_OTHER_NODES",
	"ALGORITHM_DIFFERS_FROM_OTHER_NODES",
	"DUPLICATE_NODE_ID",
	"INVALID_CONFIG_NODE_LIST",
	"INVALID_MEMBERSHIP_NODE_LIST",
}

// String returns the name that the protocol uses for the code.
func (c ErrorCode) String() string { return nameOf("error", codeNames, int(c)) }

// DecodeError reports a malformed message.
type DecodeError struct {
	Type      Type
	Option    Option // Option is the malformed option. It is set only if HasOption is true.
	HasOption bool
	Reason    string
}

func (e *DecodeError) Error() string {
	if e.HasOption {
		return fmt.Sprintf("cannot decode %v: option %v %s", e.Type, e.Option, e.Reason)
	}
	return fmt.Sprintf("cannot decode %v: %s", e.Type, e.Reason)
}

// MissingOptionsError reports a well-formed message that lacks options that its receiver needs.
type MissingOptionsError struct {
	Type    Type
	Options []Option // Options lists all missing options.
	Seq     uint32   // Seq is the sequence number of the message, if HasSeq is true.
	HasSeq  bool
}

func (e *MissingOptionsError) Error() string {
	names := make([]string, len(e.Options))
	for i, o := range e.Options {
		names[i] = o.String()
	}
	return fmt.Sprintf("the message %v lacks required options: %s", e.Type, strings.Join(names, ", "))
}

// UnsupportedError reports a message of an unknown type.
type UnsupportedError struct{ Type Type }

func (e *UnsupportedError) Error() string {
	return fmt.Sprintf("message type %d is not part of the qnetd protocol", uint16(e.Type))
}

// TooLongError reports a message that is longer than the limit of the reader.
type TooLongError struct {
	Type   Type
	Length uint64 // Length is in bytes, and includes the header.
	Limit  int
}

func (e *TooLongError) Error() string {
	return fmt.Sprintf("the qnetd message %v has %d bytes, but the limit is %d", e.Type, e.Length, e.Limit)
}

// CodeOf returns the error code with which corosync-qnetd responds to a message that fails with
// err. It returns false for any other error, such as a failed connection, which needs no response.
func CodeOf(err error) (ErrorCode, bool) {
	switch {
	case errors.As(err, new(*DecodeError)):
		return ErrorDecodingMessage, true
	case errors.As(err, new(*MissingOptionsError)):
		return DoesntContainRequiredOption, true
	case errors.As(err, new(*UnsupportedError)):
		return UnsupportedMessage, true
	case errors.As(err, new(*TooLongError)):
		return MessageTooLong, true
	}
	return NoError, false
}
