package sim

import (
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/consensus/lessor"
)

// leaseTimers models the code in witness/consensus around the lessor, which tracks lease deadlines
// on the Raft leader. That code supplies the time, verifies leadership and commits the lessor's
// results. The model wakes at the next deadline instead of at each tick.
type leaseTimers struct {
	lessor      *lessor.Lessor
	nextCheckAt time.Duration // When checkLeases is scheduled to run next.
}

// pauseThreshold is how late a check may run before the Raft leader concludes that it was paused.
const pauseThreshold = electionTimeout

// leaseClock returns the time that is passed to the lessor. The injected bug ExpireEarly makes this
// clock run too fast.
func (n *witnessNode) leaseClock() time.Time {
	if n.w.opt.Bugs.ExpireEarly {
		return toTime(n.w.now * 3 / 2)
	}
	return toTime(n.w.now)
}

// startLessor creates the lessor of a new Raft leader, which starts all lease deadlines again.
func (n *witnessNode) startLessor() {
	since := n.leaseClock()
	// The injected bug gives the leases only a guessed remaining time instead of a full TTL.
	if n.w.opt.Bugs.InheritDeadlines {
		since = since.Add(-ttl*2/3 - electionTimeout)
	}
	n.leaseTimers = leaseTimers{lessor: lessor.New(electionTimeout), nextCheckAt: n.w.now}
	n.lessor.Promote(since, n.state)
	n.checkLeases()
}

// checkLeases starts the expiry of leases whose deadline has passed. It also proposes checkpoints,
// which record the remaining time of leases that have not been renewed for a while. It then
// schedules the next check.
func (n *witnessNode) checkLeases() {
	w := n.w
	deadlines := n.lessor
	now := n.leaseClock()
	if w.now-n.nextCheckAt > pauseThreshold && !w.opt.Bugs.IgnorePauses {
		deadlines.Resume(now, n.state) // The leader was paused, so it has not served renewals either.
	}
	if ids, epochs := deadlines.StartExpiry(now, n.state); len(ids) > 0 {
		n.expireLeases(cluster.LeaseExpire{IDs: ids, Epochs: epochs, Term: n.term})
	}
	if remaining := deadlines.StartCheckpoints(now, n.state, false); len(remaining) > 0 {
		w.report.LeaseCheckpoints++
		n.propose(cluster.LeaseCheckpoint{Remaining: remaining, Term: n.term}, func(witness.Result) {
			deadlines.FinishCheckpoints(remaining)
		})
	}
	due := w.now + max(deadlines.NextWait(now, ttl), lessor.TickInterval)
	if n.nextCheckAt > w.now && n.nextCheckAt <= due {
		return // A check is already scheduled early enough.
	}
	n.nextCheckAt = due
	w.schedule(due-w.now, &n.actor, func() {
		if n.lessor == deadlines && n.nextCheckAt == due {
			n.checkLeases()
		}
	})
}

// expireLeases verifies leadership and then proposes the expiry on this witness. The expiry is
// abandoned after a pause or a change of leader, and is never forwarded, because the lease may have
// been renewed in the meantime.
func (n *witnessNode) expireLeases(cmd cluster.LeaseExpire) {
	startedAt := n.w.now
	deadlines := n.lessor
	if n.w.opt.Bugs.ExpireWithoutEpoch {
		cmd.Epochs = nil
	}
	n.w.schedule(n.w.randomLatency(), &n.actor, func() {
		late := n.w.now-startedAt > pauseThreshold && !n.w.opt.Bugs.IgnorePauses
		if n.lessor != deadlines || late || !n.hasQuorum() {
			deadlines.FinishExpiry(cmd.IDs)
			return
		}
		n.propose(cmd, func(witness.Result) { deadlines.FinishExpiry(cmd.IDs) })
	})
}

// renewLease serves a keep-alive request. It calls reply with the TTL in seconds, or with 0 if the
// lease is gone. It never calls reply if this witness cannot verify that it is the Raft leader,
// because another leader could expire the lease.
func (n *witnessNode) renewLease(id int64, reply func(ttl int64)) {
	if !n.ready || !n.w.opt.Bugs.RenewWithoutQuorum && !n.hasQuorum() {
		return
	}
	start := n.w.now
	deadlines := n.lessor
	hadMajority := n.w.isFollowedByMajority(n)
	retry := func() { n.renewLease(id, reply) }
	n.w.schedule(n.w.randomLatency(), &n.actor, func() {
		if n.lessor != deadlines {
			return
		}
		if n.w.now-start > electionTimeout && !n.w.opt.Bugs.IgnorePauses {
			retry()
			return
		}
		switch renewal := deadlines.Renew(n.leaseClock(), n.state, id); {
		// An expiry or a checkpoint of the lease is being committed, so the renewal has to wait.
		case renewal.Wait != nil:
			n.w.schedule(lessor.TickInterval, &n.actor, retry)
			// A checkpoint in the log has a shorter remaining TTL. It must be reset before the
			// reply, or a new leader could shorten the renewed lease.
		case renewal.CheckpointReset != nil && !n.w.opt.Bugs.RenewDespiteCheckpoint:
			n.propose(cluster.LeaseCheckpoint{
				Term:      n.term,
				Remaining: []cluster.RemainingTTL{renewal.CheckpointReset.RemainingTTL},
			}, func(witness.Result) {
				deadlines.FinishCheckpointResets([]lessor.CheckpointReset{*renewal.CheckpointReset})
				retry()
			})
		case renewal.CheckpointReset == nil && renewal.TTL == 0:
			reply(0)
		default:
			renewed, _ := n.state.KV.Lease(id)
			n.w.checkRenewal(n, leaseIncarnation{id, renewed.Epoch}, hadMajority, start)
			reply(renewed.TTL)
		}
	})
}
