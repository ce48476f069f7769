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

// unverifiedLeader is a leader that can commit entries, but whose leadership check always fails.
type unverifiedLeader struct{ *memlog.Node }

func (unverifiedLeader) VerifyLeader(context.Context) error { return entry.ErrNoQuorum }

func TestLeaderFencesBeforeRelease(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		h := &fakeExecutor{result: confirmedOff, release: make(chan struct{})}
		startLoop(t, c, h)
		c.ExpireLease(t, 1)
		time.Sleep(time.Second)
		if h.commandCount() != 1 || c.DemoCluster().Primary != "pg1" {
			t.Fatalf("got %d power-offs and primary %q, want one in progress and the leader key still held",
				h.commandCount(), c.DemoCluster().Primary)
		}
		close(h.release)
		time.Sleep(time.Second)
		if got := c.DemoCluster(); got.Primary != "" || got.LastRelease.Evidence != host.EvidenceObservedOff {
			t.Errorf("got primary %q and release %+v after fencing, want a release because the host is off",
				got.Primary, got.LastRelease)
		}
	})
}

func TestLeaderThatCannotVerifyTouchesNothing(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		h := &fakeExecutor{result: confirmedOff}
		n := unverifiedLeader{c}
		startLoop(t, n, h)
		c.ExpireLease(t, 1)
		time.Sleep(10 * time.Second)
		if h.commandCount() != 0 {
			t.Errorf("a leader without a quorum touched a device %d times", h.commandCount())
		}
		if len(n.State().PendingActions()) != 1 {
			t.Errorf("the action is not pending, want it kept for the next leader")
		}
	})
}

func TestNewLeaderResumesFencing(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		first := &fakeExecutor{result: confirmedOff, release: make(chan struct{})}
		stop1 := startLoop(t, c, first)
		second := &fakeExecutor{result: confirmedOff}
		startLoop(t, c.Witness("w2"), second)
		c.ExpireLease(t, 1)
		time.Sleep(time.Second)
		if first.commandCount() != 1 || second.commandCount() != 0 {
			t.Fatalf("leader did %d, follower %d", first.commandCount(), second.commandCount())
		}
		c.SetLeader("w2")
		time.Sleep(time.Second)
		if second.commandCount() != 1 || c.DemoCluster().Primary != "" {
			t.Errorf("the next leader sent %d commands and the primary is %q, want 1 and no primary",
				second.commandCount(), c.DemoCluster().Primary)
		}
		stop1()
	})
}

func TestAssignedWitnessExecutes(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		follower := &fakeExecutor{result: confirmedOff}
		n := c.Witness("w2")
		n.SetIsolated(true)
		c.ExpireLease(t, 1)
		assignNextAction(t, c, "w2")
		stop := startLoop(t, n, follower)
		time.Sleep(15 * time.Second)
		if follower.commandCount() != 0 {
			t.Fatal("an assigned witness without contact to the quorum touched the device")
		}
		stop()
		n.SetIsolated(false)
		startLoop(t, n, follower)
		time.Sleep(15 * time.Second)
		if follower.commandCount() != 1 || c.DemoCluster().Primary != "" {
			t.Errorf("the assigned witness sent %d commands and the primary is %q, want 1 and no primary",
				follower.commandCount(), c.DemoCluster().Primary)
		}
	})
}

func TestOutcomeIsReportedUntilRecorded(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		h := &fakeExecutor{result: confirmedOff}
		failures := 5
		c.SetProposalFilter(func(cmd entry.Command) error {
			if _, ok := cmd.(cluster.ActionResult); ok && failures > 0 {
				failures--
				return entry.ErrNoQuorum
			}
			return nil
		})
		startLoop(t, c, h)
		c.ExpireLease(t, 1)
		time.Sleep(5 * time.Second)
		if h.commandCount() != 1 || c.DemoCluster().Primary != "" {
			t.Errorf("got %d power-offs and primary %q, want one power-off that is recorded after five failed reports",
				h.commandCount(), c.DemoCluster().Primary)
		}
	})
}

func TestUnconfirmedFencingIsRetried(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		h := &fakeExecutor{
			result: cluster.ActionResult{
				Outcome:      cluster.OutcomeUnknown,
				EvidenceKind: host.EvidenceUnknown,
				Reason:       "the BMC is silent",
			},
		}
		startLoop(t, c, h)
		c.ExpireLease(t, 1)
		// The next attempt is due at the full minute, and would clear the blocked status at that
		// moment.
		time.Sleep(time.Minute - time.Second)
		tries := h.commandCount()
		pending := c.DemoCluster().PendingFence
		isBlocked := c.DemoCluster().Primary == "pg1" && pending != nil && pending.BlockedBy != ""
		if tries < 3 || tries > 8 || !isBlocked {
			t.Errorf("got %d attempts in a minute, primary %q and state %+v, want a few attempts and a blocked cluster",
				tries, c.DemoCluster().Primary, c.DemoCluster().PendingFence)
		}
	})
}

func TestLateRenewalIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster()
		c.SetUpPatroni(t, cluster.FastFailoverOn)
		startLoop(t, c, &fakeExecutor{})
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

// A job that hangs delays neither a failover nor another job, and a follower runs only the jobs
// with RunOnFollowers.
func TestJobsRunIndependently(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) {
		var runs [2][2]atomic.Int32 // The indexes are the witness and the job.
		for i, name := range []string{"w1", "w2"} {
			count := func(job int) func(context.Context, witness.View, func(entry.Command)) {
				return func(context.Context, witness.View, func(entry.Command)) { runs[i][job].Add(1) }
			}
			memlog.Go(t, (&Loop{
				Node:     c.Witness(name),
				Executor: &fakeExecutor{result: confirmedOff},
				Log:      slog.New(slog.DiscardHandler),
				Jobs: []Job{
					{
						Interval:  time.Second,
						Reconcile: func(ctx context.Context, _ witness.View, _ func(entry.Command)) { <-ctx.Done() },
					},
					{Interval: time.Minute, Reconcile: count(0)},
					{Interval: time.Minute, Reconcile: count(1), RunOnFollowers: true},
				},
			}).Run)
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
		got := [4]int32{runs[0][0].Load(), runs[0][1].Load(), runs[1][0].Load(), runs[1][1].Load()}
		if got != [4]int32{11, 11, 0, 11} || c.State().Index != before {
			t.Errorf("got %v evaluations and %d entries while idle, want [11 11 0 11] and 0",
				got, c.State().Index-before)
		}
	})
}
