package consensus

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
)

func TestPauseIsNoticed(t *testing.T) {
	t0 := time.Now()
	gap := gapWatch{last: t0, longest: 600 * time.Millisecond}
	if gap.paused(t0.Add(600*time.Millisecond)) != 0 {
		t.Error("a tick in time counts as a pause")
	}
	if gap.paused(t0.Add(40*time.Second)) == 0 {
		t.Fatal("a pause of 40 s was not noticed")
	}
	if gap.paused(t0.Add(40*time.Second+200*time.Millisecond)) != 0 {
		t.Error("the tick after a pause counts as a pause")
	}
}

// leaseWatch renews a lease through changing nodes and knows the last moment at
// which a renewal was acknowledged.
type leaseWatch struct {
	id    int64
	acked atomic.Int64 // UnixNano of the last acknowledged renewal
	stop  func()       // ends the renewals
}

func (w *leaseWatch) age() time.Duration { return time.Since(time.Unix(0, w.acked.Load())) }

// gone ends the renewals, and returns how long after the last acknowledgement the first
// node lost the lease.
func (w *leaseWatch) gone(t *testing.T, l *lab) time.Duration {
	t.Helper()
	w.stop()
	until(t, "the lease expires", func() bool { return l.any(func(r *running) bool { return !r.hasLease(w.id) }) })
	return w.age()
}

func TestLeaseExpiresInTime(t *testing.T) {
	trio(t, func(t *testing.T, l *lab) {
		for i, ttl := range []int64{1, 2, 5, 20} {
			w := watchLease(t, l, int64(i+1), ttl)
			time.Sleep(30 * time.Second)
			after, least := w.gone(t, l), time.Duration(ttl)*time.Second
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
		l := newLab(t, nil, abc...)
		w := watchLease(t, l, 42, 6)
		for range 60 {
			old := l.leader()
			switch rnd.IntN(3) {
			case 0:
				l.depose(old)
			case 1:
				_ = old.TransferLeadership(t.Context(), "") // may lose against an election
			case 2:
				l.net.Cut(old.name, l.follower().name) // the leader keeps the other follower
			}
			time.Sleep(time.Duration(rnd.IntN(2500)) * time.Millisecond)
			l.net.Heal()
			time.Sleep(time.Duration(rnd.IntN(1500)) * time.Millisecond)
			for name, n := range l.live {
				if !n.hasLease(42) {
					t.Fatalf("lease is gone on %s although it was renewed %s ago", name, w.age())
				}
			}
		}
		// The last change is over; from here on it may live one more full time.
		l.settle()
		if after := w.gone(t, l); after < 6*time.Second || after > 9*time.Second {
			t.Errorf("lease ended %s after the last renewal", after)
		}
	})
}

// A leader crash while the expiry is under way must neither lose the expiry nor
// end a lease that was renewed at the new leader.
func TestUnrenewedLeaseEndsAfterLeaderCrash(t *testing.T) {
	trio(t, func(t *testing.T, l *lab) {
		for i := range 8 {
			id := int64(i + 1)
			lead := l.leader()
			grant(t, lead.Node, id, 3)
			granted := time.Now()
			// Around the deadline: before it, in the tick that sees it, and after.
			time.Sleep(2900*time.Millisecond + time.Duration(i)*50*time.Millisecond)
			name := lead.name
			l.crash(name)
			until(t, "the lease expires under the next leader", func() bool { return !l.leader().hasLease(id) })
			if after := time.Since(granted); after < 3*time.Second || after > 15*time.Second {
				t.Errorf("lease %d ended %s after its grant", id, after)
			}
			l.start(name)
			l.settle()
		}
	})
}

// The log is held up while a lease is revoked and its id taken again, and the
// deadline of the first passes meanwhile: its expiry must not follow them.
func TestSameLeaseIDIsNotEndedByAnOldExpiry(t *testing.T) {
	trio(t, func(t *testing.T, l *lab) {
		lead := l.leader()
		log := l.disks[lead.name].log
		for range 10 {
			grant(t, lead.Node, 5, 1)
			time.Sleep(700 * time.Millisecond)
			log.stall()
			var wg sync.WaitGroup
			wg.Go(func() { _, _ = lead.Propose(t.Context(), cluster.LeaseRevoke{ID: 5}) })
			time.Sleep(10 * time.Millisecond)
			var res witness.Result
			var err error
			wg.Go(func() { res, err = lead.Propose(t.Context(), cluster.LeaseGrant{ID: 5, TTL: 1}) })
			time.Sleep(time.Second) // the deadline passes
			log.thaw()
			wg.Wait()
			granted := time.Now()
			if err != nil {
				t.Fatalf("second grant: %v", err)
			}
			until(t, "the second lease expires", func() bool { return !lead.hasLease(5) })
			if lived := time.Since(granted); lived < time.Second {
				t.Errorf("lease granted at entry %d lived only %s", res.Index, lived)
			}
		}
	})
}

func watchLease(t *testing.T, l *lab, id, ttl int64) *leaseWatch {
	grant(t, l.leader().Node, id, ttl)
	w := &leaseWatch{id: id}
	w.acked.Store(time.Now().UnixNano())
	done, stop := background(t.Context(), func(renewing context.Context) {
		for i := 0; retry.Sleep(renewing, time.Duration(ttl)*time.Second/4); i++ {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			got, err := l.live[abc[i%3]].KeepAlive(ctx, id)
			cancel()
			if err == nil && got == 0 {
				if w.age() < time.Duration(ttl)*time.Second {
					t.Errorf("lease %d was gone %s after an acknowledged renewal", id, w.age())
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
