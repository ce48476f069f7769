package entry

import (
	"context"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/message"
)

// Attribution says in whose name a command is, as it was given. The principal is
// whose identity was checked; By is the person that they name. None of the two takes
// the place of the other.
type Attribution struct {
	Principal   string `json:"principal,omitempty" doc:"the authenticated principal"`
	By          string `json:"by,omitempty" doc:"the name that the caller gave; it is not verified"`
	Reason      string `json:"reason,omitempty"`
	Ticket      string `json:"ticket,omitempty" doc:"the ID of the change or incident in your ticket system"`
	RequestID   string `json:"request_id,omitempty" doc:"the X-Request-Id header, if the client sent one"`
	TraceParent string `json:"traceparent,omitempty" doc:"the W3C trace context, if the client sent one"`

	Accounts Accounts `json:"accounts,omitempty" doc:"the identity provider accounts that could have used the credential"`
}

// String names both, where they differ, and first whom others can rely on.
func (w Attribution) String() string {
	return api.Attribution{Principal: w.Principal, By: w.By}.String()
}

// Truncated bounds what nobody has checked.
func (w Attribution) Truncated() Attribution {
	for _, text := range []*string{&w.Principal, &w.By, &w.Reason, &w.Ticket, &w.RequestID, &w.TraceParent} {
		*text = textutil.TruncateName(*text)
	}
	return w
}

type attributionKey struct{}

// WithAttribution lets all commands that are proposed with a context be in somebody's
// name. What is found out later may be filled in.
func WithAttribution(ctx context.Context, who *Attribution) context.Context {
	return context.WithValue(ctx, attributionKey{}, who)
}

// AttributionFromContext returns in whose name a context is, or nil.
func AttributionFromContext(ctx context.Context) *Attribution {
	who, _ := ctx.Value(attributionKey{}).(*Attribution)
	return who
}

// Attributable is a command in the name of a person or a program. Its events carry
// that name, and its refusal is an event too.
type Attributable interface {
	Requester() (by string, what message.Message)
}
