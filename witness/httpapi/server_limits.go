package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/entry"
)

// slotPool counts the requests that stay open, such as event streams and waiting requests.
type slotPool struct {
	mu          sync.Mutex
	taken       int
	byPrincipal map[string]int
}

// acquireSlot reserves a slot for a request that stays open, and returns the function that frees
// it. One principal can use only a part of the slots, so that a reader who opens many event streams
// cannot lock out others. Callers who submit fencing or switchover requests wait for them in
// separate slots.
func (a *API) acquireSlot(ctx context.Context) (release func(), err error) {
	return a.acquireSlotFromPool(ctx, a.usesRequestSlots(callerOf(ctx)))
}

// acquireSlotFromPool reserves a slot, or returns an error with [entry.CodeExhausted]. An ordinary
// slot counts against the limit of the witness, and against that of the principal unless the caller
// is anonymous. Slots for the status of a request, and for the tasks of an authenticated agent,
// each have a separate limit per principal and do not count against the limit of the witness.
func (a *API) acquireSlotFromPool(ctx context.Context, forRequestStatus bool) (release func(), err error) {
	p := &a.slots
	name := callerOf(ctx).identity.Name
	hasOwnLimit := name != "" && name != access.AnonymousName
	shared := 1 // This is the number of slots that count against maxStreams.
	if forRequestStatus {
		name += " (request status)"
		hasOwnLimit = true
		shared = 0
	} else if hasOwnLimit && callerOf(ctx).op.id == "list-tasks" {
		// Every agent waits at every witness all the time.
		name += " (agent tasks)"
		shared = 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.taken+shared > maxStreams:
		return nil, errorf(entry.CodeExhausted,
			"this witness has reached its limit of %d long-polling requests and event streams. "+
				"Use another witness, or send the request without the `wait` parameter", maxStreams)
	case hasOwnLimit && p.byPrincipal[name] >= maxStreamsPerPrincipal:
		return nil, errorf(entry.CodeExhausted,
			"this witness allows at most %d long-polling requests and event streams for account %s. "+
				"Close some of them, or send the request without the `wait` parameter", maxStreamsPerPrincipal, name)
	}
	p.taken += shared
	p.byPrincipal[name]++
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.taken -= shared
		if p.byPrincipal[name]--; p.byPrincipal[name] == 0 {
			delete(p.byPrincipal, name)
		}
	}, nil
}

// usesRequestSlots reports whether a call waits in the separate slots for the status of requests.
// That applies to urgent operations, which are those needed to end an outage, by operators, fencers
// and admins. These callers are recognized by the permission to test fence devices, which exactly
// these roles have.
func (a *API) usesRequestSlots(c *caller) bool {
	if c.identity.AuthDisabled || !c.op.urgent {
		return false
	}
	anyTarget := access.Target{AllowPartial: true}
	return a.backend.State().Authorize(c.identity, access.PermissionFenceTest, anyTarget).Allowed
}

// newStreamResponse returns a response whose body is written by send. It holds a slot until send
// returns.
func (a *API) newStreamResponse(ctx context.Context, send http.HandlerFunc) (*huma.StreamResponse, error) {
	release, err := a.acquireSlot(ctx)
	if err != nil {
		return nil, err
	}
	return &huma.StreamResponse{Body: func(ctx huma.Context) {
		defer release()
		r, w := humago.Unwrap(ctx)
		send(w, r)
	}}, nil
}

// deadlineWriter gives the client a new, limited time for each piece of the response. One deadline
// for the whole response would end waiting requests and event streams. Without any deadline, a
// stalled client could hold a connection forever.
type deadlineWriter struct {
	http.ResponseWriter
	ctl *http.ResponseController

	status      int // status is 0 until the response has started.
	writeFailed bool
}

func (w *deadlineWriter) WriteHeader(status int) {
	w.status = cmp.Or(w.status, status)
	w.ResponseWriter.WriteHeader(status)
}

// Write extends the write deadline, writes p, and records a failure.
func (w *deadlineWriter) Write(p []byte) (n int, err error) {
	w.status = cmp.Or(w.status, http.StatusOK)
	if err = w.ctl.SetWriteDeadline(time.Now().Add(writeTimeout)); err == nil || errors.Is(err, http.ErrNotSupported) {
		n, err = w.ResponseWriter.Write(p)
	}
	w.writeFailed = w.writeFailed || err != nil
	return n, err
}

// Unwrap lets an [http.ResponseController] reach the underlying writer.
func (w *deadlineWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// bufferBody reads the request body into memory within bodyReadTimeout, and then clears the read
// deadline. This must happen before the handler runs, because a deadline that is still set while a
// handler waits would cancel its context.
//
// A body above the limit is cut after limit+1 bytes, so that the handler refuses it. The deadline
// then stays in effect for the unread rest.
func (w *deadlineWriter) bufferBody(r *http.Request, limit int64) error {
	set := func(t time.Time) error {
		if err := w.ctl.SetReadDeadline(t); err != nil && !errors.Is(err, http.ErrNotSupported) {
			return err
		}
		return nil
	}
	if err := set(time.Now().Add(bodyReadTimeout)); err != nil {
		return err
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, limit+1))
	if err != nil {
		return err
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	if int64(len(body)) > limit {
		return nil
	}
	return set(time.Time{})
}
