package httpapi

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// These headers identify a request, both here and in the systems of its sender. For traceparent,
// see W3C Trace Context, section 3.2.
const (
	HeaderRequestID   = "X-Request-Id"
	HeaderTraceparent = "traceparent"
)

const maxRequestIDLength = 128

var (
	requestIDPattern   = regexp.MustCompile(`^[!-~]+$`)
	traceparentPattern = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}$`)
	})
)

// isValidRequestID reports whether a client's request ID can be used. The length is checked
// separately, because a counted repeat in the pattern would need much memory.
func isValidRequestID(id string) bool {
	return len(id) <= maxRequestIDLength && requestIDPattern.MatchString(id)
}

// withCaller creates the [caller] of a request, and returns the request with the caller in its
// context. It copies the client's request ID and trace to the response. Malformed values are
// ignored rather than refused, because a client's faulty tracing must not prevent a power-off.
func withCaller(w http.ResponseWriter, r *http.Request) (*http.Request, *caller) {
	c := &caller{request: r, address: r.RemoteAddr, arrived: time.Now(), responseHeader: w.Header()}
	c.attribution = entry.Attribution{
		By:     cleanHeaderValue(r, api.HeaderBy),
		Reason: cleanHeaderValue(r, api.HeaderReason),
		Ticket: cleanHeaderValue(r, api.HeaderTicket),
	}
	if c.requestID = r.Header.Get(HeaderRequestID); isValidRequestID(c.requestID) {
		c.attribution.RequestID = c.requestID
	} else {
		c.requestID = strings.ToLower(rand.Text())
	}
	c.responseHeader.Set(HeaderRequestID, c.requestID)
	if trace := r.Header.Get(HeaderTraceparent); trace != "" && traceparentPattern().MatchString(trace) {
		c.attribution.TraceParent = trace
		c.responseHeader.Set(HeaderTraceparent, trace)
	}
	return r.WithContext(context.WithValue(entry.WithAttribution(r.Context(), &c.attribution), callerKey{}, c)), c
}

// recoverPanic must be deferred. It logs a handler's panic, records it as an event, and responds
// with an internal error. If the response has already started, it aborts the connection instead.
func (a *API) recoverPanic(w *deadlineWriter, r *http.Request) {
	panicValue, c := recover(), callerOf(r.Context())
	if panicValue == nil {
		return
	}
	//nolint:errorlint // net/http also compares the panic value directly.
	// The framework also panics when a client has disconnected, which is not a bug.
	if panicValue != http.ErrAbortHandler && !w.writeFailed {
		a.log.Error("a request handler panicked",
			"id", c.requestID, "operation", c.op.id, "panic", panicValue, "err", panics.Report(panicValue))
		if a.opts.Authenticator != nil {
			a.opts.Authenticator.RecordDenial(c.identity, c.address, access.Decision{
				Rule:   access.RulePanic,
				Reason: "operation " + c.op.id + ", request " + c.requestID,
			})
		}
		if w.status == 0 {
			c.responseHeader.Del("Content-Encoding")
			a.writeError(w, r, errorf(entry.CodeInternal, "the request failed with an internal error. "+
				"Use another witness, and report the bug with the log of this witness"))
			return
		}
	}
	panic(http.ErrAbortHandler)
}

// logRequest logs a finished request. Only changes by authenticated callers are logged at info
// level. Everything else is logged at debug level, because denials are counted separately, and
// reads and routine calls are too frequent.
func (a *API) logRequest(r *http.Request, status int) {
	c, level := callerOf(r.Context()), slog.LevelDebug
	isNotableChange := c.op.mayChangeState() && !c.op.routine && !c.op.periodic
	if isNotableChange && c.isAuthenticated() && !isRejectionStatus(status) {
		level = slog.LevelInfo
	}
	if a.log.Enabled(r.Context(), level) {
		a.log.Log(r.Context(), level, "request", "id", c.requestID, "trace", c.attribution.TraceParent, "operation",
			c.op.id, "by", c.identity.Name, "from", c.address, "status", status)
	}
}

// isRejectionStatus reports whether an HTTP status means that a request was malformed, not
// permitted or over a limit.
func isRejectionStatus(status int) bool {
	switch status {
	case http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden, http.StatusTooManyRequests:
		return true
	}
	return false
}
