package sentinel

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/retry"
)

// roundInterval is the shortest time between the starts of two confirmation rounds. The clients of
// one witness therefore cause at most 200 reads per second on the Raft leader.
const roundInterval = 5 * time.Millisecond

var errUnconfirmed = errors.New("the Raft leader has not confirmed that this witness is up to date")

// confirmer shares read barriers among all clients. At most one barrier runs at a time.
type confirmer struct {
	barrier func(context.Context) error
	timeout time.Duration
	wake    chan struct{} // wake has a capacity of 1.

	mu sync.Mutex
	// next is the round that has not started yet, or nil. A caller must never join a running round,
	// which may have read the leader's index before a promotion that the caller has already seen.
	next *round
}

// round is one barrier. err may be read after done is closed.
type round struct {
	done chan struct{}
	err  error
}

// confirm returns nil once the local state includes everything that was committed before the call.
func (c *confirmer) confirm(ctx context.Context) error {
	started := time.Now()
	c.mu.Lock()
	if c.next == nil {
		c.next = &round{done: make(chan struct{})}
		c.wake <- struct{}{} // The channel is empty, because run drains it before it clears next.
	}
	joined := c.next
	c.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	select {
	case <-joined.done:
	case <-ctx.Done():
		return errUnconfirmed
	}
	// If the process was frozen, the round may have succeeded long ago.
	if joined.err != nil || time.Since(started) > c.timeout {
		return errUnconfirmed
	}
	return nil
}

// run executes the rounds until ctx ends.
func (c *confirmer) run(ctx context.Context) error {
	for {
		select {
		case <-c.wake:
		case <-ctx.Done():
			return nil
		}
		c.mu.Lock()
		current := c.next
		c.next = nil
		c.mu.Unlock()

		started := time.Now()
		roundCtx, cancel := context.WithTimeout(ctx, c.timeout)
		current.err = c.barrier(roundCtx)
		cancel()
		close(current.done)
		retry.Sleep(ctx, roundInterval-time.Since(started))
	}
}
