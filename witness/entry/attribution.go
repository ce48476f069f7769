package entry

import (
	"context"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/message"
)

// Attribution records who sent a command and why. Principal is the authenticated identity. By is
// the person whom the caller named, which is not verified. Neither field replaces the other.
type Attribution struct {
	Principal   string `json:"principal,omitempty" doc:"the authenticated user or service account"`
	By          string `json:"by,omitempty" doc:"the name of the operator, as stated by the caller; it is not verified"`
	Reason      string `json:"reason,omitempty"`
	Ticket      string `json:"ticket,omitempty" doc:"the ID of the change or incident in your ticket system"`
	RequestID   string `json:"request_id,omitempty" doc:"the X-Request-Id header, if the client sent one"`
	TraceParent string `json:"traceparent,omitempty" doc:"the W3C trace context, if the client sent one"`

	Accounts Accounts `json:"accounts,omitempty" doc:"the accounts that cannot approve this request, to prevent self-approval. They are the requester's SSO accounts and the users who issued the requester's credential"`
}

// String returns the authenticated principal, followed by the unverified name if that differs.
func (w Attribution) String() string {
	return api.Attribution{Principal: w.Principal, By: w.By}.String()
}

// Truncated returns a copy in which the length of each text is limited, because clients supply
// these texts unchecked.
func (w Attribution) Truncated() Attribution {
	for _, text := range []*string{&w.Principal, &w.By, &w.Reason, &w.Ticket, &w.RequestID, &w.TraceParent} {
		*text = textutil.TruncateName(*text)
	}
	return w
}

type attributionKey struct{}

// WithAttribution returns a context that attributes all commands proposed with it to the given
// caller. The caller may fill in more fields through the pointer later.
func WithAttribution(ctx context.Context, attribution *Attribution) context.Context {
	return context.WithValue(ctx, attributionKey{}, attribution)
}

// AttributionFromContext returns the attribution that [WithAttribution] stored in ctx, or nil.
func AttributionFromContext(ctx context.Context) *Attribution {
	attribution, _ := ctx.Value(attributionKey{}).(*Attribution)
	return attribution
}

// Attributable is a command that a user or client sends under its own name. The events of the
// command carry that name, and a refusal of the command is recorded as an event too.
type Attributable interface {
	// Requester returns the name of the sender and a description of the command.
	Requester() (by string, what message.Message)
}
