package redfish_test

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/simulated"
)

// BenchmarkOverhead measures the time that fencing adds to the machine's own power-off time for
// connecting, TLS, polling and confirming. The target is at most 250 ms at the 99th percentile, on
// loopback.
func BenchmarkOverhead(b *testing.B) {
	const device = 200 * time.Millisecond
	var total []time.Duration
	for b.Loop() {
		r := fencetest.ExpectOutcome(b, fencetest.LongTiming, fencing.Confirmed, "",
			openDevice(b, deviceConfig(startBMC(b, simulated.Config{PowerDelay: device}))))
		total = append(total, r.Evidence.Finished.Sub(r.Evidence.Started)-device)
	}
	slices.Sort(total)
	b.ReportMetric(float64(total[len(total)/2].Microseconds())/1000, "ms-p50")
	b.ReportMetric(float64(total[len(total)*99/100].Microseconds())/1000, "ms-p99")
	b.ReportMetric(float64(total[len(total)-1].Microseconds())/1000, "ms-max")
}
