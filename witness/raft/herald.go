package raft

import (
	"sync"

	"github.com/hashicorp/raft"
)

// herald tells followers at once that an entry is committed. hashicorp/raft leaves that to its next message, which on a
// quiet cluster is 50 to 100 ms away, and a follower cannot answer its client before.
//
// What it sends is what Raft would send then: AppendEntries without entries, behind the last entry that the follower has
// acknowledged in this term (the Raft paper, figure 2). It names only what this node has applied up to an entry of that
// very term, so the follower has the same entries. Answers are not used, and a message that is lost costs time only.
type herald struct {
	*raft.NetworkTransport // itself, not its interface: or pre-vote is silently off
	n                      *Node

	mu        sync.Mutex
	followers map[raft.ServerID]*follower
}

type follower struct {
	addr    raft.ServerAddress
	next    raft.AppendEntriesRequest // behind what it has, with the commit index that it knows
	wanted  uint64                    // index that somebody waits for
	sending bool
}

// AppendEntries implements raft.Transport, and notes how far the follower is.
func (h *herald) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, res *raft.AppendEntriesResponse) error {
	err := h.NetworkTransport.AppendEntries(id, addr, req, res)
	if err != nil || !res.Success || len(req.Entries) == 0 {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	f, last := h.followers[id], req.Entries[len(req.Entries)-1]
	if f == nil {
		f = new(follower)
		h.followers[id] = f
	}
	f.addr, f.next = addr, *req
	f.next.Entries, f.next.PrevLogEntry, f.next.PrevLogTerm = nil, last.Index, last.Term
	h.send(id, f)
	return nil
}

// tell lets a follower, or all for "", know of the entry at index as soon as it has it.
func (h *herald) tell(name string, index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, f := range h.followers {
		if name == "" || name == string(id) {
			f.wanted = max(f.wanted, index)
			h.send(id, f)
		}
	}
}

// news returns what the follower may be told by a node whose last applied entry has that index and term.
func (f *follower) news(index, term uint64) (commit uint64, ok bool) {
	commit, knows := min(index, f.next.PrevLogEntry), f.next.LeaderCommitIndex
	return commit, term == f.next.Term && knows < f.wanted && knows < commit
}

// send needs the lock.
func (h *herald) send(id raft.ServerID, f *follower) {
	s := h.n.State()
	commit, ok := f.news(s.Index, s.Term)
	if !ok || f.sending || h.n.lead.Load() == nil {
		return
	}
	f.next.LeaderCommitIndex = commit
	req, addr := f.next, f.addr
	f.sending = h.n.background.start(func() {
		_ = h.NetworkTransport.AppendEntries(id, addr, &req, new(raft.AppendEntriesResponse))
		h.mu.Lock()
		defer h.mu.Unlock()
		f.sending = false
		h.send(id, f)
	})
}
