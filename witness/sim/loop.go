package sim

import (
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/leader"
)

// loop is what [leader.Loop] does around its core, with events in place of goroutines: each step can
// be cut short by a pause or a crash.
type loop struct {
	core     *leader.Core
	waking   bool
	deciding bool
	driving  int // proposals of drivePlans that are not applied yet
}

func (n *node) startLoop() {
	n.loop = loop{core: &leader.Core{Name: n.name, SinceRenewal: func(id int64) (time.Duration, bool) {
		_, since, ok := n.lessor.Info(n.leaseClock(), n.st, id)
		return since, ok
	}}}
	n.core.LastRenewal = func(id int64) (time.Duration, bool) { return n.lessor.LastRenewal(n.leaseClock(), id) }
}

func (n *node) wakeLoop(d time.Duration) {
	if n.waking {
		return
	}
	n.waking = true
	n.w.after(d, &n.actor, func() {
		n.waking = false
		n.look()
	})
}

func (n *node) look() {
	if n.ready && !n.deciding {
		n.decide(leader.Round{})
	}
	if !n.w.opt.Bugs.NeverFence {
		for _, a := range n.core.ClaimActions(n.st, n.ready) {
			n.execute(a)
		}
	}
	busy := n.st.HasPendingWork()
	if n.w.opt.Leases && len(n.st.OpenExecutions()) > 0 {
		n.drivePlans()
		busy = true
	}
	if busy && (n.ready || n.core.RunningCount() > 0) {
		n.wakeLoop(n.w.between(500*time.Millisecond, 1500*time.Millisecond))
	}
}

func (n *node) view() witness.View {
	v := witness.View{State: n.st, Presence: host.Presence{Now: n.clock(), Alive: []string{n.name}}}
	for _, m := range n.w.nodes {
		v.Voters = append(v.Voters, m.name)
		if m != n && n.w.hears(n, m) {
			v.Alive = append(v.Alive, m.name)
		}
	}
	return v
}

// decide proposes the round after last, and goes on when all of it is applied.
func (n *node) decide(last leader.Round) {
	round := n.core.NextRound(n.view(), last)
	open := len(round.Commands)
	n.deciding = open > 0
	for _, cmd := range round.Commands {
		n.propose(cmd, func(res witness.Result) {
			round.Accepted = round.Accepted || res.Err == nil
			if open--; open == 0 {
				n.decide(round)
			}
		})
	}
}

// execute carries out an action of which this witness is the executor.
func (n *node) execute(a *cluster.Action) {
	if !n.entitled(a) {
		n.core.ReleaseAction(a.ID)
		return
	}
	n.w.checkEntitled(n, a)
	h := n.w.hostNamed(a.Host)
	n.w.after(n.w.delay(), &n.actor, func() {
		switch execute, instead := n.core.AdmitAction(n.st, a); {
		case instead != nil:
			n.finish(*instead)
			return
		case !execute:
			n.core.ReleaseAction(a.ID)
			return
		}
		if a = n.st.Action(a.ID); a.Cancelable && !n.w.opt.Bugs.ExecuteBeforeCommit { // it looks again when that may be committed
			n.forward(cluster.StartAction{Action: a.ID})
			n.w.after(50*time.Millisecond, &n.actor, func() { n.execute(a) })
			return
		}
		if n.defers(a, h) {
			n.finish(cluster.ActionResult{Action: a.ID, Executor: n.name, Outcome: cluster.OutcomeRefused, EvidenceKind: host.EvidenceUnknown, Deferred: true})
			return
		}
		n.w.told[a.Request] = a.ID
		n.w.trace("%s executes %s of %s, BMC %s", n.name, a.Kind, a.Host, h.bmc)
		heard := n.heard(h)
		h.fence(n, a.Kind == cluster.ActionFenceOn, func(f cluster.ActionResult) {
			if n.w.hasWrongDevices() && a.Kind == cluster.ActionFenceOff {
				f = n.believe(h, f, heard)
			}
			f.Action, f.Executor = a.ID, n.name
			n.finish(f)
		})
	})
}

// entitled confirms that this witness may touch a device now.
func (n *node) entitled(a *cluster.Action) bool {
	switch {
	case n.w.opt.Bugs.ExecuteUnverified:
		return true
	case a.Executor == "":
		return n.ready && n.hasQuorum()
	}
	l := n.leaderOf()
	return l != nil && l.ready && l.hasQuorum() && n.applied == l.applied
}

// finish reports an outcome until the action is pending no more.
func (n *node) finish(f cluster.ActionResult) {
	if !leader.IsPending(n.st, f.Action) {
		n.core.ReleaseAction(f.Action)
		return
	}
	n.forward(f)
	n.w.after(n.w.between(500*time.Millisecond, 2*time.Second), &n.actor, func() { n.finish(f) })
}

// atLeader runs a function on the witness that n believes to be the Raft leader, unless a message is
// lost. The function can use back to run another function on n again.
func (n *node) atLeader(do func(l *node, back func(func()))) {
	if n.ready {
		do(n, func(then func()) { then() })
		return
	}
	if n.known < 0 || n.known == n.id {
		return
	}
	w, l := n.w, n.w.nodes[n.known]
	w.send(n.place(), l.place(), &l.actor, func() {
		do(l, func(then func()) { w.send(l.place(), n.place(), &n.actor, then) })
	})
}

// forward proposes a command through whoever leads, once.
func (n *node) forward(cmd entry.Command) {
	if n.leads {
		n.propose(cmd, nil)
		return
	}
	if n.known < 0 {
		return
	}
	l := n.w.nodes[n.known]
	n.w.send(n.place(), l.place(), &l.actor, func() { l.propose(cmd, nil) })
}
