package consensus

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/tick"
)

// earlyElection makes a follower become a candidate as soon as its leader is gone.
//
// hashicorp/raft checks the age of the last contact only when a timer of one to two heartbeat
// timeouts fires, and then restarts that timer regardless of the result. It therefore notices a
// dead leader after 1 to 3 timeouts. ReloadConfig with a shorter HeartbeatTimeout makes the timer
// fire immediately (raft v1.8.0, api.go 781 and raft.go 211), and the age is then compared with the
// new timeout. earlyElection shortens the timeout in this way, and restores it as soon as there is
// contact with a leader.
//
// This cannot depose a live leader. A candidate first requests pre-votes, and every voter that
// hears the leader rejects the request. The mechanism affects only speed, never safety.
//
// A voter that still follows the dead leader also rejects the request. In a cluster of three, both
// followers must therefore become candidates, but they would split the vote if they did so at the
// same moment. They take turns in the order of their names. The first is rejected, and from then on
// is a candidate without a leader. The next one sees that request and becomes a candidate in turn,
// until one of them wins a majority. Raft's own timer must not interfere, because two candidates
// whose requests cross grant each other the pre-vote and then split the vote. An idle follower
// therefore has a heartbeat timeout that ends after the turns of those before it.
type earlyElection struct {
	node       *Node
	raftNode   *raft.Raft
	configured raftTimeouts // configured holds the timeouts from the options.
	applied    raftTimeouts // applied holds the timeouts that Raft currently uses.
	// contactTimeout is how long this node currently waits for the last known leader.
	contactTimeout time.Duration
	interval       time.Duration // interval is the time between two checks while the leader is in doubt.
	backoff        electionBackoff

	lastCheck   time.Time
	resumedAt   time.Time            // resumedAt is the end of the last pause of this process.
	leader      string               // leader is the last known leader.
	preVoteAt   map[string]time.Time // preVoteAt records when each voter last requested a pre-vote.
	triggeredAt time.Time            // triggeredAt is zero unless an early election is in progress.

	probing atomic.Bool
	refused atomic.Pointer[refusedConnection]
	probed  chan struct{} // probed is signaled when a probe was refused.
}

// refusedConnection records that the leader's address refused a connection, which means that no
// process listens there. The record no longer applies once the leader is heard again.
type refusedConnection struct {
	leader  string
	contact time.Time // contact is the time of the last contact with the leader before the probe.
}

func newEarlyElection(n *Node, r *raft.Raft) *earlyElection {
	now := time.Now()
	normal := raftTimeouts{
		heartbeat: n.opts.HeartbeatTimeout, election: n.opts.ElectionTimeout, leaderLease: n.opts.HeartbeatTimeout,
	}
	return &earlyElection{
		node: n, raftNode: r, configured: normal, applied: normal, contactTimeout: normal.heartbeat,
		interval:  min(max(n.opts.HeartbeatTimeout/20, 5*time.Millisecond), 50*time.Millisecond),
		backoff:   electionBackoff{term: r.CurrentTerm()},
		lastCheck: now, resumedAt: now, preVoteAt: map[string]time.Time{}, probed: make(chan struct{}, 1),
	}
}

// watchLeader runs an earlyElection until ctx ends. It checks periodically, and also whenever
// another voter requests a pre-vote or a probe of the leader is refused.
func (n *Node) watchLeader(ctx context.Context, raftNode *raft.Raft) {
	election := newEarlyElection(n, raftNode)
	preVotes := make(chan raft.Observation, 16)
	o := raft.NewObserver(preVotes, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.RequestPreVoteRequest)
		return ok
	})
	raftNode.RegisterObserver(o)
	defer raftNode.DeregisterObserver(o)
	defer election.applyTimeouts(election.configured)
	timer := time.NewTimer(election.interval)
	defer timer.Stop()
	for due := time.Now().Add(election.interval); ; {
		select {
		case <-ctx.Done():
			return
		case o := <-preVotes:
			req := o.Data.(raft.RequestPreVoteRequest)
			election.preVoteAt[string(req.ID)] = time.Now()
			n.recordCandidacy(&req)
		case <-election.probed:
		case <-timer.C:
		}
		// A timer's goroutine runs first. After yielding, the delay includes the wait for all other
		// runnable goroutines, which a heartbeat has too.
		runtime.Gosched()
		now := time.Now()
		n.recordStall(now.Sub(due))
		wait := election.triggerIfDue(ctx, now)
		due = now.Add(wait)
		timer.Reset(wait)
	}
}

