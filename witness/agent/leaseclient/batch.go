package leaseclient

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// A program with many leases, such as one for each shard, combines their calls into one batch
// request. Separate requests would cost the witnesses several times as much, and would need one
// connection each.
const (
	// gatherTime is how long a batch collects calls before it is sent.
	gatherTime = 10 * time.Millisecond
	// maxBatchBytes is the request size that a witness accepts on one connection, regardless of
	// what other connections use.
	maxBatchBytes = 40 << 10
	// hedgeDelayPerCall is the time that a witness gets for each call in a batch before the next
	// witness is queried too.
	hedgeDelayPerCall = 10 * time.Millisecond
	// defaultBatchTimeout applies to a call without a deadline.
	defaultBatchTimeout = time.Minute
)

// batcher detects whether a client uses several leases, and holds the batch that is being
// collected.
type batcher struct {
	mu            sync.Mutex
	firstLease    string    // firstLease is the lease of the client's first call.
	batchingSince time.Time // batchingSince is when a second lease was first used. It is zero until then.
	pending       *batch    // pending is the batch that still accepts calls, or nil.
	inFlight      []*batch  // inFlight has the batches that have been sent and have not ended, oldest first.
}

// batch is one request that carries several calls. results and err may be read after done is
// closed.
type batch struct {
	calls []json.RawMessage
	bytes int
	// deadline is the latest deadline among the calls.
	deadline time.Time
	sentAt   time.Time

	done    chan struct{}
	results []api.BatchResult
	err     error
}

// recordLease records a call for the named lease. It returns the time at which the client first
// used a second lease, and whether it has done so. Only a client with several leases sends its
// calls in batches.
func (b *batcher) recordLease(name string) (time.Time, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.firstLease == "" {
		b.firstLease = name
	} else if name != b.firstLease && b.batchingSince.IsZero() {
		b.batchingSince = time.Now()
	}
	return b.batchingSince, !b.batchingSince.IsZero()
}

// callInBatch adds a call to the pending batch, or starts a new batch if there is none with enough
// space, and waits for the call's result.
//
// It shortens NextCallIn in the response so that the next call falls on a multiple of that
// interval, counted from since. Leases with the same TTL therefore make their next calls at the
// same time, and share a batch.
func (c *Client) callInBatch(ctx context.Context, since time.Time, call api.BatchCall) (api.LeaseResponse, error) {
	sent := time.Now()
	deadline, hasDeadline := ctx.Deadline()
	if !hasDeadline {
		deadline = sent.Add(defaultBatchTimeout)
	}
	raw, err := json.Marshal(call)
	if err != nil {
		return api.LeaseResponse{}, err
	}
	c.batcher.mu.Lock()
	current := c.batcher.pending
	if current == nil || len(current.calls) == api.MaxBatch || current.bytes+len(raw) > maxBatchBytes {
		current = &batch{done: make(chan struct{})}
		c.batcher.pending = current
		time.AfterFunc(gatherTime, func() { c.sendBatch(current) })
	}
	index := len(current.calls)
	current.calls = append(current.calls, raw)
	current.bytes += len(raw)
	if deadline.After(current.deadline) {
		current.deadline = deadline
	}
	c.batcher.mu.Unlock()
	select {
	case <-current.done:
	case <-ctx.Done():
		return api.LeaseResponse{}, ctx.Err()
	}
	var result api.BatchResult
	if index < len(current.results) {
		result = current.results[index]
	}
	switch {
	case current.err != nil:
		return api.LeaseResponse{}, current.err
	case result.Error != nil:
		e := result.Error
		return api.LeaseResponse{}, &api.Error{Code: e.Code, Rule: e.Rule, Message: e.Message}
	case result.Response == nil || result.Response.Lease != call.Lease:
		return api.LeaseResponse{}, fmt.Errorf("the response does not mention the lease of cluster %s. "+
			"Check that the URL points to a witness", call.Lease)
	}
	response := *result.Response
	if pause := time.Duration(response.NextCallIn * float64(time.Second)); pause > 0 {
		response.NextCallIn = (pause - sent.Sub(since)%pause).Seconds()
	}
	return response, nil
}

// sendBatch closes a batch to further calls, sends it, stores the results and wakes the waiting
// callers.
func (c *Client) sendBatch(b *batch) {
	defer close(b.done)
	c.batcher.waitForSlowBatch(c.renewalBackoff(0).MaxExtraWait)
	defer c.batcher.removeInFlight(b)
	c.batcher.mu.Lock()
	b.sentAt = time.Now()
	c.batcher.inFlight = append(c.batcher.inFlight, b)
	if c.batcher.pending == b {
		c.batcher.pending = nil
	}
	c.batcher.mu.Unlock()
	var out api.BatchResponse
	raw, _ := json.Marshal(map[string]any{"calls": b.calls})
	// Once all callers have given up, their new calls replace this batch.
	ctx, cancel := context.WithDeadline(context.Background(), b.deadline)
	defer cancel()
	backoff := c.renewalBackoff(time.Duration(len(b.calls)) * hedgeDelayPerCall)
	b.err = c.post(ctx, "/v1/leases/renew", raw, backoff, &out)
	b.results = out.Results
}

// waitForSlowBatch waits for up to limit if a batch has been in flight for longer than that. Calls
// that time out are repeated at different moments. Without this wait, they would form ever smaller
// batches, and each of those would need its own connections to the overloaded witnesses.
func (b *batcher) waitForSlowBatch(limit time.Duration) {
	var slowBatchEnded <-chan struct{}
	b.mu.Lock()
	if len(b.inFlight) > 0 && time.Since(b.inFlight[0].sentAt) > limit {
		slowBatchEnded = b.inFlight[0].done
	}
	b.mu.Unlock()
	if slowBatchEnded != nil {
		select {
		case <-slowBatchEnded:
		case <-time.After(limit):
		}
	}
}

func (b *batcher) removeInFlight(ended *batch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inFlight = slices.DeleteFunc(b.inFlight, func(other *batch) bool { return other == ended })
}
