// Package retry provides the waiting that retry and polling loops need.
package retry

import (
	"context"
	"time"
)

// Sleep waits for d. It returns false as soon as ctx is done, also if d is zero.
func Sleep(ctx context.Context, d time.Duration) bool {
	if ctx.Err() != nil {
		return false
	}
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// Backoff returns the delay that follows the given one: twice as long, but at most limit.
func Backoff(delay, limit time.Duration) time.Duration { return min(2*delay, limit) }
