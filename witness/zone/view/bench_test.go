//go:build unix

package view

import (
	"fmt"
	"net/netip"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/test/must"
)

func cpuTimeMillis() float64 {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return float64(u.Utime.Nano()+u.Stime.Nano()) / 1e6
}

func liveHeapMiB() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc) / (1 << 20)
}

// BenchmarkGrowth measures the time from a log entry to the answer of a running server that keeps a
// history for secondary servers.
func BenchmarkGrowth(b *testing.B) {
	key := must.Get(dnsfailover.NewSigningKey("db.test", true))(b)
	for _, n := range []int{1000, 10_000} {
		f := newFleet(b, n)
		for _, keys := range [][]dnsfailover.SigningKey{nil, {key}} {
			b.Run(fmt.Sprintf("clusters=%d/keys=%d", n, len(keys)), func(b *testing.B) {
				benchmarkGrowth(b, *f, n, &Builder{Keys: map[string][]dnsfailover.SigningKey{"db.test.": keys}})
			})
		}
	}
}

// benchmarkGrowth reports time and memory for the first view of n clusters, and the time for each
// promotion and fencing.
func benchmarkGrowth(b *testing.B, f fleet, n int, builder *Builder) {
	source := new(dnsfailover.StaticSource)
	server, err := dnsfailover.NewServer(dnsfailover.Config{
		Addrs:    []string{"127.0.0.1:0"},
		Source:   source,
		Transfer: dnsfailover.TransferConfig{Allow: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}},
	})
	must.NoError(b, err)
	defer must.Run(b, server.Run)()
	answered := func(role string, cluster int) bool {
		t, err := server.Trace(fmt.Sprintf("%s.c%d.db.test", role, cluster), "A", netip.Addr{})
		return err == nil && t.Index == f.s.DNSIndex
	}
	sums := map[string]float64{}
	publish := func(what string, cluster int) {
		time.Sleep(25 * time.Millisecond) // The server pauses after each view.
		began, used := time.Now(), cpuTimeMillis()
		source.Set(f.view(b, builder))
		for ok := false; !ok && time.Since(began) < time.Minute; ok = answered("primary", cluster) {
			time.Sleep(time.Millisecond)
		}
		sums[what+"-cpu-ms"] += cpuTimeMillis() - used
		sums[what+"-ms"] += time.Since(began).Seconds() * 1000
	}
	heap := liveHeapMiB()
	publish("first", 0)
	sums["idle-MiB"] = liveHeapMiB() - heap
	for _, role := range []string{"primary", "replica"} {
		for i := range n {
			answered(role, i)
		}
		sums[role+"-MiB"] = liveHeapMiB() - heap
	}
	once := sums
	sums = map[string]float64{}
	for i := 0; b.Loop(); i++ {
		f.putKey(i%n, "leader", fmt.Sprint("pg", 1+i/n%2))
		publish("holder", i%n)
		f.fenceMember(i%n, 0)
		publish("fence", i%n)
	}
	for unit, sum := range sums {
		b.ReportMetric(sum/float64(b.N), unit)
	}
	for unit, value := range once {
		b.ReportMetric(value, unit)
	}
}
