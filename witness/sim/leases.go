package sim

import (
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/raft/lease"
)

// leases is what witness/raft does around the lessor of a leader: it gives it the time, proves
// leadership and commits. It is woken at the next deadline instead of at each tick.
type leases struct {
	lessor *lease.Lessor
	due    time.Duration // of the next look
}

// longestGap is how late a look may come before that counts as a pause.
const longestGap = electionTimeout

// leaseClock is what the lessor takes for the time.
func (n *node) leaseClock() time.Time {
	if n.w.opt.Break.ExpireEarly {
		return instant(n.w.now * 3 / 2)
	}
	return instant(n.w.now)
}

func (n *node) armLeases() {
	since := n.leaseClock()
	if n.w.opt.Break.InheritDeadlines {
		since = since.Add(-ttl*2/3 - electionTimeout)
	}
	n.leases = leases{lessor: lease.New(electionTimeout), due: n.w.now}
	n.lessor.Promote(since, n.st)
	n.keepLeases()
}

// keepLeases starts the end of the leases whose deadline has passed, and records how long those have
// left that were not renewed for a while.
func (n *node) keepLeases() {
	w, lessor, now := n.w, n.lessor, n.leaseClock()
	if w.now-n.due > longestGap && !w.opt.Break.IgnorePauses {
		lessor.Resume(now, n.st) // paused: renewals were not served either
	}
	if ids, epochs := lessor.StartExpiry(now, n.st); len(ids) > 0 {
		n.expire(cluster.LeaseExpire{IDs: ids, Epochs: epochs, Term: n.term})
	}
	if rests := lessor.StartCheckpoints(now, n.st); len(rests) > 0 {
		w.report.Marks++
		n.propose(cluster.LeaseCheckpoint{Remaining: rests, Term: n.term}, func(witness.Result) { lessor.FinishCheckpoints(rests) })
	}
	due := w.now + max(lessor.NextWait(now, ttl), lease.TickInterval)
	if n.due > w.now && n.due <= due {
		return // a look comes in time
	}
	n.due = due
	w.after(due-w.now, &n.actor, func() {
		if n.lessor == lessor && n.due == due {
			n.keepLeases()
		}
	})
}

// expire verifies leadership, then commits the end of leases on this very node.
func (n *node) expire(cmd cluster.LeaseExpire) {
	seen, lessor := n.w.now, n.lessor
	if n.w.opt.Break.ExpireWithoutMark {
		cmd.Epochs = nil
	}
	n.w.after(n.w.delay(), &n.actor, func() {
		late := n.w.now-seen > longestGap && !n.w.opt.Break.IgnorePauses
		if n.lessor != lessor || late || !n.hasQuorum() {
			lessor.FinishExpiry(cmd.IDs)
			return
		}
		n.propose(cmd, func(witness.Result) { lessor.FinishExpiry(cmd.IDs) })
	})
}

// renew answers a keep-alive with the TTL in seconds, 0 if the lease is gone,
// or not at all if this node cannot prove that it leads.
func (n *node) renew(id int64, reply func(ttl int64)) {
	if !n.ready || !n.w.opt.Break.RenewBlindly && !n.hasQuorum() {
		return
	}
	start, lessor, proven := n.w.now, n.lessor, n.w.followed(n)
	again := func() { n.renew(id, reply) }
	n.w.after(n.w.delay(), &n.actor, func() {
		if n.lessor != lessor {
			return
		}
		if n.w.now-start > electionTimeout && !n.w.opt.Break.IgnorePauses {
			again()
			return
		}
		switch got := lessor.Renew(n.leaseClock(), n.st, id); {
		case got.Wait != nil:
			n.w.after(lease.TickInterval, &n.actor, again)
		case got.CheckpointReset != nil && !n.w.opt.Break.RenewMarked:
			n.propose(cluster.LeaseCheckpoint{Term: n.term, Remaining: []cluster.RemainingTTL{got.CheckpointReset.RemainingTTL}}, func(witness.Result) {
				lessor.FinishCheckpointResets([]lease.CheckpointReset{*got.CheckpointReset})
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
