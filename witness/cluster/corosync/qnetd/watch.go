package qnetd

import (
	"context"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
)

const (
	// watchPause batches state changes that follow each other closely.
	watchPause        = 2 * time.Millisecond
	reconcileInterval = time.Second
)

// watchVotes sends the votes in the replicated state to the clients of this witness, until ctx
// ends.
//
// Votes are state and not messages: the witness sends each session its newest vote. A change of
// leader between a NACK and an ACK therefore loses nothing, and intermediate states may be skipped.
func (s *Server) watchVotes(ctx context.Context) error {
	for {
		// Get the channel before the state, so that a change between the two calls is not missed.
		changed := s.Node.Changed()
		state := s.Node.State()
		for _, c := range s.listSessions() {
			c.syncWithState(state)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
		time.Sleep(watchPause)
	}
}

// syncWithState sends the session's newest vote if it has not been sent yet. It drops the
// connection if the state shows that the session has ended or was replaced by another connection.
func (c *session) syncWithState(state *witness.State) {
	// The leader's reply to INIT may arrive before this witness has applied the entry. An older
	// state lacks the session, which does not mean that the session has ended.
	if !c.established.Load() || state.Index < c.initIndex.Load() {
		return
	}
	cl := state.Cluster(c.cluster)
	c.mu.Lock()
	defer c.mu.Unlock()
	if cl == c.lastCluster {
		return
	}
	c.lastCluster = cl
	var stored *corosync.QuorumSession
	if cl != nil && corosync.QuorumOf(cl) != nil {
		if n := corosync.QuorumOf(cl).Node(c.node); n != nil && c.server.ownsSession(n.Session, c.connID) {
			stored = n.Session
		}
	}
	if stored == nil {
		panics.Go(func() {
			c.dropConn(corosync.EndDropped, "the session has ended, or a newer connection of the node has replaced it")
		})
		return
	}
	// Upstream lms decides on stored values, and ends a wait only by evaluating the client again
	// after a quarter of the heartbeat interval.
	isStrictLMS := cl.Spec.StrictLMS == "yes" && corosync.QuorumOf(cl).Algorithm == vote.LMS
	if stored.WantedVote == vote.WaitForReply && isStrictLMS && !c.lmsTimerRunning {
		c.lmsTimerRunning = true
		panics.AfterFunc(time.Duration(stored.Heartbeat)*time.Millisecond/4, c.onLMSTimer)
	}
	// Each vote is sent once on a connection. TCP retransmits it, and a new connection is a new
	// session.
	if stored.VoteSeq == c.sentVoteSeq || stored.Vote == vote.None {
		return
	}
	// The vote must not overtake the replies to messages that the state already includes.
	if stored.LastOp > c.lastRepliedOp {
		c.lastCluster = nil // This lets recordReply check the same state again.
		return
	}
	c.sentVoteSeq = stored.VoteSeq
	c.sentVote = stored.Vote
	c.send(wire.VoteInfo{Seq: stored.VoteSeq, Vote: wire.Vote(stored.Vote), Ring: ringToWire(stored.VoteRing)})
}

// recordReply records that the message with the number op was answered, and sends a vote that was
// waiting for this reply. A vote must follow the replies, because a client that receives ASK_LATER
// or WAIT_FOR_REPLY after its ACK stops casting the vote permanently.
func (c *session) recordReply(op uint64) {
	if op == 0 {
		return
	}
	c.mu.Lock()
	c.lastRepliedOp = op
	c.mu.Unlock()
	c.syncWithState(c.server.Node.State())
}

// onLMSTimer asks the state machine to evaluate a waiting client again, as the timer of upstream
// lms does.
func (c *session) onLMSTimer() {
	c.mu.Lock()
	c.lmsTimerRunning = false
	c.lastCluster = nil
	c.mu.Unlock()
	if c.ended.Load() == nil {
		c.submitOp(corosync.QnetdOp{Kind: corosync.QnetdTimer}, func(corosync.QnetdReply) {})
	}
}

// ownsSession reports whether a session in the replicated state, which may be nil, belongs to the
// given connection of this process.
func (s *Server) ownsSession(stored *corosync.QuorumSession, conn uint64) bool {
	if stored == nil {
		return false
	}
	return stored.Owner == s.Node.Name() && stored.Boot == s.boot && stored.Conn == conn
}

// runReconciler periodically ends the sessions that the state assigns to this witness but that have
// no connection here. They belong to an earlier process, or their end was never committed.
//
// The leader would not expire a session of this process, because one liveness report renews all of
// its sessions. The cause is EndDropped, because it is unknown what the client has noticed.
func (s *Server) runReconciler(ctx context.Context) error {
	ticker := tick.NewTicker(reconcileInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		// Without leader contact, the state may be outdated, and a proposal would only time out.
		if !s.contact.isFresh() {
			continue
		}
		// Each command names the boot ID of the process that had the sessions, because the state
		// machine ends a session only for its owner. Sessions beyond one batch wait for the next
		// tick.
		for boot, ops := range s.findOrphanedSessions() {
			batch := ops[:min(len(ops), maxBatchSize)]
			pctx, cancel := context.WithTimeout(ctx, proposeTimeout)
			_, err := s.Node.Propose(pctx, corosync.QnetdCmd{Owner: s.Node.Name(), Boot: boot, Ops: batch})
			cancel()
			if err != nil {
				s.Log.Debug("cannot close the stale sessions of corosync-qdevice clients yet",
					"sessions", len(ops), "err", err)
			}
		}
	}
}

// findOrphanedSessions returns a QnetdDown message for each session that the state assigns to this
// witness but that has no connection in this process. The messages are grouped by boot ID.
func (s *Server) findOrphanedSessions() map[uint64][]corosync.QnetdOp {
	orphans := map[uint64][]corosync.QnetdOp{}
	for name, c := range s.Node.State().Clusters() {
		quorum := corosync.QuorumOf(c)
		if quorum == nil {
			continue
		}
		for i := range quorum.Nodes {
			stored := quorum.Nodes[i].Session
			if stored == nil || stored.Owner != s.Node.Name() {
				continue
			}
			// A connection is registered here before its session enters the log, so a new session
			// is never mistaken for an orphan.
			if stored.Boot == s.boot && s.hasSession(stored.Conn) {
				continue
			}
			orphans[stored.Boot] = append(orphans[stored.Boot], corosync.QnetdOp{
				Kind:    corosync.QnetdDown,
				Cluster: name,
				Node:    quorum.Nodes[i].ID,
				Conn:    stored.Conn,
				Cause:   corosync.EndDropped,
			})
		}
	}
	return orphans
}
