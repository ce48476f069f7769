package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// problems is the one table of codes: the status of HTTP, the title, and what to do.
var problems = map[entry.Code]struct {
	status    int
	title, do string
}{
	entry.CodeInvalid:   {http.StatusBadRequest, "Invalid request", "Nothing was changed. Correct the reported errors before you send the request again."},
	entry.CodeKV:        {http.StatusBadRequest, "Key-value store error", "Nothing was changed. The `detail` field contains the etcd error."},
	entry.CodeNotFound:  {http.StatusNotFound, "Not found", "Nothing was changed. Check the name. If the object was just created, retry with `consistent=1`."},
	entry.CodeConflict:  {http.StatusConflict, "Conflict with the current state", "Read the current state, and check whether the request is still needed."},
	entry.CodeRefused:   {http.StatusUnprocessableEntity, "Rejected by a rule", "The `rule` field names the rule, and the `explain` field has a command that shows the details."}, // 403 is for who asks, not for what
	entry.CodeForbidden: {http.StatusForbidden, "Permission denied", "Nothing was changed. Ask an admin for the role that is named in the `detail` field."},
	entry.CodeUnknown:   {http.StatusUnauthorized, "Authentication required", "Use a client certificate, or send a token in the header `Authorization: Bearer TOKEN`."},
	entry.CodeGuarded:   {http.StatusLocked, "The leader key is protected", "Patroni's leader key cannot be changed now. Wait until the old primary has been fenced."},
	entry.CodeExhausted: {http.StatusTooManyRequests, "Limit exceeded", "Retry after the time in the Retry-After header, or use another witness."},
	entry.CodeInternal:  {http.StatusInternalServerError, "Internal error", "Use another witness. Report the bug together with the log of this witness."},
	entry.CodeNoQuorum:  {http.StatusServiceUnavailable, "No quorum", "Use another witness, or retry after the time in the Retry-After header. Keep the same Idempotency-Key."},
	// Libraries repeat 408, 409, 429 and 5xx by themselves, and proxies take 502 for a broken server.
	entry.CodeUnconfirmed: {http.StatusFailedDependency, "The result is unconfirmed", "The action was not confirmed, so assume that the host is still running. Check the host before you try again."},
	entry.CodeInDoubt:     {http.StatusFailedDependency, "The request may have been accepted", "Do not repeat the request. Look it up with GET /v1/requests?consistent=1&key=KEY."},
}

// StatusForCode returns the HTTP status for a code; 500 for one that it does not know.
func StatusForCode(c entry.Code) int {
	return cmp.Or(problems[c].status, http.StatusInternalServerError)
}

const problemType = "application/problem+json"

// Problem is the body of every answer that is not a success, by RFC 9457.
type Problem struct {
	Error
	Type     string `json:"type" format:"uri-reference" doc:"URI of the error code (/problems/CODE). A GET request to it returns advice"`
	Title    string `json:"title" doc:"short description of the error code"`
	Status   int    `json:"status" doc:"HTTP status code"`
	Detail   string `json:"detail" doc:"same text as the message field"`
	Instance string `json:"instance" format:"uri-reference" doc:"URI of this occurrence: the type field, followed by # and the X-Request-Id"`
}

// Error is what a [Problem] says beyond the standard.
type Error struct {
	api.Meta
	api.RequestOutcome
	Code    entry.Code       `json:"code" doc:"error code. It determines the HTTP status, except for 405, 412, 413 and 415" enum:"invalid,kv,not-found,conflict,refused,forbidden,unauthenticated,leader-key-protected,exhausted,internal,unconfirmed,in-doubt,no-quorum"`
	Rule    string           `json:"rule,omitempty" doc:"ID of the rule that rejected the request. Some rules can be overridden by their ID"`
	Message string           `json:"message" doc:"error message with the impact, the cause and the next step"`
	Explain string           `json:"explain,omitempty" doc:"command that shows the details"`
	Request uint64           `json:"request,omitempty" doc:"ID of the request that failed"`
	Errors  api.ConfigErrors `json:"errors,omitempty" doc:"all errors in the configuration"`
	Losses  []host.Loss      `json:"losses,omitempty" doc:"how the configuration change would disrupt running services"`
	Key     string           `json:"key,omitempty" doc:"idempotency key of a request whose effect is unknown. Look it up with GET /v1/requests?key=KEY"`

	status int // if it is not that of the code
}

// Error returns the message.
func (e *Error) Error() string {
	if e.Rule == api.RuleConfigConfirm || len(e.Errors) > 0 { // lists, whose items are escaped
		return escape.Lines(e.Message)
	}
	return escape.Line(e.Message)
}

// GetStatus returns the HTTP status.
func (e *Error) GetStatus() int { return cmp.Or(e.status, StatusForCode(e.Code)) }

// passing says whether it speaks of the witness that answers and of the moment, not of the request.
func (e *Error) passing() bool {
	return e.Code == entry.CodeNoQuorum || e.Code == entry.CodeInternal || e.Code == entry.CodeExhausted && e.Rule != api.RuleRequestKeys
}

