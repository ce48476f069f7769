//go:build integration

package redfish_test

import (
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/redfish"
	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/test/lab"
)

// TestBenchOverhead measures the time that fencing adds to the machine's own power-off time. It
// alternates between Quorate and fence_redfish.
func TestBenchOverhead(t *testing.T) {
	overhead := func(fence func(*testing.T, bmcScenario, *simulated.BMC) fenceResult, a bmcScenario) time.Duration {
		// Vary the power-off time, or the polls would always come at the same offset after it.
		own := 450*time.Millisecond + rand.N(100*time.Millisecond)
		s := fence(t, a, startBMC(t, simulated.Config{PowerDelay: own}))
		if !s.claimedOff || s.actualPower != simulated.Off {
			t.Fatalf("%+v", s)
		}
		return s.took - own
	}
	var ours, peer []time.Duration
	for range lab.BenchRuns(t) {
		for range 20 {
			ours = append(ours, overhead(fenceWithQuorate, bmcScenario{discoverSystem: true}))
		}
		peer = append(peer, overhead(fenceWithAgent, bmcScenario{}))
	}
	(&lab.BenchSamples{ours, peer}).Publish(t, "fence-overhead",
		"above 450 to 550 ms of the machine's own time; Redfish over TLS on loopback; peer fence_redfish; target 150 "+
			"ms at p99", 50, 99)
}

// TestBenchNextLevel measures how long a BMC that stops responding after the TLS handshake delays
// the next fencing level.
func TestBenchNextLevel(t *testing.T) {
	var ours []time.Duration
	for range lab.BenchRuns(t) {
		bad, good := startBMC(t, simulated.Config{}, simulated.StallTLS), startBMC(t, simulated.Config{})
		host := fencetest.NewHost(openDevice(t, deviceConfig(bad)), openDevice(t, deviceConfig(good)))
		r := fencing.Off(t.Context(), host, fencing.Timing{})
		if r.Outcome != fencing.Confirmed || r.Evidence.Level != 2 {
			t.Fatalf("%s: %s", r.Outcome, r.Reason)
		}
		ours = append(ours, r.Evidence.Devices[1].Started.Sub(r.Evidence.Started))
	}
	(&lab.BenchSamples{ours}).Publish(t, "fence-next-level",
		"until the second level starts, the first BMC being silent after TLS; target 5 s", 100)
}

// TestBenchMany compares the time to fence 50 hosts at once from one process with the time to fence
// one host.
func TestBenchMany(t *testing.T) {
	const hosts, device = 50, 1500 * time.Millisecond
	var one, all []float64
	for range lab.BenchRuns(t) {
		one = append(one, 1000*fenceMany(t, 1, device).Seconds())
		all = append(all, 1000*fenceMany(t, hosts, device).Seconds())
	}
	lab.MedianResult("fence-50-hosts", "ms",
		"50 hosts at once against one (peer), "+
			"1.5 s of the machines' own time; BMCs and witness on the same processors; target ratio 1.5", all, one).
		Publish(t)
}

// fenceMany fences n simulated hosts concurrently, and returns the total time. Each host needs the
// duration device to power off.
func fenceMany(t *testing.T, n int, device time.Duration) time.Duration {
	t.Helper()
	devices := make([]*redfish.Device, n)
	for i := range devices {
		devices[i] = openDevice(t, deviceConfig(startBMC(t, simulated.Config{PowerDelay: device})))
	}
	var wg sync.WaitGroup
	started := time.Now()
	for _, d := range devices {
		wg.Go(func() {
			if r := fencing.Off(t.Context(), fencetest.NewHost(d), fencing.Timing{}); r.Outcome != fencing.Confirmed {
				t.Errorf("%s: %s", r.Outcome, r.Reason)
			}
		})
	}
	wg.Wait()
	return time.Since(started)
}
