package consensus

import (
	"context"
	"sync"

	"github.com/quorate/quorate/internal/panics"
)

// tasks are goroutines that somebody waits for. Unlike a bare WaitGroup, one may
// be started while another goroutine begins to wait: it is then refused.
type tasks struct {
	mu     sync.Mutex
	closed bool
	wg     panics.Jobs
}

// start runs f in a goroutine, or returns false after wait was called.
func (t *tasks) start(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	// Under the lock, so that wait either sees this task or has refused it.
	t.wg.Go(f)
	return true
}

// wait refuses new tasks and waits for the running ones.
func (t *tasks) wait() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.wg.Wait()
}

// background runs f until it returns; cancel asks it to, and done is closed when it has.
func background(parent context.Context, f func(context.Context)) (done chan struct{}, cancel func()) {
	ctx, cancel := context.WithCancel(parent)
	done = make(chan struct{})
	panics.Go(func() {
		defer close(done)
		f(ctx)
	})
	return done, cancel
}
