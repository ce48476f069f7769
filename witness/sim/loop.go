package sim

import (
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/leader"
)

// leaderLoop models the code of [leader.Loop] around the real leader.Core. It uses events instead
// of goroutines, so a pause or a crash can interrupt it at each step.
type leaderLoop struct {
	core          *leader.Core
	wakeScheduled bool
	deciding      bool
	planProposals int // The number of proposals of drivePlans that are not yet applied.
}

// startLoop gives the witness a new leader.Core, which reads renewal times from the witness's
// lessor.
func (n *witnessNode) startLoop() {
	n.leaderLoop = leaderLoop{core: &leader.Core{Name: n.name, SinceRenewal: func(id int64) (time.Duration, bool) {
		_, since, ok := n.lessor.Info(n.leaseClock(), n.state, id)
		return since, ok
	}}}
	n.core.LastRenewal = func(id int64) (time.Duration, bool) { return n.lessor.LastRenewal(n.leaseClock(), id) }
}

// wakeLoop schedules a pass of the loop after d, unless one is already scheduled.
func (n *witnessNode) wakeLoop(d time.Duration) {
	if n.wakeScheduled {
		return
	}
	n.wakeScheduled = true
	n.w.schedule(d, &n.actor, func() {
		n.wakeScheduled = false
		n.runLoopPass()
	})
}

// runLoopPass proposes decisions if this witness is the Raft leader, and starts the actions that
// this witness has to execute. It schedules another pass while work is pending.
func (n *witnessNode) runLoopPass() {
	if n.ready && !n.deciding {
		n.proposeRound(leader.Round{})
	}
	if !n.w.opt.Bugs.NeverFence {
		for _, a := range n.core.ClaimActions(n.state, n.ready) {
			n.executeAction(a)
		}
	}
	busy := n.state.HasPendingWork()
	if n.w.opt.Leases && len(n.state.OpenExecutions()) > 0 {
		n.drivePlans()
		busy = true
	}
	if busy && (n.ready || n.core.RunningCount() > 0) {
		n.wakeLoop(n.w.randomDuration(500*time.Millisecond, 1500*time.Millisecond))
	}
}

// buildView returns the input for decisions: the witness's state, the cluster time, and the
// witnesses that it can reach.
func (n *witnessNode) buildView() witness.View {
	v := witness.View{State: n.state, Presence: host.Presence{Now: n.clusterTime(), Alive: []string{n.name}}}
	for _, m := range n.w.witnesses {
		v.Voters = append(v.Voters, m.name)
		if m != n && n.w.canCommunicate(n, m) {
			v.Alive = append(v.Alive, m.name)
		}
	}
	return v
}

// proposeRound proposes the round of commands that follows last. When all of them are applied, it
// continues with the next round, until a round is empty.
func (n *witnessNode) proposeRound(last leader.Round) {
	round := n.core.NextRound(n.buildView(), last)
	unapplied := len(round.Commands)
	n.deciding = unapplied > 0
	for _, cmd := range round.Commands {
		n.propose(cmd, func(res witness.Result) {
			round.Accepted = round.Accepted || res.Err == nil
			unapplied--
			if unapplied == 0 {
				n.proposeRound(round)
			}
		})
	}
}

