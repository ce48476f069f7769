package etcdapi

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/tick"
)

const (
	// minWatchesForBatching is the number of connected Patroni members from which batching pays
	// off. Each member has one JSON watch.
	minWatchesForBatching = 300
	// batchInterval is the longest time that a routine request waits for others.
	batchInterval = 50 * time.Millisecond
)

// routineBatcher makes the lease renewals and the status updates of many Patroni members start
// together. They then share their disk writes and the messages between the witnesses, which are
// most of their cost. Patroni sends these requests every few seconds, so it does not notice the
// delay. A change of a leader key or of a member's role never waits.
type routineBatcher struct{ watches atomic.Int64 }

// countWatches wraps the handler of JSON watches.
func (b *routineBatcher) countWatches(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b.watches.Add(1)
		defer b.watches.Add(-1)
		next.ServeHTTP(w, r)
	})
}

// wait returns when the next batch starts or ctx ends. With few members, it returns immediately.
func (b *routineBatcher) wait(ctx context.Context) {
	if b.watches.Load() >= minWatchesForBatching {
		tick.Sleep(ctx, batchInterval)
	}
}
