package must

import (
	"context"
	"sync"
	"testing"
)

// Run calls run in a new goroutine. The returned function cancels its context and waits for it to
// return, and is also called when the test ends. The test fails if run returns an error.
func Run(t testing.TB, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return stop
}
