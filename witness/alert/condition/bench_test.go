//go:build unix

package condition

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
)

// cpuTime returns the user and system CPU time that the process has used.
func cpuTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkTenThousand measures the share of one CPU core that the evaluator and the tracker use on
// a Raft leader, including garbage collection. One operation is a Patroni loop of 10 s, in which
// each member writes its position. The states are prepared beforehand. No fence device is tested,
// so each cluster has one condition.
func BenchmarkTenThousand(b *testing.B) {
	const clusters, polls = 10_000, 20
	w, position := newFixture(b, clusters), int64(1)
	for _, c := range []struct {
		name string
		step int64 // step is the number of WAL bytes that are written in one loop.
		// afresh discards the cache before each poll.
		afresh bool
	}{{"idle", 0, false}, {"writing", 100 << 10, false}, {"lagging", 16 << 20, false}, {"all at each look", 0, true}} {
		b.Run(c.name, func(b *testing.B) {
			w.pollAlerts(w.View())
			must.Equal(b, len(w.evaluator.LastConditions()) >= clusters, true)
			var used time.Duration
			for b.Loop() {
				var views []witness.View
				position += c.step
				for poll := range polls {
					for i := poll; i < clusters && c.step > 0; i += polls {
						w.putKey(i, "status", fmt.Sprintf(`{"optime":%d}`, position), 0)
						for m := 1; m <= 3; m++ {
							w.reportPosition((i+7*(m-1))%clusters, m, position)
						}
					}
					w.Advance(time.Second / 2)
					views = append(views, w.View())
				}
				before := cpuTime()
				for _, v := range views {
					if c.afresh {
						w.evaluator.cache = clusterCache{}
					}
					if due := w.pollAlerts(v); len(due) > 0 && c.name != "lagging" {
						b.Fatalf("an entry though nothing changes: %+v", due[0])
					}
				}
				used += cpuTime() - before
			}
			b.ReportMetric(100*used.Seconds()/float64(10*b.N), "%core")
			b.ReportMetric(0, "ns/op")
		})
	}
}
