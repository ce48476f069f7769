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
	// MaxExtraWait limits how much later a request reaches a working witness because of Work, of an
	// overload, or of the limit on new connections. A slow witness may have failed, so the rest of
	// the caller's time must be enough for another witness to respond. With 0, only Work delays the
	// request.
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
//   - While a request waits on a new connection, no other connection to that witness is opened for
//     up to [Backoff.MaxExtraWait].
//   - While requests are waiting on new connections to a majority of the witnesses, a repeated
//     request opens no connection. This rule ends after 1.5 times [Backoff.MaxExtraWait].
//
// The last three rules can cost a round of calls if the connections break silently. They apply only if
// [Backoff.MaxExtraWait] is at least twice [Options.HedgeDelay] for each witness.
//
// Severely overloaded witnesses accept connections, but send no response and thus no report. Once
// calls have failed in that way for [Backoff.Deadline], each witness gets twice [Backoff.MaxExtraWait].
//
// If ctx ends before a response arrives, the next call starts at another witness.
func (c *Client) DoHedgedWithBackoff(ctx context.Context, r Request, backoff Backoff) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	began, urls, responses := time.Now(), c.urls.Load(), c.responses.Load()
	hasResponse := func() bool { return c.responses.Load() != responses }
	since := c.unresponsiveSince.Load()
	isPastDeadline := since != nil && began.Sub(*since) >= backoff.Deadline
	savesConnections := backoff.MaxExtraWait >= 2*c.hedgeDelay*time.Duration(len(*urls))

	var attempts atomic.Int64
	var hasConnected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{TLSHandshakeStart: func() { hasConnected.Store(true) }})
	hedged := &hedgedCall{witnesses: len(*urls), limitUntil: began.Add(backoff.MaxExtraWait * 3 / 2)}
	call := func(witness string) ([]byte, error) {
		isFirstRepeat := attempts.Add(1) == int64(len(*urls)+1)
		if isNetworkSilent := !hasConnected.Load() && !hasResponse(); isFirstRepeat && isNetworkSilent {
			// All connections break silently together if a firewall or a NAT gateway loses its state.
			c.http.CloseIdleConnections()
		}
		if !savesConnections {
			return c.callWitness(ctx, witness, r, 0)
		}
		paced := &pacedRequest{pacer: c.pacers[witness], interval: backoff.MaxExtraWait}
		hedged.add(paced)
		body, err := c.callAndKeepConnection(ctx, witness, r, paced)
		// A connection that has failed says nothing about the next one, and the caller may still be in time.
		if hasFailed := err != nil && ctx.Err() == nil; hasFailed && !isPastDeadline {
			paced.unblockOthers()
		}
		return body, err
	}
	body, err := c.hedgeWithDelays(call, func(pending int) time.Duration {
		remaining := max(backoff.MaxExtraWait-time.Since(began), 0)
		work := min(backoff.Work<<(pending-1), attemptTimeout)
		// Until a majority has been called, all pending calls may have gone to failed witnesses.
		if mayAllHaveFailed := pending <= len(*urls)/2; mayAllHaveFailed && backoff.MaxExtraWait > 0 {
			work = min(work, remaining)
		}
		if isPastDeadline && !hasResponse() {
			return max(c.hedgeDelay+work, unresponsiveFactor*backoff.MaxExtraWait)
		}
		return max(c.hedgeDelay+work, min(c.overloadDelay(), remaining))
	})
	if hasConnected.Load() && !hasResponse() {
		c.unresponsiveSince.CompareAndSwap(nil, &began)
	} else {
		c.unresponsiveSince.Store(nil)
	}
	if hasTimedOut := err != nil && ctx.Err() != nil; hasTimedOut {
		// The first witness may have failed. The next request must not spend its time there again.
		c.urls.CompareAndSwap(urls, new(slices.Concat((*urls)[1:], (*urls)[:1])))
	}
	return body, err
}

// callAndKeepConnection is like callWitness, and also returns as soon as ctx ends. However, a request
// that has a connection by then continues in the background.
func (c *Client) callAndKeepConnection(
	ctx context.Context, witness string, r Request, paced *pacedRequest,
) ([]byte, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	requestCtx, cancel := context.WithCancel(paced.attach(context.WithoutCancel(ctx)))
	var body []byte
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer cancel()
		defer paced.hasEnded.Store(true)
		body, err = c.callWitness(requestCtx, witness, r, 0)
	}()
	select {
	case <-done:
		return body, err
	case <-ctx.Done():
	}
	if !paced.hasConnection.Load() {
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

// overloadDelay returns how long overloaded witnesses should get for a response. It is 0 unless the
// last response has reported an overload.
func (c *Client) overloadDelay() time.Duration {
	slowest := c.slowestResponse.Load()
	if slowest == nil || time.Since(slowest.receivedAt) > overloadMemory {
		return 0
	}
	return overloadFactor * slowest.took
}
