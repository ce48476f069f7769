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
	// attemptTimeout limits one call to one witness. The wait time of a long poll is added to it.
	attemptTimeout = 6 * time.Second
	// maxRounds is the maximum number of times that a hedged request is sent to each witness.
	maxRounds = 4
)

// DoHedged sends a request to one witness after another, at the interval [Options.HedgeDelay], so
// the request can arrive more than once. It returns the body of the first successful response, or
// the first error for which [IsFinal] is true. Otherwise the error joins the errors of all
// witnesses. For a long poll, wait is the time that the path tells a witness to wait.
func (c *Client) DoHedged(ctx context.Context, method, path string, body []byte, wait time.Duration) ([]byte, error) {
	return c.hedgeAtInterval(ctx, Request{Method: method, Path: path, Body: body}, wait, c.hedgeDelay)
}

// DoSequential is like [Client.DoHedged], but calls the next witness only after the previous one
// has failed.
func (c *Client) DoSequential(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	return c.hedgeAtInterval(ctx, Request{Method: method, Path: path, Body: body}, 0, 0)
}

// hedgeAtInterval calls one more witness each time hedgeDelay has passed, or only after a failure
// if hedgeDelay is 0. It cancels the calls that are still pending when it returns.
func (c *Client) hedgeAtInterval(ctx context.Context, r Request, wait, hedgeDelay time.Duration) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	call := func(witness string) ([]byte, error) { return c.callWitness(ctx, witness, r, wait) }
	return c.hedgeWithDelays(call, func(int) time.Duration { return hedgeDelay })
}

// hedgeWithDelays calls the witnesses in turn, without waiting for the earlier calls to
// finish, so that an unresponsive witness does not delay the result. It returns the first
// successful response or final error, and moves the witness that sent it to the front of the list.
// If all calls fail, it returns their joined errors.
//
// hedgeAfter returns the delay before the next call, given the number of pending calls. If it
// returns 0, only a failure causes another call.
func (c *Client) hedgeWithDelays(
	call func(witness string) ([]byte, error), hedgeAfter func(pending int) time.Duration,
) ([]byte, error) {
	type response struct {
		urlIndex int
		body     []byte
		err      error
	}
	urls := *c.urls.Load()
	responses := make(chan response)
	done := make(chan struct{})
	defer close(done)

	started, pending := 0, 0
	callNextWitness := func() {
		i := started % len(urls)
		started++
		pending++
		go func() {
			body, err := call(urls[i])
			select {
			case responses <- response{i, body, err}:
			case <-done:
			}
		}()
	}
	callNextWitness()

	errs := make([]error, len(urls))
	for {
		var nextCallDue <-chan time.Time
		delay := hedgeAfter(pending)
		if started < len(urls) && delay > 0 {
			nextCallDue = time.After(delay)
		} else if delay > 0 && c.retryInterval > 0 && started < maxRounds*len(urls) {
			// Every witness has been called. Call them again, because an election may have ended.
			nextCallDue = time.After(max(c.retryInterval, delay))
		}
		select {
		case <-nextCallDue:
			callNextWitness()
		case res := <-responses:
			i := res.urlIndex
			if res.err == nil || IsFinal(res.err) {
				if i > 0 {
					c.urls.Store(new(slices.Concat(urls[i:i+1], urls[:i], urls[i+1:])))
				}
				return res.body, res.err
			}
			errs[i] = fmt.Errorf("%s: %w", urls[i], res.err)
			pending--
			// After a failure, the next witness is called at once.
			if started < len(urls) {
				callNextWitness()
			} else if pending == 0 {
				return nil, errors.Join(errs...)
			}
		}
	}
}

// IsFinal reports whether an error is a refusal that every other witness would give too.
func IsFinal(err error) bool {
	var apiErr *api.Error
	// Any other error means that no witness responded, or that the response came from another
	// server.
	if !errors.As(err, &apiErr) {
		return false
	}
	// These errors describe one witness, such as its quorum or its load, and not the request.
	switch apiErr.Code {
	case api.CodeNoQuorum, api.CodeExhausted, api.CodeInternal:
		return false
	}
	return !apiErr.ReadOnly && !IsAuthError(err)
}

// IsAuthError reports whether a witness refused the credentials. Another witness may accept them,
// if it has already applied a change of principals or certificates.
func IsAuthError(err error) bool {
	var apiErr *api.Error
	return errors.As(err, &apiErr) && (apiErr.Code == api.CodeUnauthenticated || apiErr.Code == api.CodeForbidden)
}

// AllErrorsMatch reports whether matches returns true for the error of every witness that err
// joins. If err is not a joined error, matches is applied to err itself. Callers use it to treat an
// error, such as rejected credentials, as final only if all witnesses agree.
func AllErrorsMatch(err error, matches func(error) bool) bool {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return matches(err)
	}
	return !slices.ContainsFunc(joined.Unwrap(), func(e error) bool { return !matches(e) })
}
