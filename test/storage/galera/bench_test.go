//go:build integration

package galera

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pairs"
)

// TestBenchGalera compares the witnesses with garbd. Both clusters have the same option file, with
// Galera's default timeouts. The third site, with one witness or garbd, has a round trip of 50 ms.
func TestBenchGalera(t *testing.T) {
	runs := 3
	if !lab.IsFullRun() {
		runs = min(runs, lab.BenchRuns(t))
	}
	if !lab.BenchPartEnabled("galera") {
		t.Skip("QUORATE_BENCH_PARTS does not list galera")
	}
	link := lab.Link{RoundTrip: 50 * time.Millisecond}
	ours := preparePair(t, false)
	ours.Lab.AddWAN(t, link).Place(t, "third", ours.Witnesses.Nodes[2].Host)

	peer := pair{service: &service{}, Pair: &pairs.Pair{Lab: lab.Open(t, "garbd")}}
	peer.Members = pairs.NewMembers(t, peer.Lab)
	for _, m := range peer.Members {
		peer.SetUp(t, m)
	}
	peer.startCluster(t, peer.Members)
	third := peer.Lab.AddHost(t, "garbd", 60)
	peer.Lab.AddWAN(t, link).Place(t, "third", third)
	peer.startGarbd(t, third, peer.Members)
	peer.Client = pairs.NewClient(t, peer.service, ours.WriteInterval, peer.Members)

	var commits lab.BenchSamples
	var outages [2]lab.BenchSamples // The index is 0 for the loss of the lease holder.
	for i := range 2 * runs {
		holder := ours.healBoth(t)
		peer.waitSynced(t, 3, peer.Members...)
		began := time.Now()
		lab.Sleep(t, 4*time.Second)
		for side, p := range []pair{ours, peer} {
			for _, w := range p.Client.Writes() {
				if w.Acked && w.Start.After(began) {
					commits[side] = append(commits[side], w.End.Sub(w.Start))
				}
			}
		}
		victims := []*pairs.Member{[]*pairs.Member{holder, holder.Peer}[i%2], peer.Members[i%2]}
		for side, p := range []pair{ours, peer} {
			began := time.Now()
			p.CutPower(t, victims[side])
			waitWrite(t, p.Client, victims[side].Peer.Name)
			outages[i%2][side] = append(outages[i%2][side], p.Client.LongestOutage(began))
		}
		peer.Lab.Heal(t, victims[1].Host)
		startServer(t, victims[1])
	}
	compareMedians(t, "galera-commit", commits, 0.2)
	compareMedians(t, "galera-holder-loss", outages[0], 1.5)
	compareMedians(t, "galera-other-node-loss", outages[1], 1.5)
}

// compareMedians publishes the medians, and fails the test if their ratio is above limit.
func compareMedians(t *testing.T, name string, samples lab.BenchSamples, limit float64) {
	samples.Publish(t, name, "the peer is garbd, and the third site has a round trip of 50 ms", 50)
	if ratio := lab.Percentile(samples[0], 50).Seconds() / lab.Percentile(samples[1], 50).Seconds(); ratio > limit {
		t.Errorf("%s: the ratio is %.2f, but must be at most %.1f", name, ratio, limit)
	}
}
