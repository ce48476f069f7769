package consensus

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// hashicorp/raft sends each vote request once, and then waits for one to two election timeouts. That
// can be too long for a primary with a short lease, so this file repeats requests that can succeed
// sooner. Raft tolerates repeated requests.

// raftDialError means that a Raft request failed because no new connection could be opened.
type raftDialError struct{ error }

func (e raftDialError) Unwrap() error { return e.error }

// candidacy describes a pre-vote request that a peer has sent to this node.
type candidacy struct {
	receivedAt time.Time
	logEnd     position
}

// RequestPreVote implements raft.WithPreVote. A peer refuses the request while it still follows the
// failed leader. It then becomes a candidate itself, and normally wins. If its log is older than this
// node's, it cannot get this node's vote, so this node asks it again.
func (h *commitNotifier) RequestPreVote(
	id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, res *raft.RequestPreVoteResponse,
) error {
	n, began := h.node, time.Now()
	term := req.Term - 1 // A pre-vote is for the next term.
	send := func() error { return h.NetworkTransport.RequestPreVote(id, addr, req, res) }
	if err := n.retryOnBrokenConn(term, send); err != nil || res.Granted || res.Term > req.Term {
		return err
	}
	// Raft takes no action on a refusal without a newer term, so the wait delays nothing.
	ownLogEnd := position{req.LastLogTerm, req.LastLogIndex}
	for n.isCandidateIn(term) && time.Since(began) < n.opts.ElectionTimeout {
		rival := n.peers.get(string(id)).lastCandidacy
		if !rival.receivedAt.Before(began) && rival.logEnd.compare(ownLogEnd) < 0 {
			return n.retryOnBrokenConn(term, send)
		}
		time.Sleep(n.opts.ElectionTimeout / 50)
	}
	return nil
}

// recordCandidacy records a pre-vote request that this node has received.
func (n *Node) recordCandidacy(req *raft.RequestPreVoteRequest) {
	n.peers.updateIfKnown(string(req.ID), func(p *peerInfo) {
		p.lastCandidacy = candidacy{receivedAt: time.Now(), logEnd: position{req.LastLogTerm, req.LastLogIndex}}
	})
}

// RequestVote implements raft.Transport. It repeats a request that took too long, while this node is
// still a candidate in that term. A voter with a slow disk can confirm the vote that it has stored in
// the meantime, but a request for the next term would need all its writes again.
func (h *commitNotifier) RequestVote(
	id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, res *raft.RequestVoteResponse,
) (err error) {
	send := func() error { return h.NetworkTransport.RequestVote(id, addr, req, res) }
	for range maxSendFailures {
		began := time.Now()
		err = h.node.retryOnBrokenConn(req.Term, send)
		timedOut := err != nil && time.Since(began) >= h.node.raftRequestTimeout()
		if !timedOut || !h.node.isCandidateIn(req.Term) {
			break
		}
	}
	return err
}

// retryOnBrokenConn calls send again after it has failed on a broken connection, while this node is a
// candidate in the given term. Followers send each other no Raft requests, so the pool may hold
// connections that were closed long ago, for example by a restart of the peer. Each failure removes
// one of them.
func (n *Node) retryOnBrokenConn(term uint64, send func() error) (err error) {
	began := time.Now()
	for range maxPooledConns + 1 {
		err = send()
		isUnreachable := errors.As(err, &raftDialError{}) || time.Since(began) >= n.raftRequestTimeout()
		if err == nil || isUnreachable || !n.isCandidateIn(term) {
			break
		}
	}
	return err
}

// raftRequestTimeout returns how long the Raft transport waits for one response.
func (n *Node) raftRequestTimeout() time.Duration {
	return max(5*n.opts.ElectionTimeout, 2*time.Second)
}

func (n *Node) isCandidateIn(term uint64) bool {
	r := n.runningRaft()
	return r != nil && r.State() == raft.Candidate && r.CurrentTerm() == term
}
