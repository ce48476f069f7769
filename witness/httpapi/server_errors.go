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

// problems maps each error code to its HTTP status, its title, and advice for the client.
var problems = map[entry.Code]struct {
	status        int
	title, advice string
}{
	entry.CodeInvalid: {
		http.StatusBadRequest,
		"Invalid request",
		"Nothing was changed. Correct the reported errors before you send the request again.",
	},
	entry.CodeKV: {
		http.StatusBadRequest,
		"Key-value store error",
		"Nothing was changed. The `detail` field contains the etcd error.",
	},
	entry.CodeNotFound: {
		http.StatusNotFound,
		"Not found",
		"Nothing was changed. Check the name. If the object was just created, retry with `consistent=1`.",
	},
	entry.CodeConflict: {
		http.StatusConflict,
		"Conflict with the current state",
		"Read the current state, and check whether the request is still needed.",
	},
	// The status for a refusal by a rule is 422, because 403 is about the caller and not about the
	// request.
	entry.CodeRefused: {
		http.StatusUnprocessableEntity,
		"Rejected by a rule",
		"The `rule` field names the rule that rejected the request. " +
			"The `explain` field has a command that shows the details.",
	},
	entry.CodeForbidden: {
		http.StatusForbidden,
		"Permission denied",
		"Nothing was changed. Ask an admin for the role that is named in the `detail` field.",
	},
	entry.CodeUnauthenticated: {
		http.StatusUnauthorized,
		"Authentication required",
		"Use a client certificate, or send a token in the header `Authorization: Bearer TOKEN`.",
	},
	entry.CodeLeaderKeyProtected: {
		http.StatusLocked,
		"The leader key is protected",
		"Patroni's leader key cannot be changed now. Wait until the old primary has been fenced.",
	},
	entry.CodeExhausted: {
		http.StatusTooManyRequests,
		"Limit exceeded",
		"Retry after the time in the Retry-After header, or use another witness.",
	},
	entry.CodeInternal: {
		http.StatusInternalServerError,
		"Internal error",
		"Use another witness. Report the bug together with the log of this witness.",
	},
	entry.CodeNoQuorum: {
		http.StatusServiceUnavailable,
		"No quorum",
		"Use another witness, or retry after the time in the Retry-After header. Keep the same Idempotency-Key.",
	},
	// These two codes use 424, because HTTP libraries retry 408, 409, 429 and 5xx automatically,
	// and proxies treat 502 as a broken server.
	entry.CodeUnconfirmed: {
		http.StatusFailedDependency,
		"The result is unconfirmed",
		"The host's power state is unknown, so assume that the host is still running. Check the host before you try " +
			"again.",
	},
	entry.CodeInDoubt: {
		http.StatusFailedDependency,
		"The request may have been accepted",
		"Do not repeat the request. Look it up with GET /v1/requests?consistent=1&key=KEY, " +
			"where KEY is the idempotency key of the request.",
	},
}

// StatusForCode returns the HTTP status for an error code, or 500 if the code is unknown.
func StatusForCode(c entry.Code) int {
	return cmp.Or(problems[c].status, http.StatusInternalServerError)
}

const problemContentType = "application/problem+json"

// Problem is the body of every error response, as defined by RFC 9457.
type Problem struct {
	Error
	Type     string `json:"type" format:"uri-reference" doc:"URI of the error code (/problems/CODE). A GET request to this URI returns advice on how to handle the error"`
	Title    string `json:"title" doc:"short description of the error code"`
	Status   int    `json:"status" doc:"HTTP status code"`
	Detail   string `json:"detail" doc:"same text as the 'message' field"`
	Instance string `json:"instance" format:"uri-reference" doc:"URI that identifies this failed request. It has the form TYPE#ID, where TYPE is the value of the 'type' field and ID is the value of the X-Request-Id header"`
}

// Error holds the fields that a [Problem] has in addition to those of RFC 9457.
type Error struct {
	api.Meta
	api.RequestOutcome
	Code    entry.Code       `json:"code" doc:"code that identifies the kind of error" enum:"invalid,kv,not-found,conflict,refused,forbidden,unauthenticated,leader-key-protected,exhausted,internal,unconfirmed,in-doubt,no-quorum"`
	Rule    string           `json:"rule,omitempty" doc:"ID of the rule that rejected the request. Some rules can be overridden. To do so, repeat the request with this ID in the 'override' field"`
	Message string           `json:"message" doc:"error message with the impact, the cause and the next step"`
	Explain string           `json:"explain,omitempty" doc:"command that you can run to see why the request was rejected"`
	Request uint64           `json:"request,omitempty" doc:"ID of the request that failed"`
	Errors  api.ConfigErrors `json:"errors,omitempty" doc:"all errors that were found in the submitted configuration"`
	Losses  []host.Loss      `json:"losses,omitempty" doc:"how the rejected configuration change would have disrupted running services"`
	Key     string           `json:"key,omitempty" doc:"idempotency key of the request. It is present if the witness does not know whether the request took effect. Look the request up with GET /v1/requests?key=KEY"`

	status int // status overrides the HTTP status of Code if it is not 0.
}

// Error returns the message, with its control characters escaped.
func (e *Error) Error() string {
	// These messages are lists whose items are already escaped, so their line breaks are kept.
	if e.Rule == api.RuleConfigConfirm || len(e.Errors) > 0 {
		return escape.Lines(e.Message)
	}
	return escape.Line(e.Message)
}

// GetStatus returns the HTTP status.
func (e *Error) GetStatus() int {
	if e.status != 0 {
		return e.status
	}
	return StatusForCode(e.Code)
}

