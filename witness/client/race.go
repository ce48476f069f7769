package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
)

const (
	// attemptTime bounds one answer, beside what the witness is told to wait.
	attemptTime = 6 * time.Second
	// rounds is how often a race asks each witness at most.
	rounds = 4
)

// DoHedged sends a request to one witness after another, at the interval Options.HedgeDelay, so the request can
// arrive more than once. It returns the first successful response or [Final] error. Otherwise the error
// joins the errors of all witnesses. For a long poll, wait is the time that the path tells a witness to wait.
func (c *Client) DoHedged(ctx context.Context, method, path string, body []byte, wait time.Duration) ([]byte, error) {
	return c.ask(ctx, Request{Method: method, Path: path, Body: body}, wait, c.hedge)
}

// DoHedgedWithBackoff is Race for a request that takes a witness up to work to process. Overloaded witnesses
// would never catch up if their clients added to the load. The time allowed for the work therefore
// doubles with each pending request. The slower requests are not cancelled, because that would close
// their connections.
func (c *Client) DoHedgedWithBackoff(method, path string, body []byte, work time.Duration) ([]byte, error) {
	return c.race(context.Background(), Request{Method: method, Path: path, Body: body}, 0, func(pending int) time.Duration {
		return c.hedge + min(work<<(pending-1), attemptTime)
	})
}

// DoSequential is Race, but asks the next witness only when one has failed.
func (c *Client) DoSequential(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	return c.ask(ctx, Request{Method: method, Path: path, Body: body}, 0, 0)
}

func (c *Client) ask(ctx context.Context, r Request, wait, hedge time.Duration) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return c.race(ctx, r, wait, func(int) time.Duration { return hedge })
}

// race sends the next request when hedgeAfter has passed, given the number of pending requests. If
// hedgeAfter returns 0, only a failure causes another request.
func (c *Client) race(
	ctx context.Context, r Request, wait time.Duration, hedgeAfter func(pending int) time.Duration,
) ([]byte, error) {
	type answer struct {
		i   int
		raw []byte
		err error
	}
	urls := *c.urls.Load()
	answers, ended := make(chan answer), make(chan struct{})
	defer close(ended)
	next, open := 0, 0
	start := func() {
		i := next % len(urls)
		next, open = next+1, open+1
		go func() {
			raw, err := c.attempt(ctx, urls[i], r, wait)
			select {
			case answers <- answer{i, raw, err}:
			case <-ended:
			}
		}()
	}
	start()
	failed := make([]error, len(urls))
	for {
		var hurry <-chan time.Time
		hedge := hedgeAfter(open)
		if next < len(urls) && hedge > 0 {
			hurry = time.After(hedge)
		} else if hedge > 0 && c.again > 0 && next < rounds*len(urls) {
			hurry = time.After(max(c.again, hedge))
		}
		select {
		case <-hurry:
			start()
		case a := <-answers:
			if a.err == nil || IsFinal(a.err) {
				if a.i > 0 {
					c.urls.Store(new(slices.Concat(urls[a.i:a.i+1], urls[:a.i], urls[a.i+1:])))
				}
				return a.raw, a.err
			}
			failed[a.i] = fmt.Errorf("%s: %w", urls[a.i], a.err)
			// After a failure the next one is asked at once.
			if open--; next < len(urls) {
				start()
			} else if open == 0 {
				return nil, errors.Join(failed...)
			}
		}
	}
}

// IsFinal reports whether an error is a refusal that every other witness would give too.
func IsFinal(err error) bool {
	var apiErr *api.Error
	// Nothing was heard from a witness, or something else answered.
	if !errors.As(err, &apiErr) {
		return false
	}
	// These speak of the one witness, its contact or its load, and not of the request.
	return !apiErr.ReadOnly && apiErr.Code != api.CodeNoQuorum && apiErr.Code != api.CodeExhausted && apiErr.Code != api.CodeInternal && !IsAuthError(err)
}

// IsAuthError reports whether a witness refused the credentials. Another witness may accept them, if it has
// already applied a change of principals or certificates.
func IsAuthError(err error) bool {
	var apiErr *api.Error
	return errors.As(err, &apiErr) && (apiErr.Code == api.CodeUnauthenticated || apiErr.Code == api.CodeForbidden)
}

// AllErrorsMatch reports whether a condition holds for the error of every witness that err joins.
func AllErrorsMatch(err error, holds func(error) bool) bool {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return holds(err)
	}
	return !slices.ContainsFunc(joined.Unwrap(), func(e error) bool { return !holds(e) })
}
