package consensus

import (
	"context"
	"sync"

	"github.com/quorate/quorate/internal/panics"
)

// taskGroup tracks goroutines so that their owner can wait for them. Unlike with a plain WaitGroup,
// start may be called concurrently with wait, and then rejects the task.
type taskGroup struct {
	mu     sync.Mutex
	closed bool
	wg     panics.Jobs
}

// start runs f in a goroutine, or returns false after wait was called.
func (t *taskGroup) start(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	// The goroutine starts under the lock, so that wait either sees this task or has caused its
	// rejection.
	t.wg.Go(f)
	return true
}

// wait rejects new tasks, and waits for the running ones.
func (t *taskGroup) wait() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.wg.Wait()
}

// startCancelable runs f in a goroutine. cancel cancels the context of f, and done is closed when f
// has returned.
func startCancelable(parent context.Context, f func(context.Context)) (done chan struct{}, cancel func()) {
	ctx, cancel := context.WithCancel(parent)
	done = make(chan struct{})
	panics.Go(func() {
		defer close(done)
		f(ctx)
	})
	return done, cancel
}
