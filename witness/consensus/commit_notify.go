package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/tick"
)

const (
	// maxCommitDelay is how long the followers wait to learn of the last commit in a stream of
	// writes. It is also the pause before a failed replication request is repeated.
	maxCommitDelay = 50 * time.Millisecond
	// distantRoundTrip is the round-trip time from which a follower counts as distant.
	distantRoundTrip = 5 * time.Millisecond
	// maxSendFailures is the number of failed attempts after which a repeated request fails.
	maxSendFailures = 5
)

// commitNotifier is a Raft transport that tells followers immediately that an entry is committed.
// hashicorp/raft leaves that to an empty request, which it sends after every CommitTimeout. With
// the notifications, that timeout can be long. This keeps an idle cluster quiet, and on a WAN, a new
// entry rarely has to wait for the response to an empty request.
//
// A notification is the message that Raft would send later: an AppendEntries request without
// entries, positioned after an entry that the follower was sent in this term (Raft paper, figure
// 2). The follower rejects the request unless its log matches up to that entry. The commit index
// covers only entries that this node has applied, up to an entry of that same term. A lost or
// rejected notification only causes a delay.
type commitNotifier struct {
	raftTransport
	node *Node

	mu        sync.Mutex
	followers map[raft.ServerID]*followerProgress
	announced uint64    // announced is the highest index that all followers are to be told of.
	delaying  bool      // delaying is set while the timer of notifyCommitSoon is running.
	failedAt  time.Time // failedAt is when a replication request last failed.
}

// followerProgress records which entries a follower has, and which commit index it has been sent.
type followerProgress struct {
	addr raft.ServerAddress
	// next is positioned after the last entry that the follower is expected to have, and has the
	// commit index that the follower knows.
	next         raft.AppendEntriesRequest
	awaitedIndex uint64 // awaitedIndex is the highest index that a client may be waiting for on the follower.
	sending      bool   // sending is set while a notification is in flight. Later commits share the next one.
	failing      bool   // failing is set if the last request failed. It suspends the notifications.
	appends      uint64 // appends counts the successful replication requests.
}

