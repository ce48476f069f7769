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

func processorTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkTenThousand has the share of one core that table and tracker take on a leader, the collector included. An operation is
// one turn of Patroni, 10 s, in which each member writes its position; the states are made beforehand. No device is proven, so each
// cluster has one condition.
func BenchmarkTenThousand(b *testing.B) {
	const clusters, looks = 10_000, 20
	w, position := newWorld(b, clusters), int64(1)
	for _, c := range []struct {
		name   string
		step   int64 // bytes of WAL in a turn
		afresh bool
	}{{"idle", 0, false}, {"writing", 100 << 10, false}, {"lagging", 16 << 20, false}, {"all at each look", 0, true}} {
		b.Run(c.name, func(b *testing.B) {
			w.look(w.View())
			must.Equal(b, len(w.table.LastConditions()) >= clusters, true)
			var used time.Duration
			for b.Loop() {
				var views []witness.View
				position += c.step
				for look := range looks {
					for i := look; i < clusters && c.step > 0; i += looks {
						w.put(i, "status", fmt.Sprintf(`{"optime":%d}`, position), 0)
						for m := 1; m <= 3; m++ {
							w.report((i+7*(m-1))%clusters, m, position)
						}
					}
					w.Advance(time.Second / 2)
					views = append(views, w.View())
				}
				before := processorTime()
				for _, v := range views {
					if c.afresh {
						w.table.rota = rota{}
					}
					if due := w.look(v); len(due) > 0 && c.name != "lagging" {
						b.Fatalf("an entry though nothing changes: %+v", due[0])
					}
				}
				used += processorTime() - before
			}
			b.ReportMetric(100*used.Seconds()/float64(10*b.N), "%core")
			b.ReportMetric(0, "ns/op")
		})
	}
}
