package entry

import (
	"errors"
	"fmt"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/message"
)

// Code classifies an [Error]. Each frontend has one table that maps it to HTTP, gRPC or exit codes.
type Code = api.Code

// The codes are those of the HTTP API.
const (
	CodeInvalid            = api.CodeInvalid
	CodeNotFound           = api.CodeNotFound
	CodeConflict           = api.CodeConflict
	CodeRefused            = api.CodeRefused
	CodeForbidden          = api.CodeForbidden
	CodeUnauthenticated    = api.CodeUnauthenticated
	CodeLeaderKeyProtected = api.CodeLeaderKeyProtected
	CodeNoQuorum           = api.CodeNoQuorum
	CodeUnconfirmed        = api.CodeUnconfirmed
	CodeInDoubt            = api.CodeInDoubt
	CodeKV                 = api.CodeKV
	CodeExhausted          = api.CodeExhausted
	CodeInternal           = api.CodeInternal
)

// Error is a failure that is returned to a client or to another witness.
type Error struct {
	Code Code   `json:"code"`
	Rule string `json:"rule,omitempty"` // The ID of the rule that refused the command, if any.
	Msg  string `json:"msg"`

	cause message.Message
}

// Error returns the message for the operator.
func (e *Error) Error() string {
	if e.Rule != "" {
		return fmt.Sprintf("%s (rule %s)", e.Msg, e.Rule)
	}
	return e.Msg
}

// Is makes errors.Is(err, &Error{Code: c}) compare the codes, and the rules if the target has one.
// It also lets a key-value store error that was converted by [KVError] match its sentinel in
// package kv again.
func (e *Error) Is(target error) bool {
	var t *Error
	if errors.As(target, &t) {
		return t.Code == e.Code && (t.Rule == "" || t.Rule == e.Rule)
	}
	return e.Code == CodeKV && target.Error() == e.Msg
}

// ErrorCode returns the code of err, or CodeInternal.
func ErrorCode(err error) Code {
	var e *Error
	if errors.As(err, &e) {
		return e.Code
	}
	return CodeInternal
}

// ErrNoQuorum means that this witness knows no Raft leader. If a proposal returns exactly this
// value, the proposal has not reached any leader.
var ErrNoQuorum = &Error{
	Code: CodeNoQuorum,
	Msg: "the witnesses have no Raft leader, because fewer than a majority can reach each other. " +
		"Run `witnessctl status` against each witness to find out which are down or cut off",
}

// KVError converts an error of the key-value store to the form in which a result carries it. It
// returns nil for nil.
func KVError(err error) *Error {
	if err == nil {
		return nil
	}
	return &Error{Code: CodeKV, Msg: err.Error()}
}

// Errorf returns an error with a code and a formatted message, but without a rule.
func Errorf(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Msg: fmt.Sprintf(format, args...)}
}

// Refusedf returns a refusal by a rule. Operators can use the ID of the rule to look it up or to
// override it.
func Refusedf(rule, format string, args ...any) *Error {
	return &Error{Code: CodeRefused, Rule: rule, Msg: fmt.Sprintf(format, args...)}
}

// Unsafef returns the refusal of a leader's decision that would violate a safety rule.
func Unsafef(format string, args ...any) *Error {
	return &Error{Code: CodeRefused, Rule: "plan.unsafe", Msg: fmt.Sprintf(format, args...)}
}

// Refuse returns a refusal by a rule. Use it instead of [Refusedf] if the state machine records the
// cause.
func Refuse(rule string, cause message.Message) *Error {
	return &Error{Code: CodeRefused, Rule: rule, Msg: cause.String(), cause: cause}
}

// Cause returns the error in the form that the state machine may store. Unless the error comes from
// [Refuse], that is only its code and its rule, because Msg can differ between versions.
func (e *Error) Cause() message.Message {
	if e.cause != message.None {
		return e.cause
	}
	return message.New("log.error", "error", e.Code, "rule", e.Rule)
}
