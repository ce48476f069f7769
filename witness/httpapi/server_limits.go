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

// places are those for connections that stay open.
type places struct {
	mu    sync.Mutex
	taken int
	of    map[string]int // by principal
}

// slot takes one of the places. Nobody has most of them: a reader who opens one
// event stream after the other would keep others out. Those who give orders wait for them in places of their own.
func (a *API) slot(ctx context.Context) (release func(), err error) {
	return a.place(ctx, a.awaitsOrder(callerOf(ctx)))
}

func (a *API) place(ctx context.Context, forOrder bool) (release func(), err error) {
	p, name := &a.places, callerOf(ctx).who.Name
	known, shared := name != "" && name != access.AnonymousName, 1
	if forOrder {
		name, known, shared = name+" (request status)", true, 0
	} else if known && callerOf(ctx).op.id == "list-tasks" { // each agent waits at each witness, all the time
		name, shared = name+" (agent tasks)", 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.taken+shared > maxStreams:
		return nil, errorf(entry.CodeExhausted, "this witness has reached its limit of %d waiting requests and event streams. "+
			"Use another witness, or send the request without the `wait` parameter", maxStreams)
	case known && p.of[name] >= maxOwn:
		return nil, errorf(entry.CodeExhausted, "the limit of %d waiting requests and event streams for %s is reached on this witness. "+
			"Close some of them, or send the request without the `wait` parameter", maxOwn, name)
	}
	p.taken += shared
	p.of[name]++
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.taken -= shared
		if p.of[name]--; p.of[name] == 0 {
			delete(p.of, name)
		}
	}, nil
}

// awaitsOrder says whether a request is about an order, by somebody who gives some: operators, fencers and admins, who are
// those that may test fence devices.
func (a *API) awaitsOrder(c *caller) bool {
	return !c.who.AuthDisabled && c.op.urgent && a.b.State().Authorize(c.who, access.PermissionFenceTest, access.Target{AllowPartial: true}).Allowed
}

// streaming answers with what send writes, in a place of its own.
func (a *API) streaming(ctx context.Context, send http.HandlerFunc) (*huma.StreamResponse, error) {
	release, err := a.slot(ctx)
	if err != nil {
		return nil, err
	}
	return &huma.StreamResponse{Body: func(ctx huma.Context) {
		defer release()
		r, w := humago.Unwrap(ctx)
		send(w, r)
	}}, nil
}

// deadlineWriter gives the client a fresh, limited time for each piece of the
// answer. One deadline for the whole answer would end waiting requests and
// event streams; none would let a stalled client hold a connection for ever.
type deadlineWriter struct {
	http.ResponseWriter
	ctl *http.ResponseController

	status int  // 0 until the answer has begun
	gone   bool // a write has failed
}

func (w *deadlineWriter) WriteHeader(status int) {
	w.status = cmp.Or(w.status, status)
	w.ResponseWriter.WriteHeader(status)
}

func (w *deadlineWriter) Write(p []byte) (n int, err error) {
	w.status = cmp.Or(w.status, http.StatusOK)
	if err = w.ctl.SetWriteDeadline(time.Now().Add(writeTime)); err == nil || errors.Is(err, http.ErrNotSupported) {
		n, err = w.ResponseWriter.Write(p)
	}
	w.gone = w.gone || err != nil
	return n, err
}

// Unwrap lets a response controller find what is underneath.
func (w *deadlineWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// takeBody reads the body of a request, which has to arrive in time, before
// anything else: a read deadline that is still set while a handler waits would
// end its context. A body above the limit is cut one byte later, for the
// handler to refuse; the deadline then holds for the rest of it.
func (w *deadlineWriter) takeBody(r *http.Request, limit int64) error {
	set := func(t time.Time) error {
		if err := w.ctl.SetReadDeadline(t); err != nil && !errors.Is(err, http.ErrNotSupported) {
			return err
		}
		return nil
	}
	if err := set(time.Now().Add(bodyTime)); err != nil {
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
