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

// TestBenchFailover measures the write outage of a failover with the witnesses and with a peer
// (etcd or a baseline commit) in turn. Both use the same Patroni on the same machine, with the same
// faults at the same point of Patroni's loop. The times are only recorded, but the outcomes are
// asserted. With QUORATE_BENCH_PEER=only, the test measures only the peer.
func TestBenchFailover(t *testing.T) {
	runs := lab.BenchRuns(t)
	if !slices.ContainsFunc([]string{"power-loss", "silent-loss"}, lab.BenchPartEnabled) {
		t.Skip("none of its parts is wanted")
	}
	note := fmt.Sprintf("Patroni 3.0.2, ttl %d, loop_wait %d, retry_timeout %d", ttlSeconds, loopSeconds, retrySeconds)
	var sides [2]*stack // Index 0 is this build, and index 1 is the peer.
	if commit := lab.BenchBaseline(); commit != "" {
		sides[1] = newWitnessStack(t, stackOptions{fastFailover: "on", commit: commit})
	} else {
		sides[1] = newEtcdStack(t)
		note += "; etcd 3.4 with 3 nodes"
	}
	if os.Getenv("QUORATE_BENCH_PEER") != "only" {
		sides[0] = newWitnessStack(t, stackOptions{fastFailover: "on"})
	}
	for _, fault := range []struct {
		name   string
		outage func(*stack) float64
	}{
		{"power-loss", func(s *stack) float64 { return s.measurePowerLoss(t, false) }},
		{"silent-loss", func(s *stack) float64 { return s.measurePowerLoss(t, true) }},
	} {
		if !lab.BenchPartEnabled(fault.name) {
			continue
		}
		var seconds [2][]float64
		for round := range runs {
			phase := rand.N(loopSeconds * time.Second) // The fault occurs at this point of Patroni's loop.
			for k := range sides {
				if i := (k + round) % 2; sides[i] != nil {
					sides[i].currentLeader(t).waitForNextLoop(t)
					lab.Sleep(t, phase)
					seconds[i] = append(seconds[i], fault.outage(sides[i]))
				}
			}
		}
		lab.MedianResult("patroni-"+fault.name, "s", note, seconds[0], seconds[1]).Publish(t)
	}
}

// measurePowerLoss kills all processes on the primary's host, and returns the write outage in
// seconds. It restores the cluster afterward. If silent is set, the host is isolated first, so that
// no peer sees its connections being closed, as when a real machine loses power.
func (s *stack) measurePowerLoss(t *testing.T, silent bool) float64 {
	t.Helper()
	l := s.runFailover(t, func(old *Member) {
		if silent {
			s.lab.Isolate(t, old.Host)
		}
		old.Host.KillAll(t)
	})
	s.lab.Heal(t, l.old.Host)
	s.restoreMember(t, l.old)
	return l.outage.Duration().Seconds()
}
