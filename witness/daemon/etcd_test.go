package daemon

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/must"
)

// moveLeader transfers the Raft leadership to the next witness, through the etcd API of the third
// one.
func (c *testCluster) moveLeader() {
	c.Helper()
	to := (c.waitForLeader() + 1) % 3
	c.eventually("leadership of "+witnessName(to), func() error {
		if _, err := c.conns[(to+1)%3].MoveLeader(c.ctx, c.nodes[to].node.MemberID()); err != nil &&
			!c.nodes[to].node.IsLeader() {
			return err
		}
		return nil
	})
}

// All witnesses have the same key hash at a revision, whichever of them leads. That also holds for
// past revisions and after a compaction.
func TestMoveLeaderAndHashOfAllNodes(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t)
	var rev int64
	for i := range 30 {
		if i%10 == 5 {
			c.moveLeader()
		}
		c.eventually("a put", func() error {
			r, err := c.conns[i%3].Put(c.ctx, fmt.Sprint("k", i%7), fmt.Sprint(i))
			if err == nil {
				rev = r.Header.Revision
			}
			return err
		})
	}
	checkHashesAgree := func(rev int64) {
		t.Helper()
		var first *clientv3.HashKVResponse
		for i, conn := range c.conns {
			var h *clientv3.HashKVResponse
			c.eventually(witnessName(i)+" has the revision", func() (err error) {
				h, err = conn.HashKV(c.ctx, c.nodes[i].EtcdAddr, rev)
				return err
			})
			if first == nil {
				first = h
			}
			if h.Hash != first.Hash || h.HashRevision != rev || h.Hash == 0 {
				t.Errorf("%s at revision %d: got %+v, but the first witness returned %+v",
					witnessName(i), rev, h, first)
			}
		}
	}
	checkHashesAgree(rev)
	checkHashesAgree(rev - 5)
	c.eventually("a compaction", func() error { _, err := c.conns[0].Compact(c.ctx, rev-3); return err })
	checkHashesAgree(rev - 2)
	checkHashesAgree(rev)
}

// In etcd#17642, TimeToLive returned nonsense during a leader change. Here it must return a
// plausible number or an error.
func TestTimeToLiveDuringLeaderChanges(t *testing.T) {
	c := startTestCluster(t)
	const ttl = 600
	var l *clientv3.LeaseGrantResponse
	c.eventually("a lease", func() (err error) { l, err = c.conns[0].Grant(c.ctx, ttl); return err })
	ctx, cancel := context.WithCancel(c.ctx)
	var wg sync.WaitGroup
	var answers atomic.Int64
	for i, conn := range c.conns {
		wg.Go(func() {
			for ctx.Err() == nil {
				r, err := conn.TimeToLive(ctx, l.ID)
				if err != nil {
					continue
				}
				answers.Add(1)
				if r.TTL <= ttl-200 || r.TTL > ttl || r.GrantedTTL != ttl {
					t.Errorf("%s reports the unexpected remaining TTL %d s of %d", witnessName(i), r.TTL, r.GrantedTTL)
					return
				}
			}
		})
	}
	for range 4 {
		before := answers.Load()
		c.moveLeader()
		waitFor(t, "answers", func() bool { return answers.Load() >= before+20 })
	}
	cancel()
	wg.Wait()
}

// In etcd#9496, a new leader was kept busy by its leases. Here the new leader must renew all leases
// and lose none.
func TestPromotionWithManyLeases(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t)
	const leases, clients = 2000, 16
	var wg sync.WaitGroup
	for n := range clients {
		wg.Go(func() {
			for id := n + 1; id <= leases; id += clients {
				c.eventually("a lease", func() error {
					_, err := pb.NewLeaseClient(c.conns[n%3].ActiveConnection()).LeaseGrant(c.ctx,
						&pb.LeaseGrantRequest{ID: int64(id), TTL: 600})
					if err != nil && c.nodes[0].node.State().KV != nil {
						if _, ok := c.nodes[0].node.State().KV.Lease(int64(id)); ok {
							return nil // An earlier attempt has created the lease.
						}
					}
					return err
				})
			}
		})
	}
	wg.Wait()
	c.moveLeader()
	begin := time.Now()
	c.eventually("a put", func() error { _, err := c.conns[0].Put(c.ctx, "a", ""); return err })
	for n := range clients {
		wg.Go(func() {
			for id := n + 1; id <= leases; id += clients {
				c.eventually("a renewal", func() error {
					_, err := c.conns[n%3].KeepAliveOnce(c.ctx, clientv3.LeaseID(id))
					return err
				})
			}
		})
	}
	wg.Wait()
	t.Logf("first write and %d renewals %s after the promotion", leases, time.Since(begin).Round(time.Millisecond))
}

// In patroni#3420, the term of an isolated etcd member rose with each election attempt, and Patroni
// then considered all other members stale. A witness reports the term of its last applied entry
// instead.
func TestTermOfAWitnessAlone(t *testing.T) {
	t.Parallel() // This test mostly waits.
	c := startTestCluster(t)
	last := (c.waitForLeader() + 1) % 3
	before := c.nodes[last].node.Term()
	for i := range 3 {
		if i != last {
			c.stop[i]()
		}
	}
	waitFor(t, "the witness knows that it is alone", func() bool {
		return !c.nodes[last].node.etcdBackend().Status().HasLeader
	})
	// The loop spans many election timeouts. Without pre-vote, each of them would raise the term.
	for end := time.Now().Add(8 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		r := must.Get(c.conns[last].Status(c.ctx, c.conns[last].Endpoints()[0]))(t)
		// Leadership transfers by the stopped witnesses may raise the term, but election attempts
		// must not.
		if r.Header.RaftTerm > before+2 {
			t.Fatalf("term %d, it was %d with the others", r.Header.RaftTerm, before)
		}
	}
}
