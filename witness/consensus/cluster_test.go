package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

func TestElectionAndApplyOnAllNodes(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		l.leader()
		for i := range 30 {
			for name, n := range l.nodes {
				put(t, n.Node, fmt.Sprintf("/k/%s/%d", name, i), "v")
			}
		}
		l.awaitConvergence()
		s := l.nodes["a"].State()
		if s.ClusterID == 0 || s.KV.Len() != 90 {
			t.Errorf("cluster id %d, %d keys; want an id and 90 keys", s.ClusterID, s.KV.Len())
		}
		if s.Term == 0 || l.nodes["b"].Term() != s.Term {
			t.Errorf("terms %d and %d", s.Term, l.nodes["b"].Term())
		}
	})
}

func TestFollowerForwardsOnce(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		f := l.follower()
		res, err := f.Propose(t.Context(), putCmd("/k", "v", 0))
		if err != nil || res.Revision != 2 || res.Txn == nil {
			t.Fatalf("put through a follower: %+v, %v", res, err)
		}
		if got := readCounter(t, f.Node, "forwarded_requests_total", methodPropose); got != 1 {
			t.Errorf("%v forwards, want 1", got)
		}
		// An error of the state machine reaches the follower's caller unchanged.
		_, err = f.Propose(t.Context(), putCmd("/k", "v", 4711))
		if entry.ErrorCode(err) != entry.CodeKV {
			t.Errorf("put with an unknown lease: %v", err)
		}
		grantLease(t, f.Node, 7, 10)
		if ttl, err := f.KeepAlive(t.Context(), 7); ttl != 10 || err != nil {
			t.Errorf("keepalive through a follower: %d, %v", ttl, err)
		}
		if ttl, err := f.KeepAlive(t.Context(), 8); ttl != 0 || err != nil {
			t.Errorf("keepalive of no lease: %d, %v; want 0", ttl, err)
		}
		if left, granted, err := f.TimeToLive(t.Context(), 7); left != 10 || granted != 10 || err != nil {
			t.Errorf("time to live %d of %d, %v", left, granted, err)
		}
		if left, _, err := f.TimeToLive(t.Context(), 8); left != -1 || err != nil {
			t.Errorf("time to live of no lease: %d, %v", left, err)
		}
	})
}

func TestLinearizableReadOnFollower(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		lead, fs := l.leader(), l.followers()
		for i := range 50 {
			key := fmt.Sprintf("/k/%d", i)
			put(t, lead.Node, key, "v")
			f := fs[i%2]
			must.NoError(t, f.Barrier(t.Context()))
			if f.State().KV.Get(key) == nil {
				t.Fatalf("follower does not show %s after the barrier", key)
			}
		}
		l.net.Isolate(fs[0].name)
		if err := fs[0].Barrier(t.Context()); !errors.Is(err, entry.ErrNoQuorum) {
			t.Errorf("read on a follower that is cut off: %v", err)
		}
	})
}

func TestNoLeaderAnswersWithinTwoSeconds(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		f := l.follower()
		l.isolate(abc...)
		time.Sleep(5 * time.Second) // After this, there is no leader.
		start := time.Now()
		_, err := f.Propose(t.Context(), entry.Noop{})
		if !errors.Is(err, entry.ErrNoQuorum) {
			t.Errorf("proposal without a leader: %v", err)
		}
		if took := time.Since(start); took > requestTimeout {
			t.Errorf("it took %s", took)
		}
		if c := f.ContactAge(); c < 4*time.Second {
			t.Errorf("contact age %s after more than 5 s alone", c)
		}
	})
}

func TestExpiryIsNeverForwarded(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		lead, f := l.leader(), l.follower()
		grantLease(t, lead.Node, 7, 60)
		if _, err := f.ProposeLocal(t.Context(), cluster.LeaseExpire{IDs: []int64{7}, Term: lead.Term()}); !errors.Is(
			err, entry.ErrNoQuorum,
		) {
			t.Errorf("a follower proposed an expiry: %v", err)
		}
		if _, err := f.Propose(t.Context(), cluster.LeaseExpire{IDs: []int64{7}, Term: lead.Term()}); entry.ErrorCode(
			err,
		) != entry.CodeRefused {
			t.Errorf("the leader took an expiry from a follower: %v", err)
		}
		if _, err := lead.ProposeLocal(t.Context(), cluster.LeaseExpire{
			IDs:  []int64{7},
			Term: lead.Term() - 1,
		}); err != nil {
			t.Error(err)
		}
		if !lead.hasLease(7) {
			t.Error("an expiry of an older term took effect")
		}
	})
}

