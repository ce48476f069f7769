//go:build integration

package qdevice

import (
	"context"
	"crypto/tls"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/lab"
)

// These constants set the size of the benchmark.
const (
	benchClusters = 1000 // Each cluster has two nodes.
	benchSplit    = 200  // This many clusters split at the same time.
)

// TestBenchScale connects the 2,000 devices of 1,000 clusters with TLS, first to three witnesses
// and then to one stock corosync-qnetd. It splits many clusters at once, with no delay between the
// membership lists of the two sides, and measures the time until both sides of the last cluster
// have their decision.
func TestBenchScale(t *testing.T) {
	runs := lab.BenchRuns(t)
	raiseFileLimit(t)
	env := newWitnessEnv(t, benchClusters)
	identities := make([]*tls.Config, benchClusters)
	for c := range identities {
		identities[c] = newClientTLSConfig(t, env.ca, env.dir, fmt.Sprintf("c%d", c+1))
	}

	env.waitServing()

	ours := measureSplits(t, env.Addrs(lab.QnetdPort), identities, runs, func() float64 {
		return env.MaxMemoryMiB(t, "VmRSS")
	})
	if ours == nil {
		t.FailNow()
	}
	env.Kill()
	address, peer := startStockQnetd(t, env.dir)
	peers := measureSplits(t, []string{address}, identities, runs, func() float64 { return peer.MemoryMiB(t, "VmRSS") })
	if peers == nil {
		peers = &benchResult{} // A failure of corosync-qnetd under this load does not fail the test.
	}
	lab.MedianResult("qdevice-split-200", "s",
		"1,000 two-node clusters with TLS; 200 split at once, until the last has its decision on both sides; median",
		ours.splits, peers.splits).Publish(t)
	lab.BenchResult{
		Name:         "qdevice-memory",
		Unit:         "MiB",
		Ours:         ours.memory,
		Peer:         peers.memory,
		SampleCounts: [2]int{1, min(1, len(peers.splits))},
		Note: "resident memory with 2,000 clients, after the splits; the largest of three witnesses, " +
			"and one corosync-qnetd",
	}.Publish(t)
}

// benchResult holds the measurements for one kind of server.
type benchResult struct {
	memory float64   // This is in MiB.
	splits []float64 // These are in seconds.
}

var digitsPattern = regexp.MustCompile(`[0-9]+`)

// measureSplits connects the devices of all clusters to the servers, and then splits and rejoins
// benchSplit clusters, runs times. memory returns the server's memory use in MiB. If a step times
// out, measureSplits logs the state of the devices and returns nil.
func measureSplits(
	t *testing.T, servers []string, identities []*tls.Config, runs int, memory func() float64,
) *benchResult {
	var clusters [][2]*Device
	var all []*Device
	for c, identity := range identities {
		var pair [2]*Device
		for n := range pair {
			first := (c + n) % len(servers)
			order := append(slices.Clone(servers[first:]), servers[:first]...)
			pair[n] = New(fmt.Sprintf("c%d", c+1), uint32(n+1), []uint32{1, 2}, order...)
			pair[n].TLS = identity
			all = append(all, pair[n])
		}
		clusters = append(clusters, pair)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	haveVotes := func(some [][2]*Device, one, two wire.Vote) func() bool {
		return func() bool {
			return !slices.ContainsFunc(some, func(c [2]*Device) bool {
				return c[0].CurrentVote().Vote != one || c[1].CurrentVote().Vote != two
			})
		}
	}
	waitUntil := func(done func() bool) bool {
		return lab.PollEvery(ctx, lab.DefaultTimeout, 20*time.Millisecond, "", func(context.Context) error {
			return lab.ErrorUnless(done(), nil)
		}) == nil
	}
	logTimeout := func(what string) *benchResult {
		countsByReason := map[string]int{}
		for _, d := range all {
			if c := d.CurrentVote(); c.Vote != wire.ACK {
				countsByReason[digitsPattern.ReplaceAllString(fmt.Sprintf("%v, %s", c.Vote, c.Reason), "N")]++
			}
		}
		t.Logf("%s: not within %v; without an ACK are %v", what, lab.DefaultTimeout, countsByReason)
		return nil
	}
	start := time.Now()
	// Connect the devices in batches. If all connect at once, corosync-qnetd serves none of them
	// for minutes, because the clients time out and reconnect.
	for some := range slices.Chunk(all, 50) {
		for _, d := range some {
			work.Go(func() {
				if err := d.Run(ctx); err != nil {
					t.Error(err)
				}
			})
		}
		if !waitUntil(func() bool {
			return !slices.ContainsFunc(some, func(d *Device) bool { return d.SessionCount() == 0 })
		}) {
			return logTimeout("the next devices connect")
		}
	}
	if !waitUntil(haveVotes(clusters, wire.ACK, wire.ACK)) {
		return logTimeout("every node has the vote")
	}
	t.Logf("%d devices have connected and have the vote after %v; %.1f MiB",
		len(all), time.Since(start).Round(time.Millisecond), memory())
	result := &benchResult{}
	for i := range runs {
		some := clusters[:benchSplit]
		seq := uint64(100 + 10*i)
		start := time.Now()
		for _, c := range some {
			c[1].SetMembership(wire.RingID{NodeID: 2, Seq: seq}, 2)
			c[0].SetMembership(wire.RingID{NodeID: 1, Seq: seq}, 1)
		}
		if !waitUntil(haveVotes(some, wire.ACK, wire.NACK)) {
			return logTimeout("all have their decision")
		}
		var last time.Time
		for _, c := range some {
			for _, d := range c {
				if at := d.CurrentVote().At; at.After(last) {
					last = at
				}
			}
		}
		result.splits = append(result.splits, last.Sub(start).Seconds())
		t.Logf("split %d: %v", i+1, last.Sub(start).Round(time.Millisecond))
		for _, c := range some {
			c[1].SetMembership(wire.RingID{NodeID: 1, Seq: seq + 5}, 1, 2)
			c[0].SetMembership(wire.RingID{NodeID: 1, Seq: seq + 5}, 1, 2)
		}
		if !waitUntil(haveVotes(clusters, wire.ACK, wire.ACK)) {
			return logTimeout("every node has the vote again")
		}
	}
	sessions := 0
	for _, d := range all {
		sessions += d.SessionCount()
	}
	result.memory = memory()
	t.Logf("%d sessions for %d devices; %.1f MiB", sessions, len(all), result.memory)
	return result
}
