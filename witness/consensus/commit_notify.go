package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// commitNotifier is a Raft transport that tells followers immediately that an entry is committed.
// hashicorp/raft leaves that to its next message, which takes 50 to 100 ms on an idle cluster, and
// a follower cannot respond to its client until then.
//
// A notification is the message that Raft would send later: an AppendEntries request without
// entries, positioned after the last entry that the follower has acknowledged in this term (Raft
// paper, figure 2). Its commit index covers only entries that this node has applied, up to an entry
// of that same term, so the follower has the same entries. Responses are ignored, and a lost
// notification only causes a delay.
type commitNotifier struct {
	// The concrete type is embedded, because embedding raft.Transport would silently disable
	// pre-vote.
	*raft.NetworkTransport
	node *Node

	mu        sync.Mutex
	followers map[raft.ServerID]*followerProgress
}

// followerProgress records which entries a follower has acknowledged, and which commit index it has
// been sent.
type followerProgress struct {
	addr raft.ServerAddress
	// next is positioned after the last acknowledged entry, and has the commit index that the
	// follower knows.
	next         raft.AppendEntriesRequest
	awaitedIndex uint64 // awaitedIndex is the highest index that a client may be waiting for on the follower.
	sending      bool   // sending is set while a notification is in flight. Later commits share the next one.
}

// AppendEntries implements raft.Transport. It also records when the follower responded and which
// entries it has acknowledged, and sends a notification if one is due.
func (h *commitNotifier) AppendEntries(
	id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, res *raft.AppendEntriesResponse,
) error {
	err := h.NetworkTransport.AppendEntries(id, addr, req, res)
	if err == nil {
		h.node.peers.update(string(id), func(p *peerInfo) { p.lastAppendResponse = time.Now() })
	}
	// Only a successful append proves that the follower's log matches ours up to its last entry
	// (log matching, Raft thesis 3.5). The heartbeats of hashicorp/raft name no entry.
	if err != nil || !res.Success || len(req.Entries) == 0 {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	follower, last := h.followers[id], req.Entries[len(req.Entries)-1]
	if follower == nil {
		follower = new(followerProgress)
		h.followers[id] = follower
	}
	follower.addr = addr
	follower.next = *req
	follower.next.Entries = nil
	follower.next.PrevLogEntry = last.Index
	follower.next.PrevLogTerm = last.Term
	h.sendLocked(id, follower)
	return nil
}

// notifyCommit tells the named follower that the entry at index is committed, as soon as the
// follower has that entry. An empty name means all followers.
func (h *commitNotifier) notifyCommit(name string, index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, follower := range h.followers {
		if name == "" || name == string(id) {
			follower.awaitedIndex = max(follower.awaitedIndex, index)
			h.sendLocked(id, follower)
		}
	}
}

// nextCommit returns the commit index that may be sent to the follower, given the index and the
// term of the last entry that this node has applied. ok is false if the follower's acknowledgement
// is from another term, or if the follower needs no notification.
func (f *followerProgress) nextCommit(index, term uint64) (commit uint64, ok bool) {
	// The commit index must never exceed the acknowledged entry. After that entry, the follower may
	// still have entries of an older leader, which it would then treat as committed.
	commit, knownCommit := min(index, f.next.PrevLogEntry), f.next.LeaderCommitIndex
	return commit, term == f.next.Term && knownCommit < f.awaitedIndex && knownCommit < commit
}

// sendLocked sends the follower a commit notification in the background, if one is due, none is in
// flight and this node is the leader. The caller must hold h.mu.
func (h *commitNotifier) sendLocked(id raft.ServerID, follower *followerProgress) {
	s := h.node.State()
	commit, ok := follower.nextCommit(s.Index, s.Term)
	if !ok || follower.sending || h.node.leadership.Load() == nil {
		return
	}
	follower.next.LeaderCommitIndex = commit
	req, addr := follower.next, follower.addr
	follower.sending = h.node.background.start(func() {
		_ = h.NetworkTransport.AppendEntries(id, addr, &req, new(raft.AppendEntriesResponse))
		h.mu.Lock()
		defer h.mu.Unlock()
		follower.sending = false
		h.sendLocked(id, follower)
	})
}
