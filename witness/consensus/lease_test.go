package consensus

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
)

func TestPauseIsNoticed(t *testing.T) {
	t0 := time.Now()
	gap := pauseDetector{last: t0, threshold: 600 * time.Millisecond}
	if gap.detectPause(t0.Add(600*time.Millisecond)) != 0 {
		t.Error("a tick in time counts as a pause")
	}
	if gap.detectPause(t0.Add(40*time.Second)) == 0 {
		t.Fatal("a pause of 40 s was not noticed")
	}
	if gap.detectPause(t0.Add(40*time.Second+200*time.Millisecond)) != 0 {
		t.Error("the tick after a pause counts as a pause")
	}
}

// leaseWatch renews a lease through each node in turn, and records the last acknowledged renewal.
type leaseWatch struct {
	id    int64
	acked atomic.Int64 // acked is the time of the last acknowledged renewal, in Unix nanoseconds.
	stop  func()       // stop ends the renewals.
}

func (w *leaseWatch) sinceLastAck() time.Duration { return time.Since(time.Unix(0, w.acked.Load())) }

// stopAndAwaitExpiry ends the renewals, and returns the time from the last acknowledgement until
// the first node has lost the lease.
func (w *leaseWatch) stopAndAwaitExpiry(t *testing.T, l *testCluster) time.Duration {
	t.Helper()
	w.stop()
	waitUntil(t, "the lease expires", func() bool {
		return l.anyNode(func(r *runningNode) bool { return !r.hasLease(w.id) })
	})
	return w.sinceLastAck()
}

func TestLeaseExpiresInTime(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		for i, ttl := range []int64{1, 2, 5, 20} {
			w := watchLease(t, l, int64(i+1), ttl)
			time.Sleep(30 * time.Second)
			after, least := w.stopAndAwaitExpiry(t, l), time.Duration(ttl)*time.Second
			if most := least + 2*300*time.Millisecond + time.Second; after < least || after > most {
				t.Errorf("lease of %d s ended %s after the last renewal; want %s to %s", ttl, after, least, most)
			}
		}
	})
}

func TestLeaseOutlivesLeaderChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seed := uint64(time.Now().UnixNano())
		rnd := rand.New(rand.NewPCG(seed, 0))
		t.Logf("seed %d of the fault times (Raft has its own randomness)", seed)
		l := newSimulatedCluster(t, nil, abc...)
		w := watchLease(t, l, 42, 6)
		for range 60 {
			old := l.leader()
			switch rnd.IntN(3) {
			case 0:
				l.deposeLeader(old)
			case 1:
				_ = old.TransferLeadership(t.Context(), "") // The transfer may lose against an election.
			case 2:
				l.net.Cut(old.name, l.follower().name) // The leader keeps its other follower.
			}
			time.Sleep(time.Duration(rnd.IntN(2500)) * time.Millisecond)
			l.net.Heal()
			time.Sleep(time.Duration(rnd.IntN(1500)) * time.Millisecond)
			for name, n := range l.nodes {
				if !n.hasLease(42) {
					t.Fatalf("lease is gone on %s although it was renewed %s ago", name, w.sinceLastAck())
				}
			}
		}
		// After the last leader change, the lease may last for one more full TTL.
		l.awaitConvergence()
		if after := w.stopAndAwaitExpiry(t, l); after < 6*time.Second || after > 9*time.Second {
			t.Errorf("lease ended %s after the last renewal", after)
		}
	})
}

// A leader crash around the deadline of a lease must neither lose the expiry nor make the lease
// expire early.
func TestUnrenewedLeaseEndsAfterLeaderCrash(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		for i := range 8 {
			id := int64(i + 1)
			lead := l.leader()
			grantLease(t, lead.Node, id, 3)
			granted := time.Now()
			// The crash comes before the deadline, in the tick that detects it, or after that tick.
			time.Sleep(2900*time.Millisecond + time.Duration(i)*50*time.Millisecond)
			name := lead.name
			l.crash(name)
			waitUntil(t, "the lease expires under the next leader", func() bool { return !l.leader().hasLease(id) })
			if after := time.Since(granted); after < 3*time.Second || after > 15*time.Second {
				t.Errorf("lease %d ended %s after its grant", id, after)
			}
			l.start(name)
			l.awaitConvergence()
		}
	})
}

