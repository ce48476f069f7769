package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"quorate/witness"
	"quorate/witness/entry"
	"quorate/witness/escape"
	"quorate/witness/host"
	"quorate/witness/manifest"
)

// status is the one table from the code of an error to the status of HTTP.
var status = map[entry.Code]int{
	entry.CodeInvalid:   http.StatusBadRequest,
	entry.CodeKV:        http.StatusBadRequest,
	entry.CodeNotFound:  http.StatusNotFound,
	entry.CodeConflict:  http.StatusConflict,
	entry.CodeRefused:   http.StatusUnprocessableEntity, // 403 is for who asks, not for what
	entry.CodeForbidden: http.StatusForbidden,
	entry.CodeUnknown:   http.StatusUnauthorized,
	entry.CodeGuarded:   http.StatusLocked,
	entry.CodeExhausted: http.StatusTooManyRequests,
	entry.CodeInternal:  http.StatusInternalServerError,
	entry.CodeUnproven:  http.StatusBadGateway, // the device behind us gave no proof
	entry.CodeNoQuorum:  http.StatusServiceUnavailable,
}

// Status returns the HTTP status for a code; 500 for one that it does not know.
func Status(c entry.Code) int { return cmp.Or(status[c], http.StatusInternalServerError) }

// Error is the body of every answer that is not a success.
type Error struct {
	Meta
	Code    entry.Code      `json:"code" doc:"kind of failure; the HTTP status follows from it" enum:"invalid,kv,not-found,conflict,refused,forbidden,unauthenticated,guarded,exhausted,internal,unproven,no-quorum"`
	Rule    string          `json:"rule,omitempty" doc:"id of the rule that refused; a request may override it by name"`
	Message string          `json:"message" doc:"what happened, what it means, what to do next"`
	Explain string          `json:"explain,omitempty" doc:"command that shows the whole reason"`
	Request uint64          `json:"request,omitempty" doc:"id of the request that ended so"`
	Faults  manifest.Faults `json:"faults,omitempty" doc:"all faults of a configuration"`
	Losses  []host.Loss     `json:"losses,omitempty" doc:"what a configuration would take from services that run now"`
}

// Error returns the message.
func (e *Error) Error() string {
	if e.Rule == witness.RuleConfirm || len(e.Faults) > 0 { // lists, whose items are escaped
		return escape.Lines(e.Message)
	}
	return escape.Line(e.Message)
}

// GetStatus returns the HTTP status.
func (e *Error) GetStatus() int { return Status(e.Code) }

// fail turns any error into the body that answers it. subject is the cluster
// that it is about, or "".
func (a *API) fail(err error, subject string) *Error {
	out := &Error{Meta: a.meta(a.b.State()), Code: entry.ErrorCode(err), Message: err.Error()}
	var own *Error
	var domain *entry.Error
	switch {
	case errors.As(err, &own):
		return own
	case errors.As(err, &domain):
		out.Rule, out.Message = domain.Rule, domain.Msg
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		out.Code = entry.CodeNoQuorum
		out.Message = "no majority of the witnesses answered in time; what was asked may or may not be done: look before asking again, or ask again with the same key"
	default:
		a.log.Error("request failed", "err", err)
		out.Message = "this witness failed at the request; its log says why"
	}
	switch out.Code {
	case entry.CodeNoQuorum:
		out.Explain = "witnessctl status"
	case entry.CodeRefused, entry.CodeUnproven, entry.CodeGuarded, entry.CodeConflict:
		if subject != "" {
			out.Explain = "witnessctl cluster explain " + subject
		}
	}
	return out
}

func errorf(code entry.Code, format string, args ...any) error {
	return &entry.Error{Code: code, Msg: fmt.Sprintf(format, args...)}
}

// humaContext is huma.Context under a name that leaves its method Context alone.
type humaContext = huma.Context

// plainContext is a request whose malformed parameters and bodies are answered
// with 400 and our own body: 422 is for refusals by a rule.
type plainContext struct {
	humaContext
	invalid bool
}

func (c *plainContext) SetStatus(code int) {
	if c.invalid && code == http.StatusUnprocessableEntity {
		code = http.StatusBadRequest
	}
	c.humaContext.SetStatus(code)
}

func (c *plainContext) SetHeader(name, value string) {
	if value == "application/problem+json" {
		value = "application/json"
	}
	c.humaContext.SetHeader(name, value)
}

// Unwrap gives the adapter its own context back.
func (c *plainContext) Unwrap() huma.Context { return c.humaContext }

func plainErrors(ctx huma.Context, next func(huma.Context)) {
	next(&plainContext{humaContext: ctx})
}

// ownErrors turns the framework's own errors into ours.
func (a *API) ownErrors(ctx huma.Context, _ string, v any) (any, error) {
	model, ok := v.(*huma.ErrorModel)
	if !ok {
		return v, nil
	}
	if c, ok := ctx.(*plainContext); ok {
		c.invalid = true
	}
	out := &Error{Meta: a.meta(a.b.State()), Code: entry.CodeInvalid, Message: model.Detail}
	if model.Status >= 500 {
		out.Code = entry.CodeInternal
	}
	var details []string
	for _, d := range model.Errors {
		details = append(details, strings.TrimPrefix(d.Location+": "+d.Message, ": "))
	}
	if len(details) > 0 {
		out.Message = strings.Join(details, "; ")
	}
	return out, nil
}
