package leaseclient

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/api"
)

// A program with many leases, such as shards, asks for all of them in one request: one each would cost the witnesses several
// times as much, and a connection each.
const (
	gatherTime = 10 * time.Millisecond
	batchBytes = 40 << 10              // what a witness takes of a connection, whatever others hold
	perCall    = 10 * time.Millisecond // that a witness gets before the next one is asked, too
)

type batcher struct {
	mu    sync.Mutex
	first string    // lease that was asked about
	since time.Time // when another one was; zero while there is only one
	next  *batch    // that still takes calls
}

// batch is one request. answers and err may be read once done is closed.
type batch struct {
	calls   []json.RawMessage
	bytes   int
	done    chan struct{}
	answers []api.BatchResult
	err     error
}

// many says whether this client has several leases, and since when.
func (b *batcher) many(name string) (time.Time, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.first == "" {
		b.first = name
	} else if name != b.first && b.since.IsZero() {
		b.since = time.Now()
	}
	return b.since, !b.since.IsZero()
}

// together makes a call with the others of this moment. It shortens the pause so that those of one ttl fall into step.
func (c *Client) together(ctx context.Context, since time.Time, call api.BatchCall) (api.LeaseResponse, error) {
	sent := time.Now()
	raw, err := json.Marshal(call)
	if err != nil {
		return api.LeaseResponse{}, err
	}
	c.batcher.mu.Lock()
	b := c.batcher.next
	if b == nil || len(b.calls) == api.MaxBatch || b.bytes+len(raw) > batchBytes {
		b = &batch{done: make(chan struct{})}
		c.batcher.next = b
		time.AfterFunc(gatherTime, func() { c.send(b) })
	}
	i := len(b.calls)
	b.calls, b.bytes = append(b.calls, raw), b.bytes+len(raw)
	c.batcher.mu.Unlock()
	select {
	case <-b.done:
	case <-ctx.Done():
		return api.LeaseResponse{}, ctx.Err()
	}
	switch {
	case b.err != nil:
		return api.LeaseResponse{}, b.err
	case i < len(b.answers) && b.answers[i].Error != nil:
		e := b.answers[i].Error
		return api.LeaseResponse{}, &api.Error{Code: e.Code, Rule: e.Rule, Message: e.Message}
	case i >= len(b.answers) || b.answers[i].Response == nil || b.answers[i].Response.Lease != call.Lease:
		return api.LeaseResponse{}, fmt.Errorf("the response does not mention the requested lease %s. Check that the URL points to a witness", call.Lease)
	}
	a := *b.answers[i].Response
	if pause := time.Duration(a.NextCallIn * float64(time.Second)); pause > 0 {
		a.NextCallIn = (pause - sent.Sub(since)%pause).Seconds()
	}
	return a, nil
}

func (c *Client) send(b *batch) {
	defer close(b.done)
	c.batcher.mu.Lock()
	if c.batcher.next == b {
		c.batcher.next = nil
	}
	c.batcher.mu.Unlock()
	var out api.BatchResponse
	raw, _ := json.Marshal(map[string]any{"calls": b.calls})
	if raw, b.err = c.witnesses.DoHedgedWithBackoff(http.MethodPost, "/v1/leases/renew", raw, time.Duration(len(b.calls))*perCall); b.err == nil {
		b.err = json.Unmarshal(escape.JSONStrings(raw), &out)
	}
	b.answers = out.Results
}