// triggerIfDue starts an early election if the leader has been out of contact for long enough and
// it is this node's turn. It also restores the timeouts when such an election is over. It returns
// the time until the next check.
func (w *earlyElection) triggerIfDue(ctx context.Context, now time.Time) time.Duration {
	if now.Sub(w.lastCheck) > w.node.idleInterval()+w.configured.heartbeat/4 {
		w.resumedAt = now // This process was paused, so the missing contact is not the leader's fault.
	}
	w.lastCheck = now
	contact, state := w.raftNode.LastContact(), w.raftNode.State()
	_, leader := w.raftNode.LeaderWithID()
	if leader != "" {
		w.leader = string(leader)
	}
	w.backoff.observe(now, w.raftNode.CurrentTerm(), leader != "", w.configured.election)
	w.contactTimeout = w.node.contactTimeout(w.leader)
	if !w.triggeredAt.IsZero() {
		heard := leader != "" && now.Sub(contact) < w.configured.heartbeat
		if state == raft.Leader || heard || now.Sub(w.triggeredAt) > w.configured.election {
			w.reset()
		}
		return w.interval
	}
	if state == raft.Leader {
		w.applyTimeouts(w.leaderTimeouts())
		return tick.Until(w.node.idleInterval())
	}
	// A sole voter that has just started has no leader to wait for. A node that has heard a leader
	// waits even if it is the only voter left, because that leader may still be about to leave.
	voters := votersOf(w.raftNode)
	isSoleVoter := len(voters) == 1 && voters[0] == w.node.opts.Name
	if state == raft.Follower && contact.IsZero() && isSoleVoter {
		w.triggerElection(false, now)
		return w.interval
	}
	rank, quorum, ok := w.candidateRank()
	if state != raft.Follower || contact.IsZero() || !ok {
		w.applyTimeouts(w.baseTimeouts())
		return w.interval
	}
	w.applyTimeouts(w.idleTimeouts(rank))
	// The time without contact counts only since the last pause of this process.
	age := now.Sub(contact)
	if paused := now.Sub(w.resumedAt); paused < age {
		age = paused
	}
	if normalAge := w.configured.heartbeat * 2 / 5; age < normalAge {
		return min(tick.Until(w.node.idleInterval()), normalAge-age)
	}
	processGone := w.isRefused(contact)
	if !processGone {
		w.probeLeader(ctx, contact)
	}
	wait := w.candidacyDelay(processGone, rank, quorum, now) - age
	if wait > 0 {
		return min(wait, w.interval)
	}
	w.triggerElection(processGone, now)
	return w.interval
}

// candidateRank returns the position of this node in the order in which the voters other than the
// last leader become candidates, and the number of votes that elect a leader. ok is false if this
// node has no vote, or if there are fewer than two voters.
func (w *earlyElection) candidateRank() (rank, quorum int, ok bool) {
	voters := votersOf(w.raftNode)
	quorum = len(voters)/2 + 1
	if len(voters) < 2 {
		return 0, quorum, false
	}
	// Every follower computes the same order from the same membership, without any message.
	slices.Sort(voters)
	voters = slices.DeleteFunc(voters, func(v string) bool { return v == w.leader && v != w.node.opts.Name })
	rank = slices.Index(voters, w.node.opts.Name)
	return rank, quorum, rank >= 0
}

// candidacyDelay returns the age of the last contact at which this node becomes a candidate. That
// is half the heartbeat timeout if the leader's process is known to be gone, and otherwise the
// contact timeout. The node waits longer if the nodes of lower rank have not become candidates
// yet. Nodes whose rank is beyond the quorum are not needed, so they always wait longer, and become
// candidates only if the others have failed.
func (w *earlyElection) candidacyDelay(processGone bool, rank, quorum int, now time.Time) time.Duration {
	limit := w.contactTimeout
	if processGone {
		limit = w.refusedTimeout()
	}
	candidates := 0
	for _, at := range w.preVoteAt {
		if now.Sub(at) < w.configured.election {
			candidates++
		}
	}
	if rank >= quorum || candidates < rank {
		limit += w.staggerDelay(rank)
	}
	return limit
}

