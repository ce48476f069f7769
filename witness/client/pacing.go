package client

import (
	"context"
	"net"
	"net/http/httptrace"
	"sync"
	"time"
)

// pacingPollInterval is how often a request checks whether it may open a connection.
const pacingPollInterval = 20 * time.Millisecond

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// connectionPacer limits how often a client opens a connection to a witness that has accepted one,
// but has not responded on it. The network was working then, and another connection would not be
// served sooner. It would cost both sides a TLS handshake, and a witness with too many handshakes
// completes none of them.
type connectionPacer struct {
	mu sync.Mutex
	// unansweredSince has the time of the last such connection to each witness, by URL.
	unansweredSince map[string]time.Time
}

// dialTurnKey is the context key of the function that waits until a request may open a connection.
type dialTurnKey struct{}

// dialInTurn returns a function that is like dial, but obeys [connectionPacer.pace].
func dialInTurn(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if waitForTurn, ok := ctx.Value(dialTurnKey{}).(func() error); ok {
			if err := waitForTurn(); err != nil {
				return nil, err
			}
		}
		return dial(ctx, network, address)
	}
}

// pace returns the context for a request that opens a connection to the witness only if the last
// one has brought a response, or is older than interval. While it waits, the request can still use a
// connection that becomes idle.
func (p *connectionPacer) pace(ctx context.Context, witness string, interval time.Duration) context.Context {
	// The transport dials with a context that does not end with the request, so ctx is used here.
	waitForTurn := func() error {
		for !p.takeTurn(witness, interval) {
			select {
			case <-time.After(pacingPollInterval):
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		return nil
	}
	return httptrace.WithClientTrace(context.WithValue(ctx, dialTurnKey{}, waitForTurn), &httptrace.ClientTrace{
		TLSHandshakeStart:    func() { p.set(witness, time.Now()) },
		GotFirstResponseByte: func() { p.set(witness, time.Time{}) },
	})
}

func (p *connectionPacer) set(witness string, since time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unansweredSince[witness] = since
}

// takeTurn reports whether a connection to the witness may be opened now. If the witness has still
// not responded, only one of the waiting requests gets a turn in each interval.
func (p *connectionPacer) takeTurn(witness string, interval time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	since := p.unansweredSince[witness]
	if since.IsZero() {
		return true
	}
	if time.Since(since) < interval {
		return false
	}
	p.unansweredSince[witness] = time.Now()
	return true
}