// The log is stalled while a lease is revoked and its ID is granted again, and the deadline of the
// first lease passes meanwhile. Its expiry must not end the second lease.
func TestSameLeaseIDIsNotEndedByAnOldExpiry(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		lead := l.leader()
		log := l.disks[lead.name].log
		for range 10 {
			grantLease(t, lead.Node, 5, 1)
			time.Sleep(700 * time.Millisecond)
			log.stall()
			var wg sync.WaitGroup
			wg.Go(func() { _, _ = lead.Propose(t.Context(), cluster.LeaseRevoke{ID: 5}) })
			time.Sleep(10 * time.Millisecond)
			var res witness.Result
			var err error
			wg.Go(func() { res, err = lead.Propose(t.Context(), cluster.LeaseGrant{ID: 5, TTL: 1}) })
			time.Sleep(time.Second) // The deadline passes.
			log.resume()
			wg.Wait()
			granted := time.Now()
			if err != nil {
				t.Fatalf("second grant: %v", err)
			}
			waitUntil(t, "the second lease expires", func() bool { return !lead.hasLease(5) })
			if lived := time.Since(granted); lived < time.Second {
				t.Errorf("lease granted at entry %d lived only %s", res.Index, lived)
			}
		}
	})
}

// watchLease grants a lease, and renews it in the background at a quarter of its TTL. It fails the
// test if the lease is gone within a TTL of an acknowledged renewal.
func watchLease(t *testing.T, l *testCluster, id, ttl int64) *leaseWatch {
	grantLease(t, l.leader().Node, id, ttl)
	w := &leaseWatch{id: id}
	w.acked.Store(time.Now().UnixNano())
	done, stop := startCancelable(t.Context(), func(renewing context.Context) {
		for i := 0; retry.Sleep(renewing, time.Duration(ttl)*time.Second/4); i++ {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			got, err := l.nodes[abc[i%3]].KeepAlive(ctx, id)
			cancel()
			if err == nil && got == 0 {
				if w.sinceLastAck() < time.Duration(ttl)*time.Second {
					t.Errorf("lease %d was gone %s after an acknowledged renewal", id, w.sinceLastAck())
				}
				return
			}
			if err == nil {
				w.acked.Store(time.Now().UnixNano())
			}
		}
	})
	w.stop = func() { stop(); <-done }
	return w
}

// A follower can apply a grant before the leader does. A client that has seen the lease there must
// not be told that it does not exist.
func TestLeaseCallsWaitForSlowLeader(t *testing.T) {
	for name, call := range map[string]func(context.Context, *Node) (int64, error){
		"KeepAlive": func(ctx context.Context, n *Node) (int64, error) { return n.KeepAlive(ctx, 1) },
		"Renew": func(ctx context.Context, n *Node) (int64, error) {
			ttls, err := n.Renew(ctx, 1)
			if err != nil {
				return 0, err
			}
			return ttls[0], nil
		},
		"TimeToLive": func(ctx context.Context, n *Node) (int64, error) {
			_, granted, err := n.TimeToLive(ctx, 1)
			return granted, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
				lead, follower := l.awaitUpgraded(), l.follower()
				synctest.Wait()
				beforePublish, slowOnce := lead.fsm.beforePublish, sync.OnceFunc(func() { time.Sleep(time.Second) })
				lead.fsm.beforePublish = func(s *witness.State) {
					slowOnce()
					beforePublish(s)
				}
				var grants sync.WaitGroup
				defer grants.Wait()
				for id := range int64(2) { // The second entry tells the follower that the first is committed.
					grants.Go(func() { grantLease(t, lead.Node, 1+id, 20) })
					time.Sleep(100 * time.Millisecond)
				}
				if !follower.hasLease(1) || lead.hasLease(1) {
					t.Fatal("the follower has not applied the grant before the leader")
				}
				if ttl, err := call(t.Context(), follower.Node); ttl != 20 || err != nil {
					t.Errorf("got the TTL %d and the error %v, want 20", ttl, err)
				}
			})
		})
	}
}

// Concurrent calls share one request to the leader, and each gets the TTLs of its own leases.
func TestRenewReturnsTTLsInOrder(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		for _, id := range []int64{20, 30, 40} {
			grantLease(t, l.leader().Node, id, id)
		}
		follower := l.follower()
		must.Get(follower.Renew(t.Context(), 20))(t) // The next calls wait for the end of the batch window.
		var clients sync.WaitGroup
		for want, ids := range map[string][]int64{"[20 0 30]": {20, 7, 30}, "[40]": {40}, "[30 40]": {30, 40}} {
			clients.Go(func() {
				if ttls, err := follower.Renew(t.Context(), ids...); fmt.Sprint(ttls) != want || err != nil {
					t.Errorf("got the TTLs %v and the error %v, want %s", ttls, err, want)
				}
			})
		}
		clients.Wait()
	})
}
