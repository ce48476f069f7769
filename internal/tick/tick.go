// Package tick makes the periodic jobs of a process run at the same moments.
//
// Waking an idle process costs more CPU time than most periodic checks do. Every wait in this
// package therefore ends at a multiple of its period, so that jobs with periods of 200 ms, 1 s and
// 2 s share their wake-ups.
//
// A wait may be arbitrarily short, so do not use this package for a backoff or a timeout. The wall
// clock only selects the phase. A wait never exceeds its period, even if that clock is set back.
package tick

import (
	"context"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
)

// Until returns the time until the next multiple of period. It returns 0 if period is not positive.
func Until(period time.Duration) time.Duration {
	if period <= 0 {
		return 0
	}
	now := time.Now()
	return period - now.Sub(now.Truncate(period))
}

// After returns a channel that receives the time at the next multiple of period.
func After(period time.Duration) <-chan time.Time { return time.After(Until(period)) }

// Sleep waits for the next multiple of period. It returns false as soon as ctx is done.
func Sleep(ctx context.Context, period time.Duration) bool { return retry.Sleep(ctx, Until(period)) }

// Ticker is like [time.Ticker], but ticks at the multiples of its period.
type Ticker struct {
	C <-chan time.Time // C holds at most one tick. Further ticks are dropped until it is received.

	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
}

// NewTicker starts a ticker with a positive period. The caller must stop it.
func NewTicker(period time.Duration) *Ticker {
	ticks := make(chan time.Time, 1)
	t := &Ticker{C: ticks}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = panics.AfterFunc(Until(period), func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.stopped {
			return
		}
		t.timer.Reset(Until(period))
		select {
		case ticks <- time.Now():
		default:
		}
	})
	return t
}

// Stop ends the ticks. It does not close C.
func (t *Ticker) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
	t.timer.Stop()
}
