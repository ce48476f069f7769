package qnetd

import (
	"context"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
)

const (
	watchPause     = 2 * time.Millisecond // changes that follow each other are looked at together
	reconcileEvery = time.Second
)

// watch sends the votes that the state has for the clients of this witness.
//
// Votes are state, not messages: a witness sends what its sessions should have heard, so a
// change of leader between NACK and ACK loses nothing, and states may be skipped.
func (s *Server) watch(ctx context.Context) error {
	for {
		// The channel first, or a change between the two would be missed.
		changed := s.Node.Changed()
		state := s.Node.State()
		for _, c := range s.list() {
			c.look(state)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
		time.Sleep(watchPause)
	}
}

// look sends the newest vote of a session if it was not sent yet. A session that
// the state gave to another connection of the same node ends.
func (c *session) look(state *witness.State) {
	// The leader's answer to INIT may come before this witness has applied the entry: an
	// older state lacks the session, and that is not its end.
	if !c.known.Load() || state.Index < c.born.Load() {
		return
	}
	cl := state.Cluster(c.cluster)
	c.mu.Lock()
	defer c.mu.Unlock()
	if cl == c.looked {
		return
	}
	c.looked = cl
	var own *corosync.QuorumSession
	if cl != nil && corosync.QuorumOf(cl) != nil {
		if n := corosync.QuorumOf(cl).Node(c.node); n != nil && c.s.owns(n.Session, c.conn) {
			own = n.Session
		}
	}
	if own == nil {
		panics.Go(func() {
			c.drop(corosync.EndDropped, "the session has ended, or a newer connection of the node has replaced it")
		})
		return
	}
	// Stock lms judges by stored values, and gets out of a wait only by asking again after
	// HB/4.
	if own.WantedVote == vote.WaitForReply && cl.Spec.StrictLMS == "yes" && corosync.QuorumOf(cl).Algorithm == vote.LMS && !c.timing {
		c.timing = true
		panics.AfterFunc(time.Duration(own.Heartbeat)*time.Millisecond/4, c.lookAgain)
	}
	// A vote is sent once on a connection. TCP does the repeating, and a new connection is
	// a new session.
	if own.VoteSeq == c.sent || own.Vote == vote.None {
		return
	}
	// The state has seen messages that the client has no answer to yet.
	if own.LastOp > c.answers {
		c.looked = nil // replied looks again
		return
	}
	c.sent, c.sentAs = own.VoteSeq, own.Vote
	c.send(wire.VoteInfo{Seq: own.VoteSeq, Vote: wire.Vote(own.Vote), Ring: ringOut(own.VoteRing)})
}

// replied notes that a message was answered. A vote of the state waits for the
// answers to what the state knows: ASK_LATER or WAIT_FOR_REPLY after an ACK would
// make the client cast nothing for good.
func (c *session) replied(op uint64) {
	if op == 0 {
		return
	}
	c.mu.Lock()
	c.answers = op
	c.mu.Unlock()
	c.look(c.s.Node.State())
}

// lookAgain has a client that waits judged again, as the timer of stock lms does.
func (c *session) lookAgain() {
	c.mu.Lock()
	c.timing, c.looked = false, nil
	c.mu.Unlock()
	if c.ended.Load() == nil {
		c.submit(corosync.QnetdOp{Kind: corosync.QnetdTimer}, func(corosync.QnetdReply) {})
	}
}

func (s *Server) owns(q *corosync.QuorumSession, conn uint64) bool {
	return q != nil && q.Owner == s.Node.Name() && q.Boot == s.boot && q.Conn == conn
}

// reconcile ends sessions in the state that this witness does not have: those of
// its former life, and those whose end did not get into the log.
//
// The leader would end them by time only if this witness were silent, but it reports for
// all sessions at once. The cause is "dropped", as nobody knows what the client has seen.
func (s *Server) reconcile(ctx context.Context) error {
	tick := time.NewTicker(reconcileEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		// The state may be old, and a proposal would only time out.
		if !s.contact.fresh() {
			continue
		}
		former := map[uint64][]corosync.QnetdOp{}
		for name, c := range s.Node.State().Clusters() {
			if corosync.QuorumOf(c) == nil {
				continue
			}
			for i := range corosync.QuorumOf(c).Nodes {
				q := corosync.QuorumOf(c).Nodes[i].Session
				// A session is here before it is in the log, so one that is just beginning
				// is never taken for a leftover.
				if q == nil || q.Owner != s.Node.Name() || q.Boot == s.boot && s.has(q.Conn) {
					continue
				}
				former[q.Boot] = append(former[q.Boot], corosync.QnetdOp{
					Kind: corosync.QnetdDown, Cluster: name, Node: corosync.QuorumOf(c).Nodes[i].ID, Conn: q.Conn, Cause: corosync.EndDropped,
				})
			}
		}
		// In the name of the boot that had them, since the state ends a session only for
		// its owner. What does not fit goes with the next tick.
		for boot, ops := range former {
			pctx, cancel := context.WithTimeout(ctx, proposeMax)
			_, err := s.Node.Propose(pctx, corosync.QnetdCmd{Owner: s.Node.Name(), Boot: boot, Ops: ops[:min(len(ops), batchMax)]})
			cancel()
			if err != nil {
				s.Log.Debug("cannot end stale qdevice sessions yet", "sessions", len(ops), "err", err)
			}
		}
	}
}
