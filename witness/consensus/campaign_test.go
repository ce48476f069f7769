package consensus

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/entry"
)

// All witnesses receive proposals during short partitions, disk stalls and leadership transfers.
// Their logs and states must agree after each fault.
func TestLogsAgreeAfterShortFaults(t *testing.T) {
	for range shortOrLong(3, 20) {
		runAllowingBlockedGoroutines(t, func(t *testing.T) {
			seed := rand.Uint64()
			rnd := rand.New(rand.NewPCG(seed, 0))
			t.Logf("seed %d of the faults (Raft has its own randomness)", seed)
			l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
			l.net.SetDelay(randomDelay(seed, 20*time.Millisecond, time.Duration(1+rnd.IntN(20))*time.Millisecond,
				200*time.Millisecond, 50))
			l.awaitUpgraded()
			for round := 0; round < 30 && !t.Failed(); round++ {
				// Entries from the time of the fault can hide a divergence, because the next leader
				// removes them together with all later entries. Most faults therefore have none.
				stopDuringFault := func() {}
				if rnd.IntN(4) == 0 {
					stopDuringFault = l.proposeOnAllNodes(100 * time.Millisecond)
				}
				l.injectShortFault(rnd)
				stopAfterFault := l.proposeOnAllNodes(5 * time.Millisecond)
				time.Sleep(100 * time.Millisecond)
				stopAfterFault()
				stopDuringFault()
				l.checkLogMatching()
				l.awaitConvergence()
			}
		})
	}
}

// proposeOnAllNodes proposes an entry on every node at each interval. It uses entry.Noop, which a
// leader appends without first verifying its leadership.
func (l *testCluster) proposeOnAllNodes(interval time.Duration) (stop func()) {
	done := make(chan struct{})
	var clients sync.WaitGroup
	for _, n := range l.nodes {
		clients.Go(func() {
			for retry.Sleep(l.t.Context(), interval) {
				select {
				case <-done:
					return
				default:
					clients.Go(func() { _, _ = n.Propose(l.t.Context(), entry.Noop{}) }) // Any outcome is valid.
				}
			}
		})
	}
	return func() { close(done); clients.Wait() }
}

// injectShortFault causes one random fault, and repairs it after 0.5 to 3 s.
func (l *testCluster) injectShortFault(rnd *rand.Rand) {
	lead, victim := l.leader(), abc[rnd.IntN(len(abc))]
	if lead.stalls.longest() > 0 { // The followers would wait for this leader until the fault is over.
		time.Sleep(stallMemory + helloInterval)
	}
	if rnd.IntN(4) > 0 { // After a stall of a follower, the leader waits longer than its followers do.
		l.follower().recordStall(lead.opts.HeartbeatTimeout)
		time.Sleep(2 * helloInterval)
	}
	switch rnd.IntN(6) {
	case 0:
		l.net.Cut(lead.name, l.follower().name)
	case 1:
		l.disks[victim].log.stall()
		defer l.disks[victim].log.resume()
		l.isolate(abc[rnd.IntN(len(abc))])
	case 2:
		go func() { _ = lead.TransferLeadership(l.t.Context(), "") }() // The transfer may fail.
		time.Sleep(time.Duration(rnd.IntN(100)) * time.Millisecond)
		l.isolate(victim)
	default:
		// The link holds this proposal, and delivers it together with the successor's first heartbeat.
		follower := l.follower()
		l.isolate(lead.name)
		go func() { _, _ = follower.Propose(l.t.Context(), entry.Noop{}) }() // Any outcome is valid.
	}
	time.Sleep(time.Duration(500+rnd.IntN(2500)) * time.Millisecond)
	l.net.Heal()
}

// checkLogMatching fails the test if two logs have different entries with the same index and term.
func (l *testCluster) checkLogMatching() {
	seen := map[position]raft.Log{}
	for name, disk := range l.disks {
		first, _ := disk.log.FirstIndex()
		last, _ := disk.log.LastIndex()
		for i := first; i <= last; i++ {
			var e raft.Log
			if disk.log.GetLog(i, &e) != nil {
				continue // The entry has just been removed.
			}
			at := position{e.Term, e.Index}
			if other, ok := seen[at]; ok && (other.Type != e.Type || !bytes.Equal(other.Data, e.Data)) {
				l.t.Errorf("entry %d of term %d is %s on %s, and %s on another witness",
					i, e.Term, describeEntry(e), name, describeEntry(other))
				return
			}
			seen[at] = e
		}
	}
}

func describeEntry(e raft.Log) string { return fmt.Sprintf("%s %q", e.Type, e.Data) }