// fail turns any error into the body that answers it. subject is the cluster
// that it is about, or "".
func (a *API) fail(err error, subject string) *Error {
	out := &Error{Meta: a.meta(a.b.State()), Code: entry.ErrorCode(err), Message: err.Error()}
	var own *Error
	var domain *entry.Error
	switch {
	case errors.As(err, &own):
		own.Meta = cmp.Or(own.Meta, out.Meta)
		return own
	case errors.As(err, &domain):
		out.Rule, out.Message = domain.Rule, domain.Msg
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		out.Code = entry.CodeNoQuorum
		out.Message = "the request may or may not take effect, because no quorum of witnesses responded in time. " +
			"Check the result before you repeat it, or retry with the same idempotency key"
	default:
		a.log.Error("request failed", "err", err)
		out.Message = "the request failed with an internal error. See the log of this witness"
	}
	switch out.Code {
	case entry.CodeNoQuorum:
		out.Explain = "witnessctl status"
	case entry.CodeRefused, entry.CodeUnconfirmed, entry.CodeGuarded, entry.CodeConflict:
		if room, _, _ := strings.Cut(out.Rule, "."); subject != "" && room != "drill" && room != "freeze" && room != "rule" { // those say all themselves
			out.Explain = "witnessctl cluster explain " + subject
		}
	}
	return out
}

func errorf(code entry.Code, format string, args ...any) error {
	return &entry.Error{Code: code, Msg: fmt.Sprintf(format, args...)}
}

// problem completes an error, and the header of its answer.
func (c *caller) problem(e *Error) *Problem {
	switch {
	case e.Effect != "":
	// With a key this may be a repetition, and its sender sees only the last answer: that has to speak for all of them, or for none.
	case c.op.order && (e.Code == entry.CodeInvalid || c.keyless && e.Code != entry.CodeInternal):
		e.Effect = api.EffectNone
	case c.op.order && e.passing(), c.op.changes() && e.GetStatus() >= http.StatusInternalServerError:
		e.Effect = api.EffectUnknown
	}
	switch {
	case e.Code == entry.CodeUnknown:
		c.header.Set("WWW-Authenticate", "Bearer")
	case e.passing() && e.Code != entry.CodeInternal:
		c.header.Set("Retry-After", "1") // an election takes about as long
	}
	c.header.Set("Content-Type", problemType)
	kind := "/problems/" + string(e.Code)
	return &Problem{Error: *e, Type: kind, Title: problems[e.Code].title, Status: e.GetStatus(), Detail: e.Message, Instance: kind + "#" + url.PathEscape(c.id)}
}

// explainProblem is the page behind the type of a problem.
func (a *API) explainProblem(w http.ResponseWriter, r *http.Request) {
	if p, ok := problems[entry.Code(r.PathValue("code"))]; ok {
		fmt.Fprintf(w, "%s (%d). %s\n", p.title, p.status, p.do)
	} else {
		a.notFound(w, r)
	}
}

// refuse answers outside of the framework.
func (a *API) refuse(w http.ResponseWriter, r *http.Request, err error) {
	p := callerOf(r.Context()).problem(a.fail(err, ""))
	w.WriteHeader(p.Status)
	_ = json.NewEncoder(w).Encode(p) // a client that is gone needs no answer
}

// humaContext is huma.Context under a name that leaves its method Context alone.
type humaContext = huma.Context

// ownStatus is a request whose status ownErrors may choose: the framework's 422 is ours for refusals by a rule.
type ownStatus struct {
	humaContext
	status int
}

func (c *ownStatus) SetStatus(code int) { c.humaContext.SetStatus(cmp.Or(c.status, code)) }

// Unwrap gives the adapter its own context back.
func (c *ownStatus) Unwrap() huma.Context { return c.humaContext }

// ownErrors turns each error that the framework is about to write into a [Problem].
func (a *API) ownErrors(ctx huma.Context, _ string, v any) (any, error) {
	c := callerOf(ctx.Context())
	e, ours := v.(*Error)
	if model, ok := v.(*huma.ErrorModel); ok {
		e = a.malformed(model, c.faults)
	} else if !ours {
		return v, nil
	}
	p := c.problem(e)
	if ctx, ok := ctx.(*ownStatus); ok {
		ctx.status = p.Status
	}
	return p, nil
}

// malformed tells what the framework has found in a request, and the other faults of its form.
func (a *API) malformed(model *huma.ErrorModel, faults []string) *Error {
	for _, d := range model.Errors {
		if fault := strings.TrimPrefix(d.Location+": "+d.Message, ": "); !slices.Contains(faults, fault) {
			faults = append(faults, fault)
		}
	}
	out := &Error{Meta: a.meta(a.b.State()), Code: entry.CodeInvalid, Message: cmp.Or(strings.Join(faults, "; "), model.Detail)}
	switch model.Status {
	case http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType:
		out.status, out.Message = model.Status, cmp.Or(model.Detail, out.Message)
		if model.Status == http.StatusUnsupportedMediaType {
			out.Message = "the request body must be JSON, with Content-Type: application/json"
		}
	case http.StatusInternalServerError:
		out.Code = entry.CodeInternal
	}
	return out
}