// AppendEntries implements raft.Transport. It also records when the follower responded and which
// entries it has, and sends a notification if one is due.
func (h *commitNotifier) AppendEntries(
	id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, res *raft.AppendEntriesResponse,
) error {
	// A nearer follower can complete the majority long before a distant one responds. Waiting for
	// that response would cost the clients of the distant follower another round trip.
	if len(req.Entries) > 0 && h.node.rtts.shortestTo(string(id)) >= distantRoundTrip {
		h.mu.Lock()
		h.followerLocked(id).advance(addr, req)
		h.mu.Unlock()
	}
	err := h.send(id, addr, req, res)
	if err == nil {
		h.node.recordAppendResponse(string(id))
	}
	succeeded := err == nil && res.Success
	isHeartbeat := req.PrevLogEntry == 0 && len(req.Entries) == 0
	if err != nil && !isHeartbeat {
		h.awaitFollower(string(id))
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !isHeartbeat {
		h.scheduleNextRequestLocked(succeeded)
	}
	follower := h.followerLocked(id)
	follower.recordOutcome(succeeded)
	if succeeded && !isHeartbeat {
		follower.advance(addr, req)
		follower.appends++
	}
	h.sendLocked(id, follower)
	return err
}

// awaitFollower delays the error of a replication request until the follower responds to a
// heartbeat. hashicorp/raft doubles its pause after each error, up to 10 s. A witness that returns
// would receive no entries for that long, so the cluster could not survive another failure.
func (h *commitNotifier) awaitFollower(name string) {
	lead, failedAt := h.node.leadership.Load(), time.Now()
	for lead != nil && lead.transfers.Load() == 0 && h.node.isMember(name) {
		hasResponded := h.node.peers.get(name).lastAppendResponse.After(failedAt)
		if hasResponded || !tick.Sleep(lead.ctx, maxCommitDelay) {
			return
		}
	}
}

// send sends a request. If a request without entries gets no prompt response, send repeats it on
// another connection and uses the first response. Otherwise one connection that has stopped
// delivering packets would block all heartbeats until it times out, and cause an election.
func (h *commitNotifier) send(
	id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, res *raft.AppendEntriesResponse,
) error {
	lead := h.node.leadership.Load()
	if len(req.Entries) > 0 || lead == nil {
		return h.NetworkTransport.AppendEntries(id, addr, req, res)
	}
	type result struct {
		response raft.AppendEntriesResponse
		err      error
	}
	results := make(chan result, 2)
	request := *req // Raft reuses req while the slower attempt may still be running.
	attempt := func() {
		var r result
		r.err = panics.Try(func() error { return h.NetworkTransport.AppendEntries(id, addr, &request, &r.response) })
		results <- r
	}
	if !h.node.runOnWorker(lead, attempt) {
		return raft.ErrTransportShutdown
	}
	late := time.NewTicker(h.node.rtts.shortestTo(string(id)) + h.node.majorityTimeout()/10)
	defer late.Stop()
	for running, failures := 1, 0; ; {
		select {
		case r := <-results:
			running--
			failures++
			// The other attempt may still succeed, for example if no second connection can be opened.
			if r.err == nil || running == 0 || failures == maxSendFailures {
				*res = r.response
				return r.err
			}
		case <-late.C:
			if running < cap(results) && h.node.background.start(attempt) {
				running++
			}
		}
	}
}

// scheduleNextRequestLocked sets how long the calling goroutine of Raft waits for a new entry. Raft
// also uses that timeout before it repeats a failed request. All followers share the setting, so it
// stays short until the goroutine of a failed request has had time to read it. The caller must hold
// h.mu.
func (h *commitNotifier) scheduleNextRequestLocked(succeeded bool) {
	if !succeeded {
		h.failedAt = time.Now()
	}
	wait := h.node.opts.HeartbeatTimeout
	if time.Since(h.failedAt) < maxCommitDelay {
		wait = maxCommitDelay
	}
	h.node.raftConfig.setCommitTimeout(wait)
}

// followerLocked returns the record of a follower, and creates it if necessary. The caller must
// hold h.mu.
func (h *commitNotifier) followerLocked(id raft.ServerID) *followerProgress {
	if h.followers[id] == nil {
		h.followers[id] = &followerProgress{awaitedIndex: h.announced}
	}
	return h.followers[id]
}

// advance positions the next notification after the entries of req.
func (f *followerProgress) advance(addr raft.ServerAddress, req *raft.AppendEntriesRequest) {
	next := *req
	next.Entries = nil
	if len(req.Entries) > 0 {
		last := req.Entries[len(req.Entries)-1]
		next.PrevLogEntry = last.Index
		next.PrevLogTerm = last.Term
	}
	// A follower cannot commit entries that it does not have yet.
	next.LeaderCommitIndex = min(next.LeaderCommitIndex, next.PrevLogEntry)
	if f.next.Term == req.Term {
		next.LeaderCommitIndex = max(next.LeaderCommitIndex, f.next.LeaderCommitIndex)
	}
	f.addr = addr
	f.next = next
}

// recordOutcome records whether a request succeeded. After a failure, the commit index of the
// follower is unknown, because the follower may have restarted.
func (f *followerProgress) recordOutcome(succeeded bool) {
	f.failing = !succeeded
	if f.failing {
		f.next.LeaderCommitIndex = 0
	}
}

// notifyCommit tells the named follower that the entry at index is committed, as soon as the
// follower has that entry. An empty name means all followers.
func (h *commitNotifier) notifyCommit(name string, index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if name == "" {
		h.announced = max(h.announced, index)
	}
	for id, follower := range h.followers {
		if name == "" || name == string(id) {
			follower.awaitedIndex = max(follower.awaitedIndex, index)
			h.sendLocked(id, follower)
		}
	}
}

// notifyCommitSoon tells all followers of the applied entries within maxCommitDelay, unless a later
// request has done so by then.
func (h *commitNotifier) notifyCommitSoon() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.delaying || h.node.leadership.Load() == nil {
		return
	}
	h.delaying = true
	panics.AfterFunc(maxCommitDelay, func() {
		h.mu.Lock()
		h.delaying = false
		h.mu.Unlock()
		h.notifyCommit("", h.node.State().Index)
	})
}

// nextCommit returns the commit index that may be sent to the follower, given the index and the
// term of the last entry that this node has applied. ok is false if the follower's position is from
// another term, or if the follower needs no notification.
func (f *followerProgress) nextCommit(index, term uint64) (commit uint64, ok bool) {
	// The commit index must never exceed the entry that the follower checks. After that entry, the
	// follower may still have entries of an older leader, which it would then treat as committed.
	commit, knownCommit := min(index, f.next.PrevLogEntry), f.next.LeaderCommitIndex
	return commit, term == f.next.Term && knownCommit < f.awaitedIndex && knownCommit < commit
}

// sendLocked sends the follower a commit notification in the background, if one is due, none is in
// flight and this node is the leader. The caller must hold h.mu.
func (h *commitNotifier) sendLocked(id raft.ServerID, follower *followerProgress) {
	s := h.node.State()
	commit, isDue := follower.nextCommit(s.Index, s.Term)
	isReady := !follower.sending && !follower.failing
	if !isDue || !isReady || h.node.leadership.Load() == nil {
		return
	}
	follower.next.LeaderCommitIndex = commit
	req, addr, appends := follower.next, follower.addr, follower.appends
	follower.sending = h.node.background.start(func() {
		var res raft.AppendEntriesResponse
		err := h.send(id, addr, &req, &res)
		h.mu.Lock()
		defer h.mu.Unlock()
		follower.sending = false
		follower.recordOutcome(err == nil && res.Success)
		if follower.appends != appends {
			follower.failing = false // The notification may have overtaken an entry that has arrived since.
		}
		h.sendLocked(id, follower)
	})
}
