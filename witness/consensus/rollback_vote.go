package consensus

import (
	"errors"
	"sync"

	"github.com/hashicorp/raft"
)

var errVoteBelowFloor = errors.New("this witness was rolled back, so it cannot vote for a candidate whose Raft log may be incomplete")

// voteGate keeps a witness that went back from a vote that it would not give if it
// remembered: for somebody whose log is shorter than its own was. Its log may have been as
// long as the floor, the longest of the others; once it is that long again, Raft compares
// by itself. Raft stores each vote before it gives it, first the term and then for whom.
//
// The library has no hook for a vote. So an observer notes each request, and the stable
// store fails the write of the vote, which Raft answers with a refusal.
type voteGate struct {
	mu    sync.Mutex
	floor position
	own   func() position
	asked raft.RequestVoteRequest // the last one
	term  *uint64                 // of a vote that is half stored
}

var (
	// The keys of hashicorp/raft in its stable store.
	stableTerm     = []byte("CurrentTerm")
	stableVoteTerm = []byte("LastVoteTerm")
	stableVoteFor  = []byte("LastVoteCand")
)

// set changes the floor.
func (g *voteGate) set(floor position) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.floor = floor
}

// hear is the filter of an observer, which Raft asks before it looks at a request.
func (g *voteGate) hear(o *raft.Observation) bool {
	if req, ok := o.Data.(raft.RequestVoteRequest); ok {
		g.mu.Lock()
		g.asked = req
		g.mu.Unlock()
	}
	return false
}

// shut says whether votes are looked at.
func (g *voteGate) shut() bool {
	if g.floor != (position{}) && g.own().compare(g.floor) >= 0 {
		g.floor = position{}
	}
	return g.floor != position{}
}

// begin keeps the term of a vote until it is known for whom it is.
//
// Stored alone, it would stand beside the candidate of an earlier term, and Raft would
// take that for a vote that it has given and may repeat.
func (g *voteGate) begin(term uint64) (kept bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.term = nil
	if g.shut() {
		g.term = &term
	}
	return g.term != nil
}

// end says whether the vote may be given, and the term that was kept.
func (g *voteGate) end(candidate []byte) (term *uint64, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	term, g.term = g.term, nil
	log := position{g.asked.LastLogTerm, g.asked.LastLogIndex}
	// A vote for itself follows no request, so it never matches and is refused, too.
	if term != nil && (g.asked.Term != *term || string(g.asked.Addr) != string(candidate) || log.compare(g.floor) < 0) {
		return nil, errVoteBelowFloor
	}
	return term, nil
}