// executeAction executes a power action that this witness has claimed, and reports its result. The
// witness first confirms that it has contact with a quorum, and that the action is still wanted.
func (n *witnessNode) executeAction(action *cluster.Action) {
	if !n.mayExecute(action) {
		n.core.ReleaseAction(action.ID)
		return
	}
	n.w.checkExecutorHasMajority(n, action)
	h := n.w.hostNamed(action.Host)
	n.w.schedule(n.w.randomLatency(), &n.actor, func() {
		switch execute, instead := n.core.AdmitAction(n.state, action); {
		// The action has become obsolete, and this result is recorded instead.
		case instead != nil:
			n.reportResult(*instead)
			return
		case !execute:
			n.core.ReleaseAction(action.ID)
			return
		}
		action = n.state.Action(action.ID)
		if action.Cancelable && !n.w.opt.Bugs.ExecuteBeforeCommit {
			// The start must be in the log before the device receives a command, so that the action
			// can no longer be canceled. Try again when that entry may have been committed.
			n.forwardToLeader(cluster.StartAction{Action: action.ID})
			n.w.schedule(50*time.Millisecond, &n.actor, func() { n.executeAction(action) })
			return
		}
		// The action asks the executor to hold off while the device or the host responds.
		if n.shouldDefer(action, h) {
			n.reportResult(cluster.ActionResult{
				Action:       action.ID,
				Executor:     n.name,
				Outcome:      cluster.OutcomeRefused,
				EvidenceKind: host.EvidenceUnknown,
				Deferred:     true,
			})
			return
		}
		n.w.commandedActions[action.Request] = action.ID
		n.w.tracef("%s executes %s of %s, BMC %s", n.name, action.Kind, action.Host, h.bmc)
		wasReachable := n.isHostReachable(h)
		h.runPowerAction(n, action.Kind == cluster.ActionFenceOn, func(result cluster.ActionResult) {
			// The device may belong to another machine, so check that the host has really stopped.
			if n.w.hasWrongDevices() && action.Kind == cluster.ActionFenceOff {
				result = n.verifyPowerOff(h, result, wasReachable)
			}
			result.Action = action.ID
			result.Executor = n.name
			n.reportResult(result)
		})
	})
}

// mayExecute reports whether this witness may send a command to a fence device now. An action
// without a named executor needs a Raft leader with a quorum. A named executor must reach such a
// leader and have applied the same entries. This keeps a witness from powering a host off on an
// outdated decision.
func (n *witnessNode) mayExecute(a *cluster.Action) bool {
	switch {
	case n.w.opt.Bugs.ExecuteUnverified:
		return true
	case a.Executor == "":
		return n.ready && n.hasQuorum()
	}
	raftLeader := n.reachableLeader()
	if raftLeader == nil || !raftLeader.ready {
		return false
	}
	return raftLeader.hasQuorum() && n.applied == raftLeader.applied
}

// reportResult proposes the result of an action repeatedly, until the action is no longer pending.
func (n *witnessNode) reportResult(result cluster.ActionResult) {
	if !leader.IsPending(n.state, result.Action) {
		n.core.ReleaseAction(result.Action)
		return
	}
	n.forwardToLeader(result)
	n.w.schedule(n.w.randomDuration(500*time.Millisecond, 2*time.Second), &n.actor, func() { n.reportResult(result) })
}

// runAtLeader runs do on the witness that n believes to be the Raft leader, unless the message is
// lost. The function do can call back to run another function on n again.
func (n *witnessNode) runAtLeader(do func(raftLeader *witnessNode, back func(func()))) {
	if n.ready {
		do(n, func(then func()) { then() })
		return
	}
	if n.knownLeader < 0 || n.knownLeader == n.id {
		return
	}
	w := n.w
	raftLeader := w.witnesses[n.knownLeader]
	w.send(n.place(), raftLeader.place(), &raftLeader.actor, func() {
		do(raftLeader, func(then func()) { w.send(raftLeader.place(), n.place(), &n.actor, then) })
	})
}

// forwardToLeader proposes a command through the witness that n believes to be the Raft leader. It
// does not retry, so the command may be lost.
func (n *witnessNode) forwardToLeader(cmd entry.Command) {
	if n.isLeader {
		n.propose(cmd, nil)
		return
	}
	if n.knownLeader < 0 {
		return
	}
	raftLeader := n.w.witnesses[n.knownLeader]
	n.w.send(n.place(), raftLeader.place(), &raftLeader.actor, func() { raftLeader.propose(cmd, nil) })
}
