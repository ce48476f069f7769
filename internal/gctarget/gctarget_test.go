package gctarget

import (
	"runtime"
	"runtime/metrics"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
)

var retained, garbage []byte

func TestTargetFollowsTheHeapAndTheAllocationRate(t *testing.T) {
	t.Setenv("GOGC", "")
	synctest.Test(t, func(t *testing.T) {
		percentAfter := func(d time.Duration) uint64 {
			runtime.GC()
			time.Sleep(d)
			synctest.Wait()
			value := []metrics.Sample{{Name: "/gc/gogc:percent"}}
			metrics.Read(value)
			return value[0].Value.Uint64()
		}
		go Run(t.Context())
		retained = make([]byte, 8*minGrowth)
		must.Equal(t, percentAfter(2*smallHeapInterval), minPercent, "at rest")
		for range 64 {
			garbage = make([]byte, 1<<20)
		}
		must.Equal(t, percentAfter(largeHeapInterval), defaultPercent, "busy")
		must.Equal(t, percentAfter(largeHeapInterval), minPercent, "at rest again")
		runtime.KeepAlive(retained)
		runtime.KeepAlive(garbage)
		retained = nil
		must.Equal(t, percentAfter(largeHeapInterval), defaultPercent, "small heap")
	})
}