func TestVerifyLeaderSharesRounds(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		lead := l.leader()
		before := readCounter(t, lead.Node, "leadership_checks_total", "ok")
		for _, f := range l.followers() {
			l.net.Cut(lead.name, f.name) // The responses are delayed until all goroutines have called.
		}
		var wg sync.WaitGroup
		for range 500 {
			wg.Go(func() {
				called := time.Now()
				start, err := lead.verifyLeadership(t.Context(), lead.leadership.Load())
				if err != nil || start.Before(called) {
					t.Errorf("round of %s for a call of %s: %v", start, called, err)
				}
			})
		}
		synctest.Wait()
		l.net.Heal()
		wg.Wait()
		if got := readCounter(t, lead.Node, "leadership_checks_total", "ok") - before; got < 1 || got > 4 {
			t.Errorf("%v rounds for 500 concurrent calls", got)
		}
		if err := l.follower().VerifyLeader(t.Context()); !errors.Is(err, entry.ErrNoQuorum) {
			t.Errorf("a follower verified its leadership: %v", err)
		}
	})
}

func TestSnapshotRestoreAndRejoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, func(o *Options) {
			o.SnapshotThreshold, o.TrailingLogs, o.HeartbeatTimeout = 16, 4, shortOrLong(time.Second,
				o.HeartbeatTimeout)
		}, abc...)
		f := l.follower().name
		grantLease(t, l.leader().Node, 9, 3600)
		l.awaitConvergence()
		l.crash(f)
		for i := range 200 {
			l.put(fmt.Sprintf("/k/%d", i%20), fmt.Sprint(i))
		}
		// Raft checks for a due snapshot every two to four minutes.
		time.Sleep(shortOrLong(241*time.Second, 10*time.Minute))
		for name := range l.nodes {
			if first, _ := l.disks[name].log.FirstIndex(); first < 100 {
				t.Errorf("the log of %s still starts at %d, so no snapshot was taken", name, first)
			}
		}
		l.start(f) // The follower must be sent a snapshot.
		put(t, l.nodes[f].Node, "/after", "v")
		l.awaitConvergence()
		time.Sleep(shortOrLong(241*time.Second, 10*time.Minute))
		lead := l.leader().name
		l.crashAndRestart(0, lead) // The leader must restart from its own snapshot.
		put(t, l.nodes[lead].Node, "/after-restart", "v")
		l.awaitConvergence()
		if l.nodes[lead].State().KV.Len() != 22 {
			t.Errorf("%d keys, want 22", l.nodes[lead].State().KV.Len())
		}
	})
}

func TestWitnessMetadataIsSharedAndPersisted(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		l.leader()
		knowsAll := func(n *Node) bool {
			for _, m := range n.Witnesses() {
				if m.Meta["client"] != "http://"+m.Name || m.ID == 0 || !m.Voter {
					return false
				}
			}
			return len(n.Witnesses()) == 3
		}
		for _, n := range l.nodes {
			waitUntil(t, "every node knows the client address of the others", func() bool { return knowsAll(n.Node) })
		}
		// A witness remembers the metadata across a restart, even if it reaches no peer.
		l.crash("a")
		l.net.Isolate("a")
		if a := l.start("a"); !knowsAll(a.Node) {
			t.Errorf("after a restart alone: %+v", a.Witnesses())
		}
	})
}

func TestTransferLeadership(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		f := l.follower()
		must.NoError(t, f.TransferLeadership(t.Context(), f.name))
		waitUntil(t, "the follower leads", f.IsLeader)
		if name, id := l.follower().Leader(); name != f.name || id != f.MemberID() {
			t.Errorf("leader %q %d", name, id)
		}
	})
}

