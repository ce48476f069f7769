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
	// stagger is how long a witness may think before the next one is asked too.
	stagger = 400 * time.Millisecond
	// pause is how long the agent waits before it asks all witnesses again, when
	// none could answer: perhaps they are electing a leader.
	pause = 250 * time.Millisecond
)

// quorumClient asks the witnesses. Only an answer with a quorum behind it counts.
type quorumClient struct{ *client.Client }

func newClient(o options) (*quorumClient, error) {
	// A new connection each time: one that was open when the network broke would cost an attempt.
	w, err := client.New(o.urls, client.Identity{CA: o.caFile, Cert: o.certFile, Key: o.keyFile, TokenFile: o.tokenFile}, client.Options{HedgeDelay: stagger})
	return &quorumClient{w}, err
}

// errNobody wraps why no witness could answer.
var errNobody = errors.New("no witness with a quorum responded")

// get reads from whichever witness answers first. It goes on until the context
// ends, because witnesses that elect a leader answer soon.
func (c *quorumClient) get(ctx context.Context, path string, query url.Values, wait time.Duration, out any) error {
	if query == nil {
		query = url.Values{}
	}
	// A witness that is cut off may still show a node as off that has been started since.
	query.Set("consistent", "1")
	return c.until(ctx, func(ctx context.Context) ([]byte, error) {
		return c.DoHedged(ctx, http.MethodGet, path+"?"+query.Encode(), nil, wait)
	}, out)
}

// post sends an order to one witness after the other until one takes it. The
// order's key makes that safe when an answer was lost on its way.
func (c *quorumClient) post(ctx context.Context, path string, order, out any) error {
	body, err := json.Marshal(order)
	if err != nil {
		return err
	}
	return c.until(ctx, func(ctx context.Context) ([]byte, error) {
		// No race here: the read before has put a witness that answers in front.
		return c.DoSequential(ctx, http.MethodPost, path, body)
	}, out)
}

// until repeats try until it succeeds, fails for good, or the time is over.
func (c *quorumClient) until(ctx context.Context, try func(context.Context) ([]byte, error), out any) error {
	var last error
	for {
		raw, err := try(ctx)
		if last == nil || ctx.Err() == nil { // what our own end did says nothing
			last = err
		}
		if err == nil {
			// Names and messages end up in Pacemaker's log and on terminals.
			if err := json.Unmarshal(escape.JSONStrings(raw), out); err != nil {
				return fmt.Errorf("the response is not from a witness. Check the url parameter. Cause: %w", err)
			}
			return nil
		}
		if client.IsFinal(err) || client.AllErrorsMatch(err, client.IsAuthError) {
			return err
		}
		select {
		case <-ctx.Done():
			if errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
				return fmt.Errorf("%w within the time limit: %w", errNobody, last)
			}
			return fmt.Errorf("fence_witness was interrupted. If the witnesses have already accepted a request, "+
				"they still carry it out. Last error: %w", last)
		case <-time.After(pause):
		}
	}
}
