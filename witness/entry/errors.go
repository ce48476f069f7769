package entry

import (
	"errors"
	"fmt"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/message"
)

// Code says what kind of failure an [Error] is. Frontends map it to HTTP, gRPC
// and exit codes in one table each.
type Code = api.Code

// The codes are those of the HTTP API.
const (
	CodeInvalid     = api.CodeInvalid
	CodeNotFound    = api.CodeNotFound
	CodeConflict    = api.CodeConflict
	CodeRefused     = api.CodeRefused
	CodeForbidden   = api.CodeForbidden
	CodeUnknown     = api.CodeUnauthenticated
	CodeGuarded     = api.CodeLeaderKeyProtected
	CodeNoQuorum    = api.CodeNoQuorum
	CodeUnconfirmed = api.CodeUnconfirmed
	CodeInDoubt     = api.CodeInDoubt
	CodeKV          = api.CodeKV
	CodeExhausted   = api.CodeExhausted
	CodeInternal    = api.CodeInternal
)

// Error is a failure that crosses the edge of the program.
type Error struct {
	Code Code   `json:"code"`
	Rule string `json:"rule,omitempty"` // id of the rule that refused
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

// Is makes errors.Is(err, &Error{Code: c}) compare codes, and lets a key space
// error that travelled through the log match its kv sentinel again.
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

// ErrNoQuorum says that this witness has no leader to ask. Where a proposal returns this very value, it reached none.
var ErrNoQuorum = &Error{
	Code: CodeNoQuorum,
	Msg: "the witnesses have no Raft leader, because fewer than a majority can reach each other. " +
		"Run `witnessctl status` against each witness to find out which are down or cut off",
}

// KVError returns an error of the key space as it travels in a result; nil for nil.
func KVError(err error) *Error {
	if err == nil {
		return nil
	}
	return &Error{Code: CodeKV, Msg: err.Error()}
}

// Errorf makes an error that no rule stands behind.
func Errorf(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Msg: fmt.Sprintf(format, args...)}
}

// Refusedf makes the refusal by a rule, whose id people may look up or override.
func Refusedf(rule, format string, args ...any) *Error {
	return &Error{Code: CodeRefused, Rule: rule, Msg: fmt.Sprintf(format, args...)}
}

// Unsafef makes the refusal of a plan that would break a safety rule.
func Unsafef(format string, args ...any) *Error {
	return &Error{Code: CodeRefused, Rule: "plan.unsafe", Msg: fmt.Sprintf(format, args...)}
}

// Refuse returns a refusal by a rule. Use it instead of [Refusedf] if the state machine records the cause.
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
