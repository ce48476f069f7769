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

// releaseLeaderKey models a primary that steps down for a switchover. It stops PostgreSQL, and then
// deletes the leader key if the key still has the given revision. If the request fails, a later
// loop finds that the member still has the key, and promotes PostgreSQL again.
func (m *patroniMember) releaseLeaderKey(revision int64) {
	w := m.w
	key := []byte(m.cluster().prefix + "leader")
	req := kv.TxnRequest{
		Compare: []kv.Compare{{Key: key, Target: kv.CompareMod, Number: revision}},
		Success: []kv.Op{{Delete: &kv.DeleteRequest{Key: key}}},
	}
	serve := func(n *witnessNode, isOpen func() bool, respond func(rpcResponse)) {
		n.serveRelease(req, isOpen, respond)
	}
	m.demoting = true
	w.schedule(w.randomDuration(100*time.Millisecond, 2*time.Second), &m.actor, func() {
		m.demote("switchover")
		m.deleting = true
		m.hasReleased = true
		w.disturbRelease(m)
		m.callWithRetries(3, serve, func(rpcResponse, bool) {
			m.deleting = false
			w.schedule(sleepAfterRelease, &m.actor, func() { m.demoting = false })
		})
	})
}

// disturbRelease often pauses witnesses while a member deletes its leader key, because random
// faults would rarely hit that moment.
func (w *world) disturbRelease(m *patroniMember) {
	if w.faultsDisabled || w.opt.MisconfigureDevice || w.oneIn(2) {
		return
	}
	w.schedule(w.randomDuration(0, 100*time.Millisecond), nil, func() {
		if w.faultsDisabled {
			return
		}
		w.tracef("fault: the release of %s is disturbed", m.name)
		if !w.oneIn(3) {
			w.pauseWitnessFor(w.witnesses[m.endpoint], w.randomDuration(time.Second, 14*time.Second))
		}
		for _, n := range w.witnesses {
			if !w.oneIn(3) {
				w.pauseWitnessFor(n, w.randomDuration(time.Second, 8*time.Second))
			}
		}
		w.notifyTopologyChange()
	})
}

// serveRelease serves a client's deletion of its leader key (a release), as etcdapi.RaftBackend.Txn
// does. The release takes up to three entries: an announcement, the deletion, and its completion.
// The witness continues only while the client is connected and cluster.ReleaseTimeout has not
// passed, because a client that has given up may have promoted PostgreSQL again.
func (n *witnessNode) serveRelease(req kv.TxnRequest, isOpen func() bool, respond func(rpcResponse)) {
	w := n.w
	arrived := w.now
	isPrompt := func() bool {
		prompt := isOpen() && w.now-arrived <= cluster.ReleaseTimeout
		if !prompt {
			w.report.LateReleases++
		}
		return prompt
	}
	propose := func(cmd entry.Command, then func(rpcResponse)) {
		n.runAtLeader(func(raftLeader *witnessNode, back func(func())) {
			raftLeader.propose(cmd, func(res witness.Result) {
				a := rpcResponse{res: res, state: raftLeader.state}
				back(func() { then(a) })
			})
		})
	}
	// The state machine answers the first entry with the error RuleReleaseAnnounced. Any other
	// result is final.
	propose(cluster.Txn{Req: req, Remote: true}, func(first rpcResponse) {
		if first.res.Err == nil || first.res.Err.Rule != cluster.RuleReleaseAnnounced {
			respond(first)
			return
		}
		if !isPrompt() {
			return
		}
		propose(cluster.Txn{Req: req, Remote: true, AnnouncedIndex: first.res.Index}, func(second rpcResponse) {
			if second.res.Err != nil || !isPrompt() {
				respond(second)
				return
			}
			propose(cluster.ReleaseDone{Index: second.res.Index}, func(rpcResponse) { respond(second) })
		})
	})
}
