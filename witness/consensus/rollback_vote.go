package consensus

import (
	"errors"
	"sync"

	"github.com/hashicorp/raft"
)

var errVoteBelowFloor = errors.New(
	"this witness deliberately refused to vote for the candidate. This is not a disk error. The witness may have " +
		"been restored from old data. It therefore votes only for a candidate with an up-to-date Raft log",
)

// voteGate keeps a rolled-back witness from voting for a candidate whose log is behind the log that
// the witness has forgotten. Such a candidate could become the leader without having all committed
// entries. The forgotten log may have reached the floor, which is the most up-to-date log that the
// peers reported. Once the local log has reached the floor again, Raft's own comparison is enough.
//
// hashicorp/raft has no hook for votes, but it stores each vote before granting it: first the term,
// and then the candidate. An observer therefore records each vote request, and the stable store
// fails the write of a forbidden vote, which makes Raft reject the request.
type voteGate struct {
	mu          sync.Mutex
	floor       position
	ownLogEnd   func() position
	lastRequest raft.RequestVoteRequest
	// deferredTerm is the term of a vote whose candidate has not been written yet, or nil.
	deferredTerm *uint64
	// isDeferredVoteGated is set if the gate was active when that vote began.
	isDeferredVoteGated bool
}

var (
	// These are the keys that hashicorp/raft uses in its stable store.
	stableTerm     = []byte("CurrentTerm")
	stableVoteTerm = []byte("LastVoteTerm")
	stableVoteFor  = []byte("LastVoteCand")
)

// setFloor sets the log position that a candidate must have reached. The zero position disables the
// gate.
func (g *voteGate) setFloor(floor position) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.floor = floor
}

// observeVoteRequest records each vote request for checkVote. It is the filter of a Raft observer,
// which Raft calls before it processes the request. It always returns false, so no observation is
// delivered.
func (g *voteGate) observeVoteRequest(o *raft.Observation) bool {
	if req, ok := o.Data.(raft.RequestVoteRequest); ok {
		g.mu.Lock()
		g.lastRequest = req
		g.mu.Unlock()
	}
	return false
}

// isActiveLocked reports whether votes must be checked against the floor. It clears the floor once
// the local log has reached it. The caller must hold g.mu.
func (g *voteGate) isActiveLocked() bool {
	if g.floor != (position{}) && g.ownLogEnd().compare(g.floor) >= 0 {
		g.floor = position{}
	}
	return g.floor != position{}
}

// deferVoteTerm is called when Raft writes the term of a vote. It holds the term back until the
// candidate is known, and the caller must skip the write.
//
// If the term were stored and the vote then rejected or interrupted, the term would be paired with
// the candidate of an earlier term. Raft would treat that pair as a vote that it has cast, and would
// repeat the vote without comparing the logs.
func (g *voteGate) deferVoteTerm(term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.deferredTerm, g.isDeferredVoteGated = &term, g.isActiveLocked()
}

// checkVote is called when Raft writes the candidate of a vote. If the gate was active for this
// vote, it returns errVoteBelowFloor unless the vote answers the last request and the candidate's
// log has reached the floor. For an allowed vote, it returns the deferred term, which the caller
// must store, or nil if no term was deferred.
func (g *voteGate) checkVote(candidate []byte) (term *uint64, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	term, g.deferredTerm = g.deferredTerm, nil
	if term == nil || !g.isDeferredVoteGated {
		return term, nil
	}
	candidateLogEnd := position{g.lastRequest.LastLogTerm, g.lastRequest.LastLogIndex}
	// A vote of this witness for itself answers no request, so it is rejected too.
	answersLastRequest := g.lastRequest.Term == *term && string(g.lastRequest.Addr) == string(candidate)
	if !answersLastRequest || candidateLogEnd.compare(g.floor) < 0 {
		return nil, errVoteBelowFloor
	}
	return term, nil
}
