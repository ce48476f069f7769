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

// hedgedCall holds the requests of one call, and limits the connections for the repeated ones.
//
// Every quorum includes a witness of any majority, and a witness retries a request automatically after an
// election. If requests are waiting on new connections to a majority, another connection therefore
// helps only if those have broken as well. That is rare, whereas the TLS handshakes of many clients
// can turn a short stall of the witnesses into a long overload.
type hedgedCall struct {
	witnesses int
	// limitUntil is when the limit ends, because the new connections may have broken.
	limitUntil time.Time

	mu       sync.Mutex
	requests []*pacedRequest
}

// add records a request of the call.
func (c *hedgedCall) add(r *pacedRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r.call, r.isRepeat = c, len(c.requests) >= c.witnesses
	c.requests = append(c.requests, r)
}

// allowsConnectionForRepeat reports whether a repeated request may open a connection now.
func (c *hedgedCall) allowsConnectionForRepeat() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	waiting := 0
	for _, r := range c.requests {
		if r.hasNewConnection.Load() && !r.hasEnded.Load() {
			waiting++
		}
	}
	isMajorityWaiting := waiting > c.witnesses/2
	return !isMajorityWaiting || !time.Now().Before(c.limitUntil)
}

// pacedRequest is one request that obeys the pacer of its witness and the limit of its call.
type pacedRequest struct {
	pacer    *connectionPacer
	interval time.Duration // interval is how long a new connection blocks further ones at most.
	call     *hedgedCall
	isRepeat bool // isRepeat is set if the call has already sent a request to the same witness.

	// hasNewConnection is set once the witness has accepted a connection that this request opened.
	hasNewConnection                          atomic.Bool
	hasConnection, hasBlockedOthers, hasEnded atomic.Bool
}

// pacedRequestKey is the context key of a *pacedRequest.
type pacedRequestKey struct{}

// attach returns the context with which the request must be sent.
func (r *pacedRequest) attach(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(context.WithValue(ctx, pacedRequestKey{}, r), &httptrace.ClientTrace{
		TLSHandshakeStart: func() {
			r.hasNewConnection.Store(true)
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
	isAllowedByCall := func() bool { return !r.isRepeat || r.call.allowsConnectionForRepeat() }
	if isAllowedByCall() && r.pacer.tryBlockFor(0) {
		return nil
	}
	for {
		time.Sleep(pacingPollInterval)
		if r.hasEnded.Load() || r.hasConnection.Load() {
			return errDialNotNeeded
		}
		// Other requests may be waiting too, and only one of them gets this turn.
		if isAllowedByCall() && r.pacer.tryBlockFor(r.interval) {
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
