package sim

import (
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
)

// electionTimeout is the Raft election timeout of every witness.
const electionTimeout = time.Second

// logEntry is an entry in a Raft log. Two logs hold the same entry if they hold the same pointer.
type logEntry struct {
	term              uint64
	stamp             entry.Stamp
	cmd               entry.Command
	stateAfter        *witness.State // It is set when the entry is committed.
	res               witness.Result
	fromHostileTenant bool // The hostile tenant has proposed the entry.

	// onCommit updates the simulator's own records if the entry is committed without an error.
	onCommit func(witness.Result)
}

// witnessNode models one witness. This file models the guarantees of Raft, and not its messages.
// The log, the term and the applied state survive a crash, and the other fields are in memory only.
type witnessNode struct {
	actor
	w    *world
	id   int
	name string

	term    uint64
	log     []*logEntry
	applied int
	state   *witness.State

	isLeader    bool
	ready       bool // It leads, and has applied the first entry of its term.
	knownLeader int  // The ID of the witness that it believes to lead, or -1.
	replicating bool
	pending     map[*logEntry]func(witness.Result)
	clockBase   entry.Time
	clockBaseAt time.Duration

	leaseTimers
	leaderLoop
	prober
	qnetd *qnetdServer // It is nil without corosync clusters, and while the witness is down.
}

// place returns the index of the witness in the simulated network.
func (n *witnessNode) place() int { return n.id }

// canCommunicate reports whether two witnesses could exchange messages now.
func (w *world) canCommunicate(a, b *witnessNode) bool {
	if a == b {
		return true
	}
	return a.isRunning() && b.isRunning() && w.net.isConnected(a.place(), b.place())
}

func (w *world) quorumSize() int { return len(w.witnesses)/2 + 1 }

// hasQuorum reports whether n is the Raft leader and a majority follows it now. As a side effect, n
// steps down if it reaches a witness with a later term.
func (n *witnessNode) hasQuorum() bool {
	if !n.isLeader {
		return false
	}
	count := 0
	for _, m := range n.w.witnesses {
		if !n.w.canCommunicate(n, m) {
			continue
		}
		if m.term > n.term {
			n.stepDown(m.term)
			return false
		}
		count++
	}
	return count >= n.w.quorumSize()
}

// notifyTopologyChange makes every witness check whether it still has a Raft leader. The model has
// no heartbeats, so this must be called whenever connectivity may have changed.
func (w *world) notifyTopologyChange() {
	for _, n := range w.witnesses {
		n.scheduleLeadershipCheck()
	}
}

func (n *witnessNode) scheduleLeadershipCheck() {
	n.w.schedule(n.w.randomDuration(electionTimeout, 2*electionTimeout), &n.actor, n.checkLeadership)
}

// checkLeadership models an election timeout. A leader steps down if it has lost its quorum. Any
// other witness follows a reachable leader, or starts an election if there is none. The check
// repeats until there is a leader.
func (n *witnessNode) checkLeadership() {
	if n.isLeader {
		if n.hasQuorum() {
			n.replicateLater()
			return
		}
		if n.isLeader {
			n.stepDown(n.term)
		}
		n.scheduleLeadershipCheck()
		return
	}
	if raftLeader := n.reachableLeader(); raftLeader != nil {
		n.term = raftLeader.term
		n.knownLeader = raftLeader.id
		raftLeader.replicateLater()
		return
	}
	n.knownLeader = -1
	if !n.runElection() {
		n.scheduleLeadershipCheck()
	}
}

// reachableLeader returns a Raft leader that n can reach and whose term is at least that of n, or
// nil.
func (n *witnessNode) reachableLeader() *witnessNode {
	for _, raftLeader := range n.w.witnesses {
		if raftLeader.isLeader && raftLeader.term >= n.term && n.w.canCommunicate(n, raftLeader) {
			return raftLeader
		}
	}
	return nil
}

