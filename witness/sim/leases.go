package sim

import (
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/consensus/lessor"
)

// leases is what witness/consensus does around the lessor of a leader: it gives it the time, proves
// leadership and commits. It is woken at the next deadline instead of at each tick.
type leases struct {
	lessor *lessor.Lessor
	due    time.Duration // of the next look
}

// longestGap is how late a look may come before that counts as a pause.
const longestGap = electionTimeout

// leaseClock is what the lessor takes for the time.
func (n *node) leaseClock() time.Time {
	if n.w.opt.Bugs.ExpireEarly {
		return instant(n.w.now * 3 / 2)
	}
	return instant(n.w.now)
}

func (n *node) armLeases() {
	since := n.leaseClock()
	if n.w.opt.Bugs.InheritDeadlines {
		since = since.Add(-ttl*2/3 - electionTimeout)
	}
	n.leases = leases{lessor: lessor.New(electionTimeout), due: n.w.now}
	n.lessor.Promote(since, n.st)
	n.keepLeases()
}

// keepLeases starts the end of the leases whose deadline has passed, and records how long those have
// left that were not renewed for a while.
func (n *node) keepLeases() {
	w, deadlines, now := n.w, n.lessor, n.leaseClock()
	if w.now-n.due > longestGap && !w.opt.Bugs.IgnorePauses {
		deadlines.Resume(now, n.st) // paused: renewals were not served either
	}
	if ids, epochs := deadlines.StartExpiry(now, n.st); len(ids) > 0 {
		n.expire(cluster.LeaseExpire{IDs: ids, Epochs: epochs, Term: n.term})
	}
	if rests := deadlines.StartCheckpoints(now, n.st); len(rests) > 0 {
		w.report.LeaseCheckpoints++
		n.propose(cluster.LeaseCheckpoint{Remaining: rests, Term: n.term}, func(witness.Result) { deadlines.FinishCheckpoints(rests) })
	}
	due := w.now + max(deadlines.NextWait(now, ttl), lessor.TickInterval)
	if n.due > w.now && n.due <= due {
		return // a look comes in time
	}
	n.due = due
	w.after(due-w.now, &n.actor, func() {
		if n.lessor == deadlines && n.due == due {
			n.keepLeases()
		}
	})
}

// expire verifies leadership, then commits the end of leases on this very node.
func (n *node) expire(cmd cluster.LeaseExpire) {
	seen, deadlines := n.w.now, n.lessor
	if n.w.opt.Bugs.ExpireWithoutEpoch {
		cmd.Epochs = nil
	}
	n.w.after(n.w.delay(), &n.actor, func() {
		late := n.w.now-seen > longestGap && !n.w.opt.Bugs.IgnorePauses
		if n.lessor != deadlines || late || !n.hasQuorum() {
			deadlines.FinishExpiry(cmd.IDs)
			return
		}
		n.propose(cmd, func(witness.Result) { deadlines.FinishExpiry(cmd.IDs) })
	})
}

// renew answers a keep-alive with the TTL in seconds, 0 if the lease is gone,
// or not at all if this node cannot prove that it leads.
func (n *node) renew(id int64, reply func(ttl int64)) {
	if !n.ready || !n.w.opt.Bugs.RenewWithoutQuorum && !n.hasQuorum() {
		return
	}
	start, deadlines, proven := n.w.now, n.lessor, n.w.followed(n)
	again := func() { n.renew(id, reply) }
	n.w.after(n.w.delay(), &n.actor, func() {
		if n.lessor != deadlines {
			return
		}
		if n.w.now-start > electionTimeout && !n.w.opt.Bugs.IgnorePauses {
			again()
			return
		}
		switch got := deadlines.Renew(n.leaseClock(), n.st, id); {
		case got.Wait != nil:
			n.w.after(lessor.TickInterval, &n.actor, again)
		case got.CheckpointReset != nil && !n.w.opt.Bugs.RenewDespiteCheckpoint:
			n.propose(cluster.LeaseCheckpoint{Term: n.term, Remaining: []cluster.RemainingTTL{got.CheckpointReset.RemainingTTL}}, func(witness.Result) {
				deadlines.FinishCheckpointResets([]lessor.CheckpointReset{*got.CheckpointReset})
				again()
			})
		case got.CheckpointReset == nil && got.TTL == 0:
			reply(0)
		default:
			renewed, _ := n.st.KV.Lease(id)
			n.w.checkRenewal(n, lifeOfLease{id, renewed.Epoch}, proven, start)
			reply(renewed.TTL)
		}
	})
}