// staggerDelay returns how much longer than the first node a node of the given rank waits. The step
// must exceed the difference between the last contacts of two followers, which is up to 30% of
// a heartbeat timeout plus a round trip.
func (w *earlyElection) staggerDelay(rank int) time.Duration {
	return time.Duration(rank) * w.configured.heartbeat / 2
}

// idleTimeouts returns the timeouts of a follower that has no reason to become a candidate. They
// are extended by the stagger delay, so that Raft's own timer does not fire out of turn.
func (w *earlyElection) idleTimeouts(rank int) raftTimeouts {
	timeouts := w.baseTimeouts()
	timeouts.heartbeat = w.contactTimeout + w.staggerDelay(rank)
	return timeouts
}

// baseTimeouts returns the configured timeouts, lengthened for recent stalls and failed elections.
func (w *earlyElection) baseTimeouts() raftTimeouts {
	timeouts := w.configured
	timeouts.election = w.backoff.timeout(w.configured.election)
	timeouts.leaderLease = w.node.leaderLeaseTimeout()
	return timeouts
}

// leaderTimeouts returns the timeouts of a leader. A leader uses its heartbeat timeout only to send
// a heartbeat after 10 to 20% of it. That is 15 to 30% of the timeout of its followers.
func (w *earlyElection) leaderTimeouts() raftTimeouts {
	timeouts := w.baseTimeouts()
	timeouts.heartbeat += timeouts.heartbeat / 2
	return timeouts
}

// refusedTimeout returns how long a follower waits for a leader whose address refuses connections.
func (w *earlyElection) refusedTimeout() time.Duration { return w.configured.heartbeat / 2 }

// triggerElection shortens Raft's heartbeat timeout, which makes Raft check the age of the last
// contact immediately and start an election. processGone says that the leader's address has refused
// a connection, which allows even shorter timeouts.
func (w *earlyElection) triggerElection(processGone bool, now time.Time) {
	timeouts, reason := w.baseTimeouts(), "silent"
	// Any shorter value fires the timer, and the age of the last contact already exceeds it.
	timeouts.heartbeat -= time.Millisecond
	if processGone {
		reason = "refused"
		timeouts.heartbeat = w.refusedTimeout()
		// The other follower may have the newer log, so the next attempt should come soon.
		timeouts.election /= 2
	}
	w.triggeredAt = now
	w.node.metrics.earlyElections.WithLabelValues(reason).Inc()
	w.applyTimeouts(timeouts)
}

// reset ends an early election, and restores the configured timeouts.
func (w *earlyElection) reset() {
	w.triggeredAt = time.Time{}
	clear(w.preVoteAt)
	w.applyTimeouts(w.baseTimeouts())
}

// applyTimeouts reloads Raft's configuration, unless Raft already uses these timeouts.
func (w *earlyElection) applyTimeouts(c raftTimeouts) {
	if c == w.applied {
		return
	}
	if err := w.node.raftConfig.setTimeouts(c); err != nil {
		w.node.opts.Log.Error("cannot adjust the Raft timeouts, so electing a new Raft leader may take longer",
			"err", err)
		return
	}
	w.applied = c
}

// isRefused reports whether the leader's address has refused a connection since the given last
// contact.
func (w *earlyElection) isRefused(contact time.Time) bool {
	r := w.refused.Load()
	return r != nil && r.leader == w.leader && r.contact.Equal(contact)
}

// probeLeader checks in the background whether the leader's process is gone, by connecting to it
// unless a working connection exists. A dead process has lost its connections, and its host refuses
// new ones. Only one probe runs at a time.
func (w *earlyElection) probeLeader(ctx context.Context, contact time.Time) {
	leader := w.leader
	if leader == "" || leader == w.node.opts.Name || !w.probing.CompareAndSwap(false, true) {
		return
	}
	w.node.background.start(func() {
		defer w.probing.Store(false)
		ctx, cancel := context.WithTimeout(ctx, w.configured.heartbeat)
		defer cancel()
		// Only a refused connection counts. A slow network can also cause a timeout.
		if _, err := w.node.rpcClient.connectTo(ctx, leader); errors.Is(err, syscall.ECONNREFUSED) {
			w.refused.Store(&refusedConnection{leader: leader, contact: contact})
			select {
			case w.probed <- struct{}{}:
			default:
			}
		}
	})
}
