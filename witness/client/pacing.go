package client

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"
)

// pacingPollInterval is how often a request checks whether it may open a connection.
const pacingPollInterval = 20 * time.Millisecond

var errDialNotNeeded = errors.New("the request no longer needs a new connection")

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// connectionPacer limits how often a client opens a connection to one witness while a request is
// waiting on the previous one. The network was working when the witness accepted that connection,
// so another one would not be served sooner. It would cost both sides a TLS handshake, and a witness
// with too many handshakes completes none of them.
type connectionPacer struct {
	mu           sync.Mutex
	blockedUntil time.Time
}

// blockFor prevents new connections for the given time. With 0, it allows them at once.
func (p *connectionPacer) blockFor(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.blockedUntil = time.Now().Add(d)
}

// tryBlockFor reports whether a connection may be opened now. If so, it prevents further ones for the
// given time.
func (p *connectionPacer) tryBlockFor(d time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Now().Before(p.blockedUntil) {
		return false
	}
	p.blockedUntil = time.Now().Add(d)
	return true
}

// pacedRequest is one request that obeys the pacer of its witness.
type pacedRequest struct {
	pacer    *connectionPacer
	interval time.Duration // interval is how long a new connection blocks further ones at most.

	hasConnection, hasBlockedOthers, hasEnded atomic.Bool
}

// pacedRequestKey is the context key of a *pacedRequest.
type pacedRequestKey struct{}

// attach returns the context with which the request must be sent.
func (r *pacedRequest) attach(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(context.WithValue(ctx, pacedRequestKey{}, r), &httptrace.ClientTrace{
		TLSHandshakeStart: func() {
			r.hasBlockedOthers.Store(true)
			r.pacer.blockFor(r.interval)
		},
		TLSHandshakeDone: func(_ tls.ConnectionState, err error) {
			// The transport completes a handshake even if the request no longer needs it.
			if isUnused := r.hasEnded.Load() || r.hasConnection.Load(); isUnused && err == nil {
				r.pacer.blockFor(0)
			}
		},
		GotConn:              func(httptrace.GotConnInfo) { r.hasConnection.Store(true) },
		GotFirstResponseByte: func() { r.pacer.blockFor(0) },
	})
}

// unblockOthers allows new connections to the witness at once, if this request has prevented them.
func (r *pacedRequest) unblockOthers() {
	if r.hasBlockedOthers.Load() {
		r.pacer.blockFor(0)
	}
}

// waitForTurn waits until the request may open a connection. Meanwhile, the transport can give the
// request a connection that has become idle.
func (r *pacedRequest) waitForTurn() error {
	if r.pacer.tryBlockFor(0) {
		return nil
	}
	for {
		time.Sleep(pacingPollInterval)
		if r.hasEnded.Load() || r.hasConnection.Load() {
			return errDialNotNeeded
		}
		// Other requests may be waiting too, and only one of them gets this turn.
		if r.pacer.tryBlockFor(r.interval) {
			r.hasBlockedOthers.Store(true)
			return nil
		}
	}
}

// dialInTurn returns a function that is like dial, but makes a [pacedRequest] wait for its turn.
func dialInTurn(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if r, ok := ctx.Value(pacedRequestKey{}).(*pacedRequest); ok {
			if err := r.waitForTurn(); err != nil {
				return nil, err
			}
		}
		return dial(ctx, network, address)
	}
}
