package main

import (
	"os"
	"runtime"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// The Go runtime never frees the records of its heap profile, so a witness that samples allocations
// grows for days.
func TestAllocationsAreSampledOnlyOnRequest(t *testing.T) {
	const initialRate = 4096
	originalArgs, originalRate := os.Args, runtime.MemProfileRate
	t.Cleanup(func() { os.Args, runtime.MemProfileRate = originalArgs, originalRate })
	os.Args = []string{"witnessd", "--version"}
	for godebug, want := range map[string]int{"": 0, "gctrace=0": 0, "gctrace=0,memprofilerate=4096": initialRate} {
		t.Setenv("GODEBUG", godebug)
		runtime.MemProfileRate = initialRate
		main()
		must.Equal(t, runtime.MemProfileRate, want, "GODEBUG="+godebug)
	}
}
