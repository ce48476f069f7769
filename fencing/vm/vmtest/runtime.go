package vmtest

import (
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/quorate/quorate/internal/panics"
)

const (
	// gcPercent lets the heap grow to about 16 MB between two garbage collections.
	gcPercent = 400
	// These idle goroutines outnumber those of the running schedules, and so determine the average
	// stack size.
	idleGoroutinesPerCore = 32
	idleStackBytes        = 12 << 10
)

// tuneRuntime reduces the CPU time of schedules until the test ends.
//
// Schedules allocate much and keep little, so garbage is collected less often. They also start many
// short goroutines, each of which would have to grow its stack several times. The Go runtime gives
// a new goroutine the average stack size of the last collection, which idle goroutines raise.
func tuneRuntime(t *testing.T) {
	previousPercent := debug.SetGCPercent(gcPercent)
	done := make(chan struct{})
	for range idleGoroutinesPerCore * runtime.GOMAXPROCS(0) {
		panics.Go(func() { waitWithLargeStack(done) })
	}
	t.Cleanup(func() {
		close(done)
		debug.SetGCPercent(previousPercent)
	})
}

func waitWithLargeStack(done <-chan struct{}) {
	var frame [idleStackBytes]byte
	<-done
	runtime.KeepAlive(&frame)
}