// runElection makes n the Raft leader if a majority votes for it, and reports whether it has won. A
// witness votes for n if it is reachable, has no leader, and its log is not newer than that of n.
func (n *witnessNode) runElection() bool {
	var voters []*witnessNode
	term := n.term
	for _, voter := range n.w.witnesses {
		if !n.w.canCommunicate(n, voter) {
			continue
		}
		term = max(term, voter.term)
		if voter == n || voter.reachableLeader() == nil && !isLogNewer(voter.log, n.log) {
			voters = append(voters, voter)
		}
	}
	if len(voters) < n.w.quorumSize() {
		return false
	}
	for _, voter := range voters {
		voter.stepDown(term + 1)
		voter.knownLeader = n.id
	}
	n.isLeader = true
	n.pending = map[*logEntry]func(witness.Result){}
	n.w.report.Elections++
	n.w.tracef("%s leads term %d", n.name, n.term)
	stamp := entry.Stamp{Wall: n.w.wallClock().UnixMilli()} // Change freezes depend on the wall clock.
	n.appendEntry(entry.Noop{}, stamp, func(witness.Result) { n.becomeReady() })
	return true
}

// isLogNewer reports whether log a is more up to date than log b: its last entry has a later term,
// or the terms are equal and a is longer.
func isLogNewer(a, b []*logEntry) bool {
	if len(a) == 0 || len(b) == 0 {
		return len(a) > len(b)
	}
	termA := a[len(a)-1].term
	termB := b[len(b)-1].term
	return termA > termB || termA == termB && len(a) > len(b)
}

// becomeReady starts the work of a new Raft leader. It runs when the first entry of the term has
// been applied, which implies that all earlier entries are applied too.
func (n *witnessNode) becomeReady() {
	n.ready = true
	n.clockBase = n.state.Now
	n.clockBaseAt = n.w.now
	n.startLessor()
	n.startSessionExpiry()
	n.wakeLoop(0)
}

// stepDown makes n a follower in at least the given term, and discards the state that only a leader
// has.
func (n *witnessNode) stepDown(term uint64) {
	n.term = max(n.term, term)
	if n.isLeader {
		n.w.tracef("%s leads no more", n.name)
	}
	n.isLeader = false
	n.ready = false
	n.pending = nil
	n.replicating = false
	n.deciding = false
	n.planProposals = 0
	n.lessor = nil
}

// clusterTime returns the time with which a ready leader stamps entries. It continues from the time
// of the last entry before the leader became ready.
func (n *witnessNode) clusterTime() entry.Time { return n.clockBase.Add(n.w.now - n.clockBaseAt) }

// propose appends a command to the log, or returns false if n is not a ready leader. If then is not
// nil, it is called when n applies the entry. If n loses its leadership first, then is never
// called, but the entry may still be committed.
func (n *witnessNode) propose(cmd entry.Command, then func(witness.Result)) bool {
	if !n.ready {
		return false
	}
	n.appendEntry(cmd, entry.Stamp{Time: n.clusterTime(), Wall: n.w.wallClock().UnixMilli()}, then)
	return true
}

func (n *witnessNode) appendEntry(cmd entry.Command, stamp entry.Stamp, then func(witness.Result)) {
	e := &logEntry{term: n.term, stamp: stamp, cmd: cmd}
	n.log = append(n.log, e)
	if then != nil {
		n.pending[e] = then
	}
	n.replicateLater()
}

// replicateLater schedules a round of replication, unless one is already scheduled or n is not the
// leader.
func (n *witnessNode) replicateLater() {
	if n.replicating || !n.isLeader {
		return
	}
	n.replicating = true
	term := n.term
	n.w.schedule(n.w.randomLatency(), &n.actor, func() {
		if n.isLeader && n.term == term {
			n.replicating = false
			n.replicateLog()
		}
	})
}

