package leader

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// unverified leads and can write, but no quorum confirms it when it asks.
type unverified struct{ *memlog.Node }

func (unverified) VerifyLeader(context.Context) error { return entry.ErrNoQuorum }

func TestLeaderFencesBeforeRelease(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		h := &fakeExecutor{answer: proven, hold: make(chan struct{})}
		run(t, c, h)
		c.ExpireLease(t, 1)
		time.Sleep(time.Second)
		if h.count() != 1 || c.DemoCluster().Primary != "pg1" {
			t.Fatalf("%d power-offs, holder %q: want one under way and the key still held", h.count(), c.DemoCluster().Primary)
		}
		close(h.hold)
		time.Sleep(time.Second)
		if got := c.DemoCluster(); got.Primary != "" || got.LastRelease.Evidence != host.EvidenceObservedOff {
			t.Errorf("after the proof: holder %q, release %+v", got.Primary, got.LastRelease)
		}
	})
}

func TestLeaderThatCannotVerifyTouchesNothing(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		h := &fakeExecutor{answer: proven}
		n := unverified{c}
		run(t, n, h)
		c.ExpireLease(t, 1)
		time.Sleep(10 * time.Second)
		if h.count() != 0 {
			t.Errorf("a leader without a quorum touched a device %d times", h.count())
		}
		if len(n.State().PendingActions()) != 1 {
			t.Errorf("want the action still pending, for whoever leads next")
		}
	})
}

func TestNextLeaderCarriesOn(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		first := &fakeExecutor{answer: proven, hold: make(chan struct{})}
		stop1 := run(t, c, first)
		second := &fakeExecutor{answer: proven}
		run(t, c.Witness("w2"), second)
		c.ExpireLease(t, 1)
		time.Sleep(time.Second)
		if first.count() != 1 || second.count() != 0 {
			t.Fatalf("leader did %d, follower %d", first.count(), second.count())
		}
		c.SetLeader("w2")
		time.Sleep(time.Second)
		if second.count() != 1 || c.DemoCluster().Primary != "" {
			t.Errorf("the next leader did %d, holder %q", second.count(), c.DemoCluster().Primary)
		}
		stop1()
	})
}

func TestAssignedWitnessExecutes(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		follower := &fakeExecutor{answer: proven}
		n := c.Witness("w2")
		n.SetIsolated(true)
		c.ExpireLease(t, 1)
		assign(t, c, "w2")
		stop := run(t, n, follower)
		time.Sleep(15 * time.Second)
		if follower.count() != 0 {
			t.Fatal("an assigned witness without contact to the quorum touched the device")
		}
		stop()
		n.SetIsolated(false)
		run(t, n, follower)
		time.Sleep(15 * time.Second)
		if follower.count() != 1 || c.DemoCluster().Primary != "" {
			t.Errorf("the assigned witness did %d, holder %q", follower.count(), c.DemoCluster().Primary)
		}
	})
}

func TestOutcomeIsReportedUntilRecorded(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		h := &fakeExecutor{answer: proven}
		failures := 5
		c.SetProposalFilter(func(cmd entry.Command) error {
			if _, ok := cmd.(cluster.ActionResult); ok && failures > 0 {
				failures--
				return entry.ErrNoQuorum
			}
			return nil
		})
		run(t, c, h)
		c.ExpireLease(t, 1)
		time.Sleep(5 * time.Second)
		if h.count() != 1 || c.DemoCluster().Primary != "" {
			t.Errorf("%d power-offs, holder %q: want one, recorded after five failed reports", h.count(), c.DemoCluster().Primary)
		}
	})
}

func TestUnprovenIsTriedAgainLater(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		h := &fakeExecutor{answer: cluster.ActionResult{Outcome: cluster.OutcomeUnknown, EvidenceKind: host.EvidenceUnknown, Reason: "the BMC is silent"}}
		run(t, c, h)
		c.ExpireLease(t, 1)
		time.Sleep(time.Minute - time.Second) // the next attempt is due at the full minute, and would end the hold just now
		tries := h.count()
		if tries < 3 || tries > 8 || c.DemoCluster().Primary != "pg1" || c.DemoCluster().PendingFence.BlockedBy == "" {
			t.Errorf("%d tries in a minute, holder %q, guard %+v: want a few, and the cluster held", tries, c.DemoCluster().Primary, c.DemoCluster().PendingFence)
		}
	})
}

func TestLateRenewalIsASign(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster()
		c.SetUpPatroni(t, cluster.FastFailoverOn)
		run(t, c, &fakeExecutor{})
		set := func(d time.Duration) {
			c.SetRenewalAge(1, d)
			time.Sleep(time.Second)
		}
		set(cluster.RenewalTimeout(cluster.Settings{}) - time.Millisecond)
		if c.DemoCluster().OverdueRenewal != nil {
			t.Error("a renewal in time is called late")
		}
		set(cluster.RenewalTimeout(cluster.Settings{}) + time.Millisecond)
		if c.DemoCluster().OverdueRenewal == nil {
			t.Error("a late renewal is no sign")
		}
		set(0)
		if c.DemoCluster().OverdueRenewal != nil {
			t.Error("the sign stays after the renewal")
		}
	})
}

// A row that hangs delays neither a failover nor another row, and a follower looks only at the rows that ask for it.
func TestRows(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		var looks [2][2]atomic.Int32 // by witness and row
		for i, name := range []string{"w1", "w2"} {
			count := func(row int) func(context.Context, witness.View, func(entry.Command)) {
				return func(context.Context, witness.View, func(entry.Command)) { looks[i][row].Add(1) }
			}
			memlog.Go(t, (&Loop{Node: c.Witness(name), Executor: &fakeExecutor{answer: proven}, Log: slog.New(slog.DiscardHandler), Jobs: []Job{
				{Interval: time.Second, Reconcile: func(ctx context.Context, _ witness.View, _ func(entry.Command)) { <-ctx.Done() }},
				{Interval: time.Minute, Reconcile: count(0)},
				{Interval: time.Minute, Reconcile: count(1), RunOnFollowers: true},
			}}).Run)
		}
		time.Sleep(time.Second)
		c.ExpireLease(t, 1)
		time.Sleep(time.Second)
		if c.DemoCluster().Primary != "" {
			t.Error("the failover waits for a row")
		}
		time.Sleep(5 * time.Minute) // The leader records once that no member has taken over.
		before := c.State().Index
		time.Sleep(5 * time.Minute)
		got := [4]int32{looks[0][0].Load(), looks[0][1].Load(), looks[1][0].Load(), looks[1][1].Load()}
		if got != [4]int32{11, 11, 0, 11} || c.State().Index != before {
			t.Errorf("while idle: %v looks, %d entries", got, c.State().Index-before)
		}
	})
}
