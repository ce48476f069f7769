package fenceagent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/client"
)

const (
	// hedgeDelay is how long the agent waits for one witness before it also queries the next.
	hedgeDelay = 400 * time.Millisecond
	// retryInterval is how long the agent waits before it queries all witnesses again after none
	// could respond, for example during a leader election.
	retryInterval = 250 * time.Millisecond
)

// quorumClient sends requests to the witnesses. It accepts only responses from a witness that has a
// quorum.
type quorumClient struct{ *client.Client }

func newClient(o options) (*quorumClient, error) {
	// Keep-alive stays off, because a connection that was open when the network failed would waste
	// an attempt.
	w, err := client.New(o.urls,
		client.Identity{CA: o.caFile, Cert: o.certFile, Key: o.keyFile, TokenFile: o.tokenFile},
		client.Options{HedgeDelay: hedgeDelay})
	return &quorumClient{w}, err
}

// errNoQuorum is returned, together with the last failure, if no witness could respond in time.
var errNoQuorum = errors.New("no witness with a quorum responded")

// get performs a consistent read and decodes the first response into out. wait is the extra time
// for which a witness may hold back its response in a long poll. get retries until the context
// ends, because a leader election ends soon.
func (c *quorumClient) get(ctx context.Context, path string, query url.Values, wait time.Duration, out any) error {
	if query == nil {
		query = url.Values{}
	}
	// An isolated witness may still report a node as off although the node has been started again.
	query.Set("consistent", "1")
	return c.retryAndDecode(ctx, func(ctx context.Context) ([]byte, error) {
		return c.DoHedged(ctx, http.MethodGet, path+"?"+query.Encode(), nil, wait)
	}, out)
}

// post sends a request to one witness after another until one accepts it, and decodes the response
// into out. The idempotency key of a fencing request makes it safe to repeat the request after a
// response was lost.
func (c *quorumClient) post(ctx context.Context, path string, request, out any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	return c.retryAndDecode(ctx, func(ctx context.Context) ([]byte, error) {
		// Hedging is not needed, because the preceding read has moved a responsive witness to the
		// front.
		return c.DoSequential(ctx, http.MethodPost, path, body)
	}, out)
}

// retryAndDecode calls try until it succeeds, and decodes the JSON response into out. It gives up
// if the error is final, if every witness rejects the credentials, or if the context ends.
func (c *quorumClient) retryAndDecode(ctx context.Context, try func(context.Context) ([]byte, error), out any) error {
	var lastErr error
	for {
		raw, err := try(ctx)
		// An error that the end of the context caused would hide the real failure.
		if lastErr == nil || ctx.Err() == nil {
			lastErr = err
		}
		if err == nil {
			// Strings are escaped, because names and messages end up in Pacemaker's log and on
			// terminals.
			if err := json.Unmarshal(escape.JSONStrings(raw), out); err != nil {
				return fmt.Errorf("the response is not from a witness. Check the `url` parameter. Cause: %w", err)
			}
			return nil
		}
		if client.IsFinal(err) || client.AllErrorsMatch(err, client.IsAuthError) {
			return err
		}
		select {
		case <-ctx.Done():
			if errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
				return fmt.Errorf("%w within the time limit. Last error: %w", errNoQuorum, lastErr)
			}
			return fmt.Errorf("fence_witness was interrupted. If the witnesses have already accepted a request, "+
				"they still carry it out. Last error: %w", lastErr)
		case <-time.After(retryInterval):
		}
	}
}
