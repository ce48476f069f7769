package httpapi

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// The headers by which a request is found again, here and in the systems of its sender (W3C Trace Context, section 3.2).
const (
	HeaderRequestID   = "X-Request-Id"
	HeaderTraceparent = "traceparent"
)

var (
	requestID   = regexp.MustCompile(`^[!-~]{1,128}$`)
	traceparent = regexp.MustCompile(`^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}$`)
)

// withCaller begins the answer to a request. Its id and trace are taken over, unless they are malformed: the tracing of a
// client must not cost it a power-off.
func withCaller(w http.ResponseWriter, r *http.Request) (*http.Request, *caller) {
	c := &caller{request: r, address: r.RemoteAddr, arrived: time.Now(), header: w.Header()}
	c.named = entry.Attribution{By: header(r, api.HeaderBy), Reason: header(r, api.HeaderReason), Ticket: header(r, api.HeaderTicket)}
	if c.id = r.Header.Get(HeaderRequestID); requestID.MatchString(c.id) {
		c.named.RequestID = c.id
	} else {
		c.id = strings.ToLower(rand.Text())
	}
	c.header.Set(HeaderRequestID, c.id)
	if trace := r.Header.Get(HeaderTraceparent); traceparent.MatchString(trace) {
		c.named.TraceParent = trace
		c.header.Set(HeaderTraceparent, trace)
	}
	return r.WithContext(context.WithValue(entry.WithAttribution(r.Context(), &c.named), callerKey{}, c)), c
}

// survive turns a panic into an answer and an event; call it deferred. An answer that has begun can only be broken off.
func (a *API) survive(w *deadlineWriter, r *http.Request) {
	fault, c := recover(), callerOf(r.Context())
	if fault == nil {
		return
	}
	//nolint:errorlint // net/http also compares the panic value directly.
	if fault != http.ErrAbortHandler && !w.gone { // the framework panics, too, when a client has left
		a.log.Error("a request handler panicked", "id", c.id, "operation", c.op.id, "panic", fault, "err", panics.Report(fault))
		if a.opts.Authenticator != nil {
			a.opts.Authenticator.RecordDenial(c.who, c.address, access.Decision{Rule: access.RulePanic, Reason: "operation " + c.op.id + ", request " + c.id})
		}
		if w.status == 0 {
			c.header.Del("Content-Encoding")
			a.refuse(w, r, errorf(entry.CodeInternal, "the request failed with an internal error. Use another witness, and report the bug with the log of this witness"))
			return
		}
	}
	panic(http.ErrAbortHandler)
}

// journal notes a request that is answered. Only those who may change something get a line at the usual level: refusals are
// counted, and reads are too many.
func (a *API) journal(r *http.Request, status int) {
	c, level := callerOf(r.Context()), slog.LevelDebug
	turnedAway := status == http.StatusBadRequest || status == http.StatusUnauthorized || status == http.StatusForbidden || status == http.StatusTooManyRequests
	if c.op.changes() && !c.op.routine && c.known() && !turnedAway {
		level = slog.LevelInfo
	}
	if a.log.Enabled(r.Context(), level) {
		a.log.Log(r.Context(), level, "request", "id", c.id, "trace", c.named.TraceParent, "operation", c.op.id, "by", c.who.Name, "from", c.address, "status", status)
	}
}
