package client

import (
	"context"
	"net/http/httptrace"
	"slices"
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

// DoHedgedWithBackoff is like [Client.DoHedged], for requests that many clients send regularly, such
// as lease renewals. It differs as follows, so that overloaded witnesses can catch up:
//
//   - While the witnesses report an overload, it waits longer before it calls the next one.
//   - A request that has been sent is not canceled, even if ctx ends. That would close its
//     connection, and a new TLS handshake costs a witness more than the request does.
//   - It waits for [Backoff.MaxExtraWait] before it opens another connection to a witness that has
//     accepted one and has not responded since.
//
// Severely overloaded witnesses accept connections, but send no response and thus no report. Once
// calls have failed in that way for [Backoff.Deadline], each witness gets twice [Backoff.MaxExtraWait].
func (c *Client) DoHedgedWithBackoff(ctx context.Context, r Request, backoff Backoff) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	began, urls, responses := time.Now(), c.urls.Load(), c.responses.Load()
	hasResponse := func() bool { return c.responses.Load() != responses }
	var attempts atomic.Int64
	var hasConnected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{TLSHandshakeStart: func() { hasConnected.Store(true) }})
	call := func(witness string) ([]byte, error) {
		isFirstRepeat := attempts.Add(1) == int64(len(*urls)+1)
		if isNetworkSilent := !hasConnected.Load() && !hasResponse(); isFirstRepeat && isNetworkSilent {
			// All connections break silently together if a firewall or a NAT gateway loses its state.
			c.http.CloseIdleConnections()
		}
		return c.callAndKeepConnection(ctx, witness, r, backoff)
	}
	body, err := c.hedgeWithDelays(call, func(pending int) time.Duration {
		usual := c.hedgeDelay + min(backoff.Work<<(pending-1), attemptTimeout)
		if since := c.unresponsiveSince.Load(); since != nil && began.Sub(*since) >= backoff.Deadline {
			return max(usual, unresponsiveFactor*backoff.MaxExtraWait)
		}
		return max(usual, min(c.overloadDelay(), backoff.MaxExtraWait-time.Since(began)))
	})
	if hasConnected.Load() && !hasResponse() {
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

// callAndKeepConnection is like callWitness, and also returns as soon as ctx ends. However, a request
// that has a connection by then continues in the background.
func (c *Client) callAndKeepConnection(
	ctx context.Context, witness string, r Request, backoff Backoff,
) ([]byte, error) {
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
		body, err = c.callWitness(c.pacer.pace(requestCtx, witness, backoff.MaxExtraWait), witness, r, 0)
	}()
	select {
	case <-done:
		return body, err
	case <-ctx.Done():
	}
	// If the connections that are kept break silently, a later request notices that only after it has
	// called every witness. A caller without the time for that closes them.
	hasTimeForRound := backoff.MaxExtraWait >= c.hedgeDelay*time.Duration(len(*c.urls.Load()))
	if !hasConnection.Load() || !hasTimeForRound {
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
