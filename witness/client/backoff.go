package client

import (
	"context"
	"errors"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"
)

// Hedging helps if one witness is slow, and does harm if all of them are. Clients that send every
// late request to all witnesses can keep them overloaded long after the cause has ended. The
// witnesses therefore report their overload in a header, and the client then waits longer. Delay
// and packet loss in the network do not make it wait longer.
const (
	// overloadFactor is the delay before the next call, as a multiple of the time that overloaded
	// witnesses took for their slowest recent response.
	overloadFactor = 2
	// overloadMemory is how long that response counts. It covers the longest interval between two
	// lease renewals.
	overloadMemory = 15 * time.Second
)

var errCallPending = errors.New("the witness has not responded to the previous call yet")

// Backoff sets the delays of [Client.DoHedgedWithBackoff].
type Backoff struct {
	// Work is the time that a witness may need to process the request. It is added to
	// [Options.HedgeDelay], and doubles with each pending call.
	Work time.Duration
	// MaxOverloadDelay limits the delay that an overload of the witnesses can cause. It should leave
	// enough time to call another witness.
	MaxOverloadDelay time.Duration
}

// slowResponse describes a response from a witness that reported an overload.
type slowResponse struct {
	took       time.Duration
	receivedAt time.Time
}

// attempt is the state of one call to one witness.
type attempt struct{ hasNewConnection, hasEnded atomic.Bool }

// isWaitingForWitness reports whether the call is pending although the network has been shown to
// work since it began. A reused connection does not show that, because it may have broken silently.
func (a *attempt) isWaitingForWitness() bool { return a.hasNewConnection.Load() && !a.hasEnded.Load() }

// DoHedgedWithBackoff is like [Client.DoHedged], for requests that many clients send regularly, such
// as lease renewals. It differs in three ways, so that overloaded witnesses can catch up:
//
//   - While the witnesses report an overload, it waits longer before it calls the next one.
//   - A request that has been sent is not canceled, even if ctx ends. That would close its
//     connection, and a new TLS handshake costs a witness more than the request does.
//   - It does not repeat a pending call to a witness that has accepted a new connection for that
//     call. The network is working then, and yet another connection would not be served sooner.
func (c *Client) DoHedgedWithBackoff(ctx context.Context, r Request, backoff Backoff) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var attempts sync.Map // It maps each witness to its last *attempt.
	call := func(witness string) ([]byte, error) {
		if last, ok := attempts.Load(witness); ok && last.(*attempt).isWaitingForWitness() {
			return nil, errCallPending
		}
		current := new(attempt)
		attempts.Store(witness, current)
		defer current.hasEnded.Store(true)
		trace := &httptrace.ClientTrace{TLSHandshakeStart: func() { current.hasNewConnection.Store(true) }}
		return c.callAndKeepConnection(httptrace.WithClientTrace(ctx, trace), witness, r)
	}
	return c.hedgeWithDelays(call, func(pending int) time.Duration {
		usual := c.hedgeDelay + min(backoff.Work<<(pending-1), attemptTimeout)
		return max(usual, min(c.overloadDelay(), backoff.MaxOverloadDelay))
	})
}

// callAndKeepConnection is like callWitness, and also returns as soon as ctx ends. However, a request
// that has a connection by then continues in the background, so that the connection can be reused.
func (c *Client) callAndKeepConnection(ctx context.Context, witness string, r Request) ([]byte, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	var body []byte
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		requestCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		detach := context.AfterFunc(ctx, cancel)
		trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { detach() }}
		body, err = c.callWitness(httptrace.WithClientTrace(requestCtx, trace), witness, r, 0)
	}()
	select {
	case <-done:
		return body, err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// recordResponseTime keeps the slowest recent response for as long as all responses report an
// overload. The last response alone would be a poor estimate, because a queue that is served in
// bursts gives some requests a fast response.
func (c *Client) recordResponseTime(took time.Duration, isOverloaded bool) {
	if !isOverloaded {
		c.slowestResponse.Store(nil)
	} else if overloadFactor*took >= c.overloadDelay() {
		c.slowestResponse.Store(&slowResponse{took, time.Now()})
	}
}

// overloadDelay returns how long overloaded witnesses should get for a response. It is 0 unless the
// last response has reported an overload.
func (c *Client) overloadDelay() time.Duration {
	slowest := c.slowestResponse.Load()
	if slowest == nil || time.Since(slowest.receivedAt) > overloadMemory {
		return 0
	}
	return overloadFactor * slowest.took
}
