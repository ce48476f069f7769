package consensus

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Leader changes at every half TTL must not postpone the expiry of a lease forever. Each change
// loses the time since the last checkpoint, which is up to 3/8 of the TTL at the first change and
// 1/8 later. Each change also adds the election and its margin.
func TestFlappingLeadersDoNotKeepALease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 20
		for i := range 8 {
			l := newSimulatedCluster(t, nil, abc...)
			id := int64(i + 1)
			grantLease(t, l.leader().Node, id, ttl)
			l.put("/held", "v")
			granted := time.Now()
			// This varies the phase of the first change.
			time.Sleep(time.Duration(i) * ttl * time.Second / 16)
			changes := 0
			for ; time.Since(granted) < 3*ttl*time.Second; changes++ {
				if !l.leader().hasLease(id) {
					break
				}
				old := l.leader()
				l.deposeLeader(old)
				l.healAndConverge()
				for end := time.Now().Add(ttl * time.Second / 2); time.Now().Before(end); time.Sleep(
					50 * time.Millisecond,
				) {
					if !l.leader().hasLease(id) {
						break
					}
				}
			}
			lived := time.Since(granted)
			most := time.Duration(ttl)*time.Second*13/8 + time.Duration(changes)*4*300*time.Millisecond + time.Second
			t.Logf("first change after %d/16 of the TTL: lived %s, %d changes", i, lived, changes)
			if lived < ttl*time.Second || lived > most {
				t.Errorf("lease of %d s lived %s with %d changes of leader, want %ds to %s",
					ttl, lived, changes, ttl, most)
			}
			l.stopAll()
		}
	})
}

// A client renews so late that checkpoints are written, and leaders change at the worst moments.
// The lease must never expire within a TTL of an acknowledged renewal.
func TestLateRenewalsOutliveLeaderChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seed := rand.Uint64()
		rnd := rand.New(rand.NewPCG(seed, 0))
		t.Logf("seed %d of the fault times (Raft has its own randomness)", seed)
		l := newSimulatedCluster(t, nil, abc...)
		const ttl = 4 * time.Second
		grantLease(t, l.leader().Node, 1, 4)
		acked := time.Now()
		renewed, marks := 0, 0.0
		for round := range 150 {
			if !l.leader().hasLease(1) {
				if lived := time.Since(acked); lived < ttl {
					t.Fatalf("round %d: the lease ended %s after an answer", round, lived)
				}
				grantLease(t, l.leader().Node, 1, 4) // The client renewed too late.
				acked = time.Now()
			}
			time.Sleep(time.Until(acked.Add(ttl*2/5 + time.Duration(rnd.Int64N(int64(ttl/2))))))
			old := l.leader()
			marks += readCounter(t, old.Node, "lease_checkpoints_total", "")
			if rnd.IntN(2) == 0 { // The leader is deposed before the renewal, or else right after it.
				l.deposeLeader(old)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			got, err := l.nodes[abc[rnd.IntN(3)]].KeepAlive(ctx, 1)
			cancel()
			if err == nil && got == 0 && time.Since(acked) < ttl {
				t.Fatalf("round %d: the lease was gone %s after an answer", round, time.Since(acked))
			}
			if err == nil && got > 0 {
				acked, renewed = time.Now(), renewed+1
			}
			if l.leader() == old {
				l.deposeLeader(old)
			}
			// The client does not renew now, and the new leader counts down from the log.
			for time.Since(acked) < ttl-50*time.Millisecond && rnd.IntN(3) == 0 {
				time.Sleep(time.Until(acked.Add(ttl - 50*time.Millisecond)))
				for name, n := range l.nodes {
					if !n.hasLease(1) && name != old.name {
						t.Fatalf("round %d: %s lost the lease %s after an answer", round, name, time.Since(acked))
					}
				}
			}
			l.healAndConverge()
		}
		if renewed < 50 || marks < 50 {
			t.Errorf("%d renewals and %v marks: this test shows nothing", renewed, marks)
		}
	})
}

// No entries are written while all clients renew on time.
func TestPunctualRenewalsWriteNothing(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		lead := l.leader()
		ttls := []int64{2, 5, 20, 60}
		for i, ttl := range ttls {
			grantLease(t, lead.Node, int64(i+1), ttl)
		}
		watched := shortOrLong(time.Minute, 5*time.Minute)
		end := time.Now().Add(time.Minute + watched)
		var clients sync.WaitGroup
		defer clients.Wait()
		for i, ttl := range ttls {
			clients.Go(func() {
				for time.Now().Before(end) {
					time.Sleep(time.Duration(ttl) * time.Second / 3)
					if _, err := l.nodes["b"].KeepAlive(t.Context(), int64(i+1)); err != nil {
						t.Error(err)
					}
				}
			})
		}
		time.Sleep(time.Minute) // Wait until all clients renew regularly.
		before := lead.State().Index
		time.Sleep(watched - time.Second)
		if now := lead.State().Index; now != before {
			t.Errorf("%d entries were written while all leases were renewed in time", now-before)
		}
	})
}

// A late renewal needs a log entry, but 500 concurrent ones share a few entries.
func TestLateRenewalsShareEntries(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		lead := l.leader()
		const leases = 500
		for i := range leases {
			grantLease(t, lead.Node, int64(i+1), 20)
		}
		time.Sleep(15 * time.Second)
		before := lead.State().Index
		var clients sync.WaitGroup
		disk := l.disks[lead.name].log
		disk.stall() // The first entry stays in flight until all clients have called.
		for i := range leases {
			clients.Go(func() {
				if _, err := l.nodes["a"].KeepAlive(t.Context(), int64(i+1)); err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(100 * time.Millisecond) // In virtual time, all clients are blocked after this.
		disk.resume()
		clients.Wait()
		if got := lead.State().Index - before; got < 1 || got > 5 {
			t.Errorf("%d entries for %d late renewals", got, leases)
		}
		for i := range leases {
			if rest, ok := lead.State().RemainingTTL(int64(i + 1)); ok {
				t.Fatalf("lease %d was renewed, but the state still records %s of remaining TTL", i+1, rest)
			}
		}
	})
}
