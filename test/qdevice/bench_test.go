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

// The size of the benchmark.
const (
	benchClusters = 1000 // of two nodes
	benchSplit    = 200  // of them, at once
)

// TestBenchScale keeps 2,000 devices of 1,000 clusters, all with TLS, on three
// witnesses, and then on one stock corosync-qnetd. Clusters are split at once
// with nothing between the lists of both sides, and the time is taken until the
// last of them has its decision on both sides.
func TestBenchScale(t *testing.T) {
	runs := lab.BenchRuns(t)
	raiseFileLimit(t)
	tr := newTrio(t, benchClusters)
	identities := make([]*tls.Config, benchClusters)
	for c := range identities {
		identities[c] = identity(t, tr.ca, tr.dir, fmt.Sprintf("c%d", c+1))
	}

	tr.waitServing()

	ours := load(t, tr.Addrs(lab.QnetdPort), identities, runs, func() float64 { return tr.MaxMemoryMiB(t, "VmRSS") })
	if ours == nil {
		t.FailNow()
	}
	tr.Kill()
	address, peer := stock(t, tr.dir)
	peers := load(t, []string{address}, identities, runs, func() float64 { return peer.MemoryMiB(t, "VmRSS") })
	if peers == nil {
		peers = &sample{} // what it does under this load is the peer's business
	}
	lab.MedianResult("qdevice-split-200", "s",
		"1,000 two-node clusters with TLS; 200 split at once, until the last has its decision on both sides; median", ours.splits, peers.splits).Publish(t)
	lab.BenchResult{
		Name: "qdevice-memory", Unit: "MiB", Ours: ours.memory, Peer: peers.memory, SampleCounts: [2]int{1, min(1, len(peers.splits))},
		Note: "resident memory with 2,000 clients, after the splits; the largest of three witnesses, and one corosync-qnetd",
	}.Publish(t)
}

// sample is what was measured on one side.
type sample struct {
	memory float64   // MiB
	splits []float64 // seconds
}

var digits = regexp.MustCompile(`[0-9]+`)

// load puts the devices of all clusters on servers and splits some of them,
// runs times. It returns nil, and logs why, if that does not come about.
func load(t *testing.T, servers []string, identities []*tls.Config, runs int, memory func() float64) *sample {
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
	votes := func(some [][2]*Device, one, two wire.Vote) func() bool {
		return func() bool {
			return !slices.ContainsFunc(some, func(c [2]*Device) bool { return c[0].CurrentVote().Vote != one || c[1].CurrentVote().Vote != two })
		}
	}
	within := func(done func() bool) bool {
		return lab.PollEvery(ctx, lab.DefaultTimeout, 20*time.Millisecond, "", func(context.Context) error { return lab.ErrorUnless(done(), nil) }) == nil
	}
	failed := func(what string) *sample {
		without := map[string]int{}
		for _, d := range all {
			if c := d.CurrentVote(); c.Vote != wire.ACK {
				without[digits.ReplaceAllString(fmt.Sprintf("%v, %s", c.Vote, c.Reason), "N")]++
			}
		}
		t.Logf("%s: not within %v; without an ACK are %v", what, lab.DefaultTimeout, without)
		return nil
	}
	start := time.Now()
	// Some at a time: a corosync-qnetd on which all fall at once serves nobody for
	// minutes, since the clients give up and come again.
	for some := range slices.Chunk(all, 50) {
		for _, d := range some {
			work.Go(func() {
				if err := d.Run(ctx); err != nil {
					t.Error(err)
				}
			})
		}
		if !within(func() bool { return !slices.ContainsFunc(some, func(d *Device) bool { return d.SessionCount() == 0 }) }) {
			return failed("the next devices connect")
		}
	}
	if !within(votes(clusters, wire.ACK, wire.ACK)) {
		return failed("every node has the vote")
	}
	t.Logf("%d devices have connected and have the vote after %v; %.1f MiB", len(all), time.Since(start).Round(time.Millisecond), memory())
	out := &sample{}
	for i := range runs {
		some, seq, start := clusters[:benchSplit], uint64(100+10*i), time.Now()
		for _, c := range some {
			c[1].SetMembership(wire.RingID{NodeID: 2, Seq: seq}, 2)
			c[0].SetMembership(wire.RingID{NodeID: 1, Seq: seq}, 1)
		}
		if !within(votes(some, wire.ACK, wire.NACK)) {
			return failed("all have their decision")
		}
		var last time.Time
		for _, c := range some {
			for _, d := range c {
				if at := d.CurrentVote().At; at.After(last) {
					last = at
				}
			}
		}
		out.splits = append(out.splits, last.Sub(start).Seconds())
		t.Logf("split %d: %v", i+1, last.Sub(start).Round(time.Millisecond))
		for _, c := range some {
			c[1].SetMembership(wire.RingID{NodeID: 1, Seq: seq + 5}, 1, 2)
			c[0].SetMembership(wire.RingID{NodeID: 1, Seq: seq + 5}, 1, 2)
		}
		if !within(votes(clusters, wire.ACK, wire.ACK)) {
			return failed("every node has the vote again")
		}
	}
	sessions := 0
	for _, d := range all {
		sessions += d.SessionCount()
	}
	out.memory = memory()
	t.Logf("%d sessions for %d devices; %.1f MiB", sessions, len(all), out.memory)
	return out
}
