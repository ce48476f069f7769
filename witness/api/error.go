package api

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/escape"
)

// Code classifies an [Error], so that a client can react without parsing the message.
type Code string

// These are the values of [Error.Code].
const (
	CodeInvalid            Code = "invalid"              // The request is invalid, and nothing has changed.
	CodeNotFound           Code = "not-found"            // The request names something that does not exist.
	CodeConflict           Code = "conflict"             // The state has changed. Read it again.
	CodeRefused            Code = "refused"              // A rule forbids the request.
	CodeForbidden          Code = "forbidden"            // The caller lacks a permission.
	CodeUnauthenticated    Code = "unauthenticated"      // The caller has no valid credentials.
	CodeLeaderKeyProtected Code = "leader-key-protected" // The leader key belongs to a primary that is not fenced yet.
	CodeNoQuorum           Code = "no-quorum"            // This witness cannot reach a Raft leader.
	CodeUnconfirmed        Code = "unconfirmed"          // Fencing was not confirmed. Treat the host as running.
	CodeInDoubt            Code = "in-doubt"             // A request without an idempotency key may have been accepted.
	CodeKV                 Code = "kv"                   // The key-value store returned an etcd error.
	CodeExhausted          Code = "exhausted"            // A quota or rate limit is reached.
	CodeInternal           Code = "internal"             // The witness has a bug.
)

// Error is the body of a response whose status is not 2xx, without the generic fields of RFC 9457.
type Error struct {
	Meta
	RequestOutcome
	Code Code   `json:"code"`
	Rule string `json:"rule,omitempty"` // Rule is the ID of the rule that refused the request.
	// Message describes the error for operators.
	Message string `json:"message"`
	Explain string `json:"explain,omitempty"` // Explain is a command that shows the full reason.
	Request uint64 `json:"request,omitempty"` // Request is the ID of the request that failed.
	// Errors lists the validation errors of a rejected configuration.
	Errors ConfigErrors `json:"errors,omitempty"`
	// Losses lists the effects of a configuration that the operator must confirm.
	Losses []ConfigLoss `json:"losses,omitempty"`
	// Key is the idempotency key of a request whose effect is unknown.
	Key string `json:"key,omitempty"`
}

// RuleConfigConfirm is the ID of the rule that refuses a configuration with an unconfirmed
// [ConfigLoss].
const RuleConfigConfirm = "config.confirm"

// Error returns the message, with control characters escaped.
func (e *Error) Error() string {
	if e.Rule == RuleConfigConfirm || len(e.Errors) > 0 { // These messages have one line for each item.
		return escape.Lines(e.Message)
	}
	return escape.Line(e.Message)
}

// ConfigLoss is a harmful effect of a new configuration on a running service: the service would
// lose its quorum vote, its failover protection or its DNS names.
type ConfigLoss struct {
	Kind         string `json:"kind"`          // Kind is cluster, zone, pool or external_record.
	Name         string `json:"name"`          // Name is the name with which the operator confirms the loss.
	LossType     string `json:"what"`          // LossType is vote, protection or names.
	CurrentState string `json:"current_state"` // CurrentState describes the service that is running now.
	Text         string `json:"text"`          // Text describes what would happen to the service.
}

// ConfigError is one validation error in a configuration.
type ConfigError struct {
	File    string `json:"file" doc:"the name of the file, as given in the request"`
	Line    int    `json:"line" doc:"the line number, starting at 1; 0 if the error concerns the whole file"`
	Path    string `json:"path,omitempty" doc:"the location in the document, such as clusters[0].members[1].host"`
	Message string `json:"message" doc:"a description of the error"`

	Missing string `json:"missing,omitempty" doc:"the type and name of a missing object, such as 'site north'. The file refers to this object, but the object is not configured"`
}

// String returns "file:line: message", or "file: message" if the error concerns the whole file.
func (f ConfigError) String() string {
	if f.Line == 0 {
		return f.File + ": " + f.Message
	}
	return fmt.Sprintf("%s:%d: %s", f.File, f.Line, f.Message)
}

// ConfigErrors are all validation errors of a configuration, in the order of files and lines.
type ConfigErrors []ConfigError

// Error returns one line for each error.
func (f ConfigErrors) Error() string {
	lines := make([]string, len(f))
	for i := range f {
		lines[i] = escape.Line(f[i].String())
	}
	return strings.Join(lines, "\n")
}

// RuleRequestKeys is the ID of the rule that refuses a request because the quota for stored
// idempotency keys is exhausted.
const RuleRequestKeys = "request.keys"
