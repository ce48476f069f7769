package sim

import (
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
)

// sleepAfterRelease is how long Patroni waits after a release before it starts PostgreSQL again.
const sleepAfterRelease = 2 * time.Second

// giveUp stops PostgreSQL and then deletes the leader key if that is unchanged. If the request
// fails, a later loop finds that the member still has the key, and promotes PostgreSQL again.
func (m *member) giveUp(revision int64) {
	w, key := m.w, []byte(m.cluster().prefix+"leader")
	req := kv.TxnRequest{
		Compare: []kv.Compare{{Key: key, Target: kv.CompareMod, Number: revision}},
		Success: []kv.Op{{Delete: &kv.DeleteRequest{Key: key}}},
	}
	serve := func(n *node, isOpen func() bool, respond func(answer)) { n.serveRelease(req, isOpen, respond) }
	m.demoting = true
	w.after(w.between(100*time.Millisecond, 2*time.Second), &m.actor, func() {
		m.demote("switchover")
		m.deleting = true
		m.hasReleased = true
		w.disturbRelease(m)
		m.attempt(3, serve, func(answer, bool) {
			m.deleting = false
			w.after(sleepAfterRelease, &m.actor, func() { m.demoting = false })
		})
	})
}

// disturbRelease often adds a fault during a release, which random faults would rarely hit.
func (w *world) disturbRelease(m *member) {
	if w.calm || w.opt.MisconfigureDevice || w.chance(2) {
		return
	}
	w.after(w.between(0, 100*time.Millisecond), nil, func() {
		if w.calm {
			return
		}
		w.trace("fault: the release of %s is disturbed", m.name)
		if !w.chance(3) {
			w.stall(w.nodes[m.endpoint], w.between(time.Second, 14*time.Second))
		}
		for _, n := range w.nodes {
			if !w.chance(3) {
				w.stall(n, w.between(time.Second, 8*time.Second))
			}
		}
		w.topology()
	})
}

// serveRelease proposes the entries of a release, as etcdapi.RaftBackend.Txn does.
func (n *node) serveRelease(req kv.TxnRequest, isOpen func() bool, respond func(answer)) {
	w, arrived := n.w, n.w.now
	isPrompt := func() bool {
		prompt := isOpen() && w.now-arrived <= cluster.ReleaseTimeout
		if !prompt {
			w.report.LateReleases++
		}
		return prompt
	}
	propose := func(cmd entry.Command, then func(answer)) {
		n.atLeader(func(l *node, back func(func())) {
			l.propose(cmd, func(res witness.Result) {
				a := answer{res: res, st: l.st}
				back(func() { then(a) })
			})
		})
	}
	propose(cluster.Txn{Req: req, Remote: true}, func(first answer) {
		if first.res.Err == nil || first.res.Err.Rule != cluster.RuleReleaseAnnounced {
			respond(first)
			return
		}
		if !isPrompt() {
			return
		}
		propose(cluster.Txn{Req: req, Remote: true, AnnouncedIndex: first.res.Index}, func(second answer) {
			if second.res.Err != nil || !isPrompt() {
				respond(second)
				return
			}
			propose(cluster.ReleaseDone{Index: second.res.Index}, func(answer) { respond(second) })
		})
	})
}
