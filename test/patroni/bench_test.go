//go:build integration

package patroni

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// TestBenchFailover measures write outages on both stores in turn: the same
// Patroni, the same faults at the same moment of Patroni's loop, one after the
// other on the same machine. Times are recorded, outcomes asserted. With
// QUORATE_BENCH_PEER=only it measures the peer alone.
func TestBenchFailover(t *testing.T) {
	runs := lab.BenchRuns(t)
	if !slices.ContainsFunc([]string{"power-loss", "silent-loss"}, lab.BenchPartEnabled) {
		t.Skip("none of its parts is wanted")
	}
	note := fmt.Sprintf("Patroni 3.0.2, ttl %d, loop_wait %d, retry_timeout %d", ttlSeconds, loopSeconds, retrySeconds)
	var sides [2]*stack // ours, peer
	if commit := lab.BenchBaseline(); commit != "" {
		sides[1] = witnessStack(t, variant{fast: "on", commit: commit})
	} else {
		sides[1], note = etcdStack(t), note+"; etcd 3.4 with 3 nodes"
	}
	if os.Getenv("QUORATE_BENCH_PEER") != "only" {
		sides[0] = witnessStack(t, variant{fast: "on"})
	}
	for _, fault := range []struct {
		name   string
		outage func(*stack) float64
	}{
		{"power-loss", func(s *stack) float64 { return s.powerLoss(t, false) }},
		{"silent-loss", func(s *stack) float64 { return s.powerLoss(t, true) }},
	} {
		if !lab.BenchPartEnabled(fault.name) {
			continue
		}
		var seconds [2][]float64
		for round := range runs {
			phase := rand.N(loopSeconds * time.Second) // of Patroni's loop, at which the fault comes
			for k := range sides {
				if i := (k + round) % 2; sides[i] != nil {
					sides[i].leader(t).waitTurn(t)
					lab.Sleep(t, phase)
					seconds[i] = append(seconds[i], fault.outage(sides[i]))
				}
			}
		}
		lab.MedianResult("patroni-"+fault.name, "s", note, seconds[0], seconds[1]).Publish(t)
	}
}

// powerLoss kills the primary's whole host and returns the write outage in
// seconds. It leaves the cluster whole again. A silent loss says no goodbye: the
// host is cut off first, so that nobody sees its connections being closed, as
// when the power of a real machine fails.
func (s *stack) powerLoss(t *testing.T, silent bool) float64 {
	t.Helper()
	l := s.loseOver(t, func(old *Member) {
		if silent {
			s.lab.Isolate(t, old.Host)
		}
		old.Host.KillAll(t)
	})
	s.lab.Heal(t, l.old.Host)
	s.revive(t, l.old)
	return l.outage.Duration().Seconds()
}
