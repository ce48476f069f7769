// Package gctarget adapts the target of the garbage collector (GOGC) to the allocation rate.
//
// By default, Go lets the heap grow to twice its live size between two collections. That saves CPU
// time in a busy process. A large heap that is mostly at rest is rarely collected in any case, so
// there the default wastes memory.
package gctarget

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/quorate/quorate/internal/tick"
)

const (
	defaultPercent = 100
	minPercent     = 20
	// minGrowth is the growth in bytes below which the target is not reduced.
	minGrowth = 16 << 20
	// minCycle is the shortest time between two collections that a reduced target should cause.
	minCycle = 10 * time.Second

	// A large heap is sampled often, so that the default soon returns when the process gets busy.
	largeHeapInterval = 2 * time.Second
	smallHeapInterval = 30 * time.Second
)

// Run adapts the target of the whole process until ctx is canceled. It returns at once if the
// environment variable GOGC is set.
func Run(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	defer debug.SetGCPercent(defaultPercent)
	current, previous := defaultPercent, sampleHeap()
	for tick.Sleep(ctx, previous.nextInterval()) {
		sample := sampleHeap()
		rate := (sample.allocated - previous.allocated) / sample.at.Sub(previous.at).Seconds()
		if percent := choosePercent(sample.live, rate); percent != current {
			debug.SetGCPercent(percent)
			current = percent
		}
		previous = sample
	}
}

// choosePercent returns the target for a live heap in bytes and a rate in bytes per second. It
// rounds to tens, because each change of the target briefly stops the process.
func choosePercent(live, rate float64) int {
	growth := max(minGrowth, rate*minCycle.Seconds())
	if growth >= live {
		return defaultPercent
	}
	return max(minPercent, 10*int(10*growth/live+0.5))
}

// heapSample has the live bytes after the last collection, and the bytes allocated so far.
type heapSample struct {
	at              time.Time
	live, allocated float64
}

func sampleHeap() heapSample {
	values := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(values)
	return heapSample{time.Now(), float64(values[0].Value.Uint64()), float64(values[1].Value.Uint64())}
}

func (s heapSample) nextInterval() time.Duration {
	if s.live > minGrowth {
		return largeHeapInterval
	}
	return smallHeapInterval
}