// isTransient reports whether the error is caused by the current condition of this witness rather
// than by the request, so that a later attempt or another witness may succeed.
func (e *Error) isTransient() bool {
	if e.Code == entry.CodeExhausted {
		// The quota of idempotency keys is not transient, because the keys are stored for a day.
		return e.Rule != api.RuleRequestKeys
	}
	return e.Code == entry.CodeNoQuorum || e.Code == entry.CodeInternal
}

// toAPIError converts any error to the body of an error response. An unexpected error is logged,
// and its text is hidden from the client. subject is the cluster that the error concerns, or "". It
// is used to suggest a command that explains the error.
func (a *API) toAPIError(err error, subject string) *Error {
	out := &Error{Meta: a.metaOf(a.backend.State()), Code: entry.ErrorCode(err), Message: err.Error()}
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
	case entry.CodeRefused, entry.CodeUnconfirmed, entry.CodeLeaderKeyProtected, entry.CodeConflict:
		// The messages of these rules are complete, so they need no explanation.
		ruleGroup, _, _ := strings.Cut(out.Rule, ".")
		isSelfExplanatory := ruleGroup == "drill" || ruleGroup == "freeze" || ruleGroup == "rule"
		if subject != "" && !isSelfExplanatory {
			out.Explain = "witnessctl cluster explain " + subject
		}
	}
	return out
}

func errorf(code entry.Code, format string, args ...any) error {
	return &entry.Error{Code: code, Msg: fmt.Sprintf(format, args...)}
}

// prepareProblem wraps an error in a [Problem], and sets the response headers that go with it. If
// the error does not yet state whether the request had an effect, it adds that where possible.
// createsRequest marks the operations that submit a fencing or switchover request.
func (c *caller) prepareProblem(e *Error) *Problem {
	// A request with an idempotency key may be a retry, and its sender sees only the last response.
	// That response may claim "no effect" only if this is true for all attempts.
	isOnlyAttemptRefused := c.hasNoIdempotencyKey && e.Code != entry.CodeInternal
	switch {
	case e.Effect != "":
	case c.op.createsRequest && (e.Code == entry.CodeInvalid || isOnlyAttemptRefused):
		e.Effect = api.EffectNone
	case c.op.createsRequest && e.isTransient():
		e.Effect = api.EffectUnknown
	case c.op.mayChangeState() && e.GetStatus() >= http.StatusInternalServerError:
		e.Effect = api.EffectUnknown
	}
	switch {
	case e.Code == entry.CodeUnauthenticated:
		c.responseHeader.Set("WWW-Authenticate", "Bearer")
	case e.isTransient() && e.Code != entry.CodeInternal:
		c.responseHeader.Set("Retry-After", "1") // A Raft election takes about one second.
	}
	c.responseHeader.Set("Content-Type", problemContentType)
	kind := "/problems/" + string(e.Code)
	return &Problem{
		Error:    *e,
		Type:     kind,
		Title:    problems[e.Code].title,
		Status:   e.GetStatus(),
		Detail:   e.Message,
		Instance: kind + "#" + url.PathEscape(c.requestID),
	}
}

// explainProblem serves the advice for an error code, at the URL that is the type of a [Problem].
func (a *API) explainProblem(w http.ResponseWriter, r *http.Request) {
	if p, ok := problems[entry.Code(r.PathValue("code"))]; ok {
		fmt.Fprintf(w, "%s (HTTP status %d). %s\n", p.title, p.status, p.advice)
	} else {
		a.notFound(w, r)
	}
}

// writeError writes an error response from code that runs outside the huma framework.
func (a *API) writeError(w http.ResponseWriter, r *http.Request, err error) {
	p := callerOf(r.Context()).prepareProblem(a.toAPIError(err, ""))
	w.WriteHeader(p.Status)
	_ = json.NewEncoder(w).Encode(p) // A client that has disconnected needs no response.
}

// humaContext is an alias of huma.Context. Embedding it under its own name would hide its Context
// method.
type humaContext = huma.Context

// statusOverride lets [API.transformError] replace the HTTP status that the framework sets. The
// framework uses 422 for invalid input, but this API reserves 422 for refusals by a rule.
type statusOverride struct {
	humaContext
	status int
}

// SetStatus sets the overriding status if there is one, and otherwise code.
func (c *statusOverride) SetStatus(code int) { c.humaContext.SetStatus(cmp.Or(c.status, code)) }

// Unwrap returns the original context, which the framework's net/http adapter needs.
func (c *statusOverride) Unwrap() huma.Context { return c.humaContext }

// transformError converts each error that the framework is about to write to a [Problem]. It
// returns other response bodies unchanged.
func (a *API) transformError(ctx huma.Context, _ string, v any) (any, error) {
	c := callerOf(ctx.Context())
	e, ours := v.(*Error)
	if model, ok := v.(*huma.ErrorModel); ok {
		e = a.fromFrameworkError(model, c.formatErrors)
	} else if !ours {
		return v, nil
	}
	p := c.prepareProblem(e)
	if ctx, ok := ctx.(*statusOverride); ok {
		ctx.status = p.Status
	}
	return p, nil
}

// fromFrameworkError converts an error of the huma framework to an API error. The message combines
// the framework's findings with the format errors that this package has found.
func (a *API) fromFrameworkError(model *huma.ErrorModel, errs []string) *Error {
	for _, d := range model.Errors {
		if text := strings.TrimPrefix(d.Location+": "+d.Message, ": "); !slices.Contains(errs, text) {
			errs = append(errs, text)
		}
	}
	message := cmp.Or(strings.Join(errs, "; "), model.Detail)
	out := &Error{Meta: a.metaOf(a.backend.State()), Code: entry.CodeInvalid, Message: message}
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
