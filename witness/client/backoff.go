package client

import (
	"context"
	"errors"
	"net/http/httptrace"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Hedging helps if one witness is slow, and does harm if all of them are. Clients that send every
// late request to all witnesses can keep them overloaded long after the cause has ended. The
// witnesses therefore report their overload in a header, and the client then waits longer. Delay
// and packet loss in the network do not make it wait longer.
const (
	// overloadFactor multiplies the time of the slowest recent response, to give the time that
	// overloaded witnesses get for the next one.
	overloadFactor = 2
	// overloadMemory is how long that response counts. It covers the longest interval between two
	// lease renewals.
	overloadMemory = 15 * time.Second
	// unresponsiveFactor multiplies [Backoff.MaxExtraWait] once the witnesses have been unresponsive
	// for too long.
	unresponsiveFactor = 2
)

var errCallPending = errors.New("the witness has not responded to the previous call yet")

// Backoff sets the delays of [Client.DoHedgedWithBackoff].
type Backoff struct {
	// Work is the time that a witness may need to process the request. It is added to
	// [Options.HedgeDelay], and doubles with each pending call.
	Work time.Duration
	// MaxExtraWait limits how much later a request reaches a witness than it would without an
	// overload. A slow witness may have failed, so the rest of the caller's time must be enough for
	// another witness to respond.
	MaxExtraWait time.Duration
	// Deadline is the time within which the caller needs a response, including all retries. After
	// that time, MaxExtraWait may be exceeded.
	Deadline time.Duration
}

// slowResponse describes a response from a witness that reported an overload.
type slowResponse struct {
	took       time.Duration
	receivedAt time.Time
}

// attempt is the state of one call to one witness.
type attempt struct {
	began                      time.Time
	hasNewConnection, hasEnded atomic.Bool
}

// DoHedgedWithBackoff is like [Client.DoHedged], for requests that many clients send regularly, such
// as lease renewals. It differs as follows, so that overloaded witnesses can catch up:
//
//   - While the witnesses report an overload, it waits longer before it calls the next one.
//   - While they do, a request that has been sent is not canceled, even if ctx ends. That would
//     close its connection, and a new TLS handshake costs a witness more than the request does.
//   - It waits longer before it repeats a call to a witness that has accepted a new connection for
//     that call. The network was working then, and another connection would not be served sooner.
//     This rule needs no report, because the first responses of a sudden overload come late.
//
// Severely overloaded witnesses accept connections, but send no response and thus no report. Once
// calls have failed in that way for [Backoff.Deadline], each witness gets twice [Backoff.MaxExtraWait].
func (c *Client) DoHedgedWithBackoff(ctx context.Context, r Request, backoff Backoff) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	began, urls, responses := time.Now(), c.urls.Load(), c.responses.Load()
	var attempts sync.Map // It maps each witness to its last *attempt.
	var hasConnected atomic.Bool
	call := func(witness string) ([]byte, error) {
		if last, ok := attempts.Load(witness); ok && !c.prepareRepeat(last.(*attempt), backoff) {
			return nil, errCallPending
		}
		current := &attempt{began: time.Now()}
		attempts.Store(witness, current)
		defer current.hasEnded.Store(true)
		trace := &httptrace.ClientTrace{TLSHandshakeStart: func() {
			current.hasNewConnection.Store(true)
			hasConnected.Store(true)
		}}
		return c.callAndKeepConnection(httptrace.WithClientTrace(ctx, trace), witness, r)
	}
	body, err := c.hedgeWithDelays(call, func(pending int) time.Duration {
		usual := c.hedgeDelay + min(backoff.Work<<(pending-1), attemptTimeout)
		if since := c.unresponsiveSince.Load(); since != nil && began.Sub(*since) >= backoff.Deadline {
			return max(usual, unresponsiveFactor*backoff.MaxExtraWait)
		}
		return max(usual, min(c.overloadDelay(), backoff.MaxExtraWait-time.Since(began)))
	})
	if hasResponse := c.responses.Load() != responses; hasConnected.Load() && !hasResponse {
		c.unresponsiveSince.CompareAndSwap(nil, &began)
	} else {
		c.unresponsiveSince.Store(nil)
	}
	if hasTimedOut := err != nil && ctx.Err() != nil; hasTimedOut && c.seemsOverloaded() {
		// The first witness may have failed. The next request must not spend its time there again.
		c.urls.CompareAndSwap(urls, new(slices.Concat((*urls)[1:], (*urls)[:1])))
	}
	return body, err
}

// prepareRepeat reports whether a witness may be called again after the given attempt. If that
// attempt is still pending, it makes sure that the next one uses a new connection.
func (c *Client) prepareRepeat(last *attempt, backoff Backoff) bool {
	if last.hasEnded.Load() {
		return true
	}
	if last.hasNewConnection.Load() && time.Since(last.began) < backoff.MaxExtraWait {
		return false
	}
	// All connections break silently together if a firewall or a NAT gateway loses its state.
	c.http.CloseIdleConnections()
	return true
}

// callAndKeepConnection is like callWitness, and also returns as soon as ctx ends. However, during an
// overload, a request that has a connection by then continues in the background.
func (c *Client) callAndKeepConnection(ctx context.Context, witness string, r Request) ([]byte, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	var hasConnection atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { hasConnection.Store(true) }}
	requestCtx, cancel := context.WithCancel(httptrace.WithClientTrace(context.WithoutCancel(ctx), trace))
	var body []byte
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer cancel()
		body, err = c.callWitness(requestCtx, witness, r, 0)
	}()
	select {
	case <-done:
		return body, err
	case <-ctx.Done():
	}
	if !hasConnection.Load() || !c.seemsOverloaded() {
		cancel()
	}
	return nil, context.Cause(ctx)
}

// recordResponseTime keeps the slowest recent response for as long as all responses report an
// overload. The last response alone would be a poor estimate, because a queue that is served in
// bursts gives some requests a fast response.
func (c *Client) recordResponseTime(took time.Duration, isOverloaded bool) {
	c.responses.Add(1)
	if !isOverloaded {
		c.slowestResponse.Store(nil)
		c.unresponsiveSince.Store(nil)
	} else if overloadFactor*took >= c.overloadDelay() {
		c.slowestResponse.Store(&slowResponse{took, time.Now()})
	}
}

// seemsOverloaded reports whether the witnesses have recently reported an overload or been unresponsive.
func (c *Client) seemsOverloaded() bool {
	return c.overloadDelay() > 0 || c.unresponsiveSince.Load() != nil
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
