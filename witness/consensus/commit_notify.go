package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// commitNotifier tells followers at once that an entry is committed. hashicorp/raft leaves that to its next message, which on a
// quiet cluster is 50 to 100 ms away, and a follower cannot answer its client before.
//
// What it sends is what Raft would send then: AppendEntries without entries, behind the last entry that the follower has
// acknowledged in this term (the Raft paper, figure 2). It names only what this node has applied up to an entry of that
// very term, so the follower has the same entries. Answers are not used, and a message that is lost costs time only.
type commitNotifier struct {
	*raft.NetworkTransport // itself, not its interface: or pre-vote is silently off
	n                      *Node

	mu        sync.Mutex
	followers map[raft.ServerID]*followerProgress
}

// followerProgress is what one follower has acknowledged, and what it was told since.
type followerProgress struct {
	addr    raft.ServerAddress
	next    raft.AppendEntriesRequest // behind what it has, with the commit index that it knows
	wanted  uint64                    // index that somebody waits for
	sending bool                      // a message is under way; what is wanted meanwhile shares the next one
}

// AppendEntries implements raft.Transport, and notes how far the follower is.
func (h *commitNotifier) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, res *raft.AppendEntriesResponse) error {
	err := h.NetworkTransport.AppendEntries(id, addr, req, res)
	if err == nil {
		h.n.peers.update(string(id), func(p *peerInfo) { p.answered = time.Now() })
	}
	// Only a successful append proves that the follower's log matches ours up to its last
	// entry (log matching, thesis 3.5). Heartbeats of this library name no entry.
	if err != nil || !res.Success || len(req.Entries) == 0 {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	f, last := h.followers[id], req.Entries[len(req.Entries)-1]
	if f == nil {
		f = new(followerProgress)
		h.followers[id] = f
	}
	f.addr, f.next = addr, *req
	f.next.Entries, f.next.PrevLogEntry, f.next.PrevLogTerm = nil, last.Index, last.Term
	h.send(id, f)
	return nil
}

// notify lets a follower, or all for "", know of the entry at index as soon as it has it.
func (h *commitNotifier) notify(name string, index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, f := range h.followers {
		if name == "" || name == string(id) {
			f.wanted = max(f.wanted, index)
			h.send(id, f)
		}
	}
}

// nextCommit returns what the follower may be told by a node whose last applied entry has that index and term.
func (f *followerProgress) nextCommit(index, term uint64) (commit uint64, ok bool) {
	// Never beyond the acknowledged entry: behind it the follower may still have entries
	// of an older leader, which it would take for committed.
	commit, knows := min(index, f.next.PrevLogEntry), f.next.LeaderCommitIndex
	return commit, term == f.next.Term && knows < f.wanted && knows < commit
}

// send needs the lock.
func (h *commitNotifier) send(id raft.ServerID, f *followerProgress) {
	s := h.n.State()
	commit, ok := f.nextCommit(s.Index, s.Term)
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
