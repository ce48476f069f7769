package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

// failSite cuts off the site of the primary, prints the timeline and checks the outcome.
func (d *demo) failSite(ctx context.Context) error {
	old, next := d.hosts[0], d.hosts[1]
	if err := d.moveRaftLeader(ctx); err != nil {
		return err
	}
	retry.Sleep(ctx, 2*time.Second) // The clients write for a while, and the witnesses see both hosts.
	if d.opts.HoldPromotion {
		next.member.isHeld.Store(true)
		d.printLine("The failover will pause before the promotion. To continue it, run:\n"+
			"  curl -X POST %s/promote", d.url)
	} else if d.isUIOpened.Load() {
		next.member.isSlow.Store(true)
		d.printLine("The promotion is slowed down by %s, so that you can follow it in the web UI.", slowPromotion)
	}
	d.printLine("One test client finds the primary through DNS. A second client runs on the primary's host.\n")

	d.failureMu.Lock()
	cut := time.Now()
	err := d.cutSite(0)
	d.failureMu.Unlock()
	if err != nil {
		return err
	}
	silentSince := time.Now()
	local, stopLocal := context.WithCancel(ctx)
	defer stopLocal()
	tried := make(chan int, 1)
	go func() { tried <- d.clients.runLocal(local, old.member) }()
	d.printAt(0, "site1 loses its network, isolating pg1, its BMC and a witness. pg1 still runs as primary.")

	for next.member.isHeld.Load() && ctx.Err() == nil {
		retry.Sleep(ctx, 50*time.Millisecond)
	}
	run, err := d.awaitFailover(ctx, next.member.name)
	if err != nil {
		return err
	}
	after, err := d.getCluster(ctx, demoCluster)
	if err != nil {
		return err
	}
	if after.LastRelease == nil || after.LastRelease.Evidence != api.EvidenceSyncReplication {
		recorded := "The witnesses do not report which method they used"
		if after.LastRelease != nil {
			recorded = fmt.Sprintf("The witnesses recorded the method %q instead",
				after.LastRelease.Evidence)
		}
		return fmt.Errorf("the demo FAILED. The failover should have relied on synchronous replication to prevent "+
			"split-brain. %s. Please report this, unless you stopped or started part of the demo yourself",
			recorded)
	}
	if err := d.printTimeline(run, cut, after.LastRelease.Evidence); err != nil {
		return err
	}
	acks := d.clients.ackedCommits()
	resumed := acks[slices.IndexFunc(acks, func(a ack) bool { return a.member == next.member.name && a.at.After(cut) })]
	d.printAt(resumed.at.Sub(cut), "DNS now points to pg2, and the client writes again.")

	retry.Sleep(ctx, time.Second) // The local client keeps trying while pg2 is primary too.
	stopLocal()
	return d.checkCommits(old.member, next.member, silentSince, <-tried)
}

// moveRaftLeader makes sure that the Raft leader is not at the site that fails. The demo stops that
// witness, and a leader would first hand over its leadership, which it could not do in a real
// failure.
func (d *demo) moveRaftLeader(ctx context.Context) error {
	return d.waitUntil(ctx, 30*time.Second, "the Raft leader is not at site1", func(ctx context.Context) error {
		var members adminapi.WitnessesBody
		if err := d.api.do(ctx, "GET", "/v1/witnesses?consistent=true", nil, &members); err != nil {
			return err
		}
		if members.Leader != "" && members.Leader != d.nodes[0].Name {
			return nil
		}
		err := d.api.do(ctx, "POST", "/v1/leader", map[string]string{"to": d.nodes[2].Name}, nil)
		return errors.Join(fmt.Errorf("the Raft leader is %q", members.Leader), err)
	})
}

// printAt prints one line of the timeline.
func (d *demo) printAt(at time.Duration, text string) { d.printLine("%5.1f s  %s", at.Seconds(), text) }

// awaitFailover waits until a member acknowledges commits, and returns the record of its promotion.
func (d *demo) awaitFailover(ctx context.Context, member string) (run *api.Transition, err error) {
	err = d.waitUntil(ctx, time.Minute, member+" accepts writes", func(ctx context.Context) error {
		if err := d.clients.checkWritesTo(member); err != nil {
			return err
		}
		var doc struct {
			Runs []*api.Transition `json:"runs"`
		}
		if err := d.api.do(ctx, "GET", "/v1/clusters/demo/history?consistent=true", nil, &doc); err != nil {
			return err
		}
		for _, run = range slices.Backward(doc.Runs) {
			if run.Kind == cluster.TransitionFailover && run.Phase("promoted") != nil {
				return nil
			}
		}
		return errors.New("the witnesses have not recorded a completed failover of the demo cluster")
	})
	return run, err
}

// printTimeline prints the main phases of a failover with the times that the witnesses recorded.
func (d *demo) printTimeline(run *api.Transition, cut time.Time, evidence api.Evidence) error {
	for _, step := range []struct{ phase, text string }{
		{"decided", "The other two witnesses agree that pg1 is unreachable, and revoke its lease."},
		{
			"released",
			fmt.Sprintf("Fencing is impossible. Failover is safe: pg1 cannot commit without pg2 (%s).", evidence),
		},
		{"promoted", "pg2 is promoted."},
	} {
		phase := run.Phase(step.phase)
		if phase == nil {
			return fmt.Errorf("the demo FAILED. The history of the failover has no %q phase", step.phase)
		}
		d.printAt(phase.Time.Sub(cut), step.text)
	}
	return nil
}

// checkCommits returns an error if the new primary lacks an acknowledged commit (data loss), or if
// the old primary acknowledged a commit that was sent after it was cut off (split-brain). Otherwise
// it prints the outcome.
func (d *demo) checkCommits(old, next *member, silentSince time.Time, tried int) error {
	var rows []int64
	stale := 0
	for _, a := range d.clients.ackedCommits() {
		rows = append(rows, a.row)
		if a.member == old.name && a.sent.After(silentSince) {
			stale++
		}
	}
	if lost := next.storage.countMissing(rows); lost > 0 || stale > 0 {
		return fmt.Errorf("the demo FAILED. %d acknowledged commits were lost, "+
			"and %s acknowledged %d commits while it was cut off",
			lost, old.name, stale)
	}
	d.printLine("\nNo data loss: %s has all %d acknowledged commits.", next.name, len(rows))
	d.printLine("No split-brain: while isolated, %s acknowledged none of the %d commits that a client tried.",
		old.name, tried)
	return nil
}