// replicateLog copies the leader's log to all reachable followers. If a majority has the log, its
// entries are committed and applied. Otherwise the leader tries again later.
func (n *witnessNode) replicateLog() {
	w := n.w
	reached := make([]*witnessNode, 0, len(w.witnesses))
	for _, follower := range w.witnesses {
		if follower == n || !w.canCommunicate(n, follower) {
			continue
		}
		if w.net.lossOneIn > 0 && w.oneIn(w.net.lossOneIn) {
			continue
		}
		if follower.term > n.term {
			n.stepDown(follower.term)
			n.scheduleLeadershipCheck()
			return
		}
		follower.copyLogFrom(n)
		reached = append(reached, follower)
	}
	if len(reached)+1 < w.quorumSize() && !w.opt.Bugs.CommitWithoutQuorum {
		w.schedule(w.randomDuration(200*time.Millisecond, 600*time.Millisecond), &n.actor, n.replicateLater)
		return
	}
	logLength := len(n.log)
	if n.log[logLength-1].term != n.term {
		return // Entries of earlier terms are committed only together with an entry of this term.
	}
	last := n.log[logLength-1]
	n.applyTo(logLength)
	for _, follower := range reached {
		w.schedule(w.randomLatency(), &follower.actor, func() {
			if len(follower.log) >= logLength && follower.log[logLength-1] == last {
				follower.applyTo(logLength)
			}
		})
	}
}

// copyLogFrom makes n a follower of raftLeader, and replaces the part of its log that differs from
// the leader's. It reports a violation if that would undo an applied entry.
func (n *witnessNode) copyLogFrom(raftLeader *witnessNode) {
	if n.isLeader || n.term < raftLeader.term {
		n.stepDown(raftLeader.term)
	}
	n.knownLeader = raftLeader.id
	i := min(len(n.log), len(raftLeader.log))
	for i > 0 && n.log[i-1] != raftLeader.log[i-1] {
		i--
	}
	if i < n.applied && i < len(raftLeader.log) {
		n.w.reportViolation("%s must take back entry %d, which it has applied", n.name, i+1)
		return
	}
	if i < len(raftLeader.log) || len(n.log) > len(raftLeader.log) {
		n.log = append(n.log[:i], raftLeader.log[i:]...)
	}
}

// applyTo applies committed entries until the witness has applied count entries, or a violation is
// found. Without Options.Verify, all witnesses share the state that was computed at the commit.
func (n *witnessNode) applyTo(count int) {
	for n.applied < count && !n.w.hasViolations() {
		e := n.log[n.applied]
		n.w.commitEntry(n.applied, e)
		if e.stateAfter == nil {
			return // commitEntry has reported a violation.
		}
		if n.w.opt.Verify {
			n.applyAndVerify(e)
		} else {
			n.state = e.stateAfter
		}
		n.applied++
		if then := n.pending[e]; then != nil {
			delete(n.pending, e)
			then(e.res)
		}
		n.handleNewState()
	}
}

// applyAndVerify applies an entry to the witness's own state, and checks that the digest equals
// that of the shared state. A difference means that the state machine is not deterministic.
func (n *witnessNode) applyAndVerify(e *logEntry) {
	n.state, _, _ = n.state.Apply(entry.Entry{Index: uint64(n.applied + 1), Term: e.term, Stamp: e.stamp, Cmd: e.cmd})
	if n.state.Digest() != e.stateAfter.Digest() {
		n.w.reportViolation("%s has digest %x after entry %d, others have %x",
			n.name, n.state.Digest(), n.applied+1, e.stateAfter.Digest())
	}
}

// handleNewState notifies the components of a witness that it has applied an entry.
func (n *witnessNode) handleNewState() {
	n.sendVotes()
	if n.ready {
		n.checkLeases()
	}
	if n.ready || n.core.RunningCount() > 0 || n.state.HasPendingWork() {
		n.wakeLoop(n.w.randomLatency())
	}
}

// crash stops the witness, which loses its leadership and its client connections.
func (n *witnessNode) crash() {
	n.stepDown(n.term)
	n.kill()
	n.knownLeader = -1
	n.qnetd = nil
}

// restart starts a crashed witness again. With Options.Verify, the state goes through a snapshot,
// so that the digests reveal anything that a snapshot loses.
func (n *witnessNode) restart() {
	n.down = false
	n.startLoop()
	if n.w.opt.Verify {
		raw, err := n.state.Marshal()
		if err != nil {
			n.w.reportViolation("state cannot be written: %v", err)
			return
		}
		if n.state, err = witness.Unmarshal(raw); err != nil {
			n.w.reportViolation("state cannot be read: %v", err)
			return
		}
	}
	n.probeLater()
	n.wakeLoop(n.w.randomLatency())
	n.scheduleLeadershipCheck()
	n.startQnetd()
}