func TestInternalCalls(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		l.leader()
		for _, n := range l.nodes {
			n.Handle(hosted[0], func(_ context.Context, from string, req []byte) ([]byte, error) {
				if len(req) == 0 {
					return nil, &entry.Error{Code: entry.CodeInvalid, Msg: "empty"}
				}
				return append([]byte(from+":"), req...), nil
			})
		}
		for _, to := range abc {
			got, err := l.nodes["a"].Call(t.Context(), to, hosted[0], []byte("hi"))
			if string(got) != "a:hi" || err != nil {
				t.Errorf("call to %s: %q, %v", to, got, err)
			}
			if _, err := l.nodes["a"].Call(t.Context(), to, hosted[0], nil); entry.ErrorCode(err) != entry.CodeInvalid {
				t.Errorf("call to %s: %v", to, err)
			}
			if _, err := l.nodes["a"].Call(t.Context(), to, "test.none", nil); err == nil {
				t.Errorf("unknown call to %s was answered", to)
			}
		}
	})
}

func TestEventsArriveInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSimulatedCluster(t, nil, "a").leader()
		var got []uint64
		q := newEventQueue(n.events.dropped)
		q.handle = func(index uint64, _ []entry.Event, _ bool) { got = append(got, index) }
		for i := range maxBatches + 10 {
			q.put(eventBatch{index: uint64(i)})
		}
		done, stop := startCancelable(t.Context(), func(ctx context.Context) { q.run(ctx.Done()) })
		synctest.Wait()
		q.put(eventBatch{index: 1 << 40})
		stop()
		<-done
		if len(got) != maxBatches+1 || got[0] != 10 || got[len(got)-1] != 1<<40 {
			t.Errorf("%d batches, first %d, last %d", len(got), got[0], got[len(got)-1])
		}
		if n := readCounter(t, n.Node, "event_batches_dropped_total", ""); n != 10 {
			t.Errorf("%v dropped, want 10", n)
		}
	})
}

// A verification round queries only as many voters as it needs, and turns to the others when one
// does not respond. Later rounds avoid that voter.
func TestUnresponsiveVoterDelaysVerificationOnce(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		lead := l.leader()
		late := lead.opts.ElectionTimeout / slowVoterDivisor
		verify := func() time.Duration {
			t.Helper()
			start := time.Now()
			must.NoError(t, lead.VerifyLeader(t.Context()))
			return time.Since(start)
		}
		for _, f := range append(l.followers(), l.followers()...) {
			verify()
			l.net.Cut(lead.name, f.name)
			slow := 0
			for range 5 {
				took := verify()
				if took >= late {
					slow++
				}
				if took >= 2*late {
					t.Errorf("a proof without %s took %s", f.name, took)
				}
			}
			if slow > 1 {
				t.Errorf("%d of 5 quorum checks waited for the unreachable %s, want at most 1", slow, f.name)
			}
			l.healAndConverge()
		}
		for _, f := range l.followers() {
			l.net.Cut(lead.name, f.name)
		}
		if err := lead.VerifyLeader(t.Context()); !errors.Is(err, entry.ErrNoQuorum) {
			t.Errorf("a leader without followers is verified: %v", err)
		}
		l.net.Heal()
	})
}

func TestLeaderNoticesUnresponsiveFollower(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		lead, lost := l.leader(), l.follower()
		time.Sleep(time.Minute)
		for _, n := range l.nodes {
			if got := n.View().Unresponsive; len(got) > 0 {
				t.Errorf("%s calls %v unresponsive while all is well", n.Name(), got)
			}
		}
		l.isolate(lost.Name())
		time.Sleep(2 * lead.opts.HeartbeatTimeout)
		if v := lead.View(); len(v.Unresponsive) != 1 || v.Unresponsive[0] != lost.Name() || len(v.Alive) != 3 {
			t.Errorf("unresponsive: %v; alive: %v", v.Unresponsive, v.Alive)
		}
		l.healAndConverge()
		waitUntil(t, "the follower answers again", func() bool { return len(lead.View().Unresponsive) == 0 })
	})
}
