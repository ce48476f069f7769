package consensus

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/entry"
)

// trackFreshness runs until ctx ends, and keeps n.freshAt at the last moment at which the local
// state was known to be current.
//
// Contact with a leader is not enough for that. After a start or a partition, the leader's
// heartbeats arrive before the entries that were committed in the meantime. Until those are
// applied, the state is outdated, or even empty. After each loss of contact, the node therefore
// asks the leader for its read index, and counts as current only when it has applied that index.
func (n *Node) trackFreshness(ctx context.Context) {
	caughtUp, wasLeader := false, false
	var lastContact time.Time
	for n.awaitFreshnessCheck(ctx, caughtUp || wasLeader) {
		isLeader := n.IsLeader()
		if isLeader || wasLeader {
			// A leader's state is current as of its last leadership verification. That time must be
			// kept beyond the leadership, because Raft counts stepping down as a contact, however
			// long the leader was isolated or paused.
			n.freshAt.Store(n.verifiedAt.Load())
			caughtUp = false
		}
		if wasLeader = isLeader; isLeader {
			continue
		}
		if n.rewindFreshnessIfElected() {
			caughtUp = false
			continue
		}
		// The second condition detects a gap that ended since the last check, or a pause of this
		// process. The contact is recent again then, although entries were missed.
		if n.leaderContactAge() > n.opts.ElectionTimeout || time.Since(lastContact) > n.opts.ElectionTimeout {
			caughtUp = false
		}
		lastContact = n.runningRaft().LastContact()
		// The time is taken before the barrier, which only covers what was committed before its
		// call.
		began := time.Now()
		if !caughtUp {
			caughtUp = n.catchUp(ctx)
		}
		if caughtUp {
			n.freshAt.Store(&began)
		}
	}
}

// rewindFreshnessIfElected reports whether this node has won an election, but is not the active
// leader yet. If so, it moves n.freshAt back to the last contact before the election. The node may
// step down without ever becoming active, and Raft then overwrites the time of that contact.
func (n *Node) rewindFreshnessIfElected() bool {
	raftNode := n.runningRaft()
	contact := raftNode.LastContact() // This is read first, in case the node steps down now.
	if raftNode.State() != raft.Leader || !n.InService() {
		return false
	}
	if freshAt := n.freshAt.Load(); freshAt != nil && contact.Before(*freshAt) {
		n.freshAt.Store(&contact)
	}
	return true
}

// catchUp waits, for at most one election timeout, until the local state contains everything that
// was committed before the call. It reports whether that succeeded.
func (n *Node) catchUp(ctx context.Context) bool {
	if _, leader := n.runningRaft().LeaderWithID(); leader == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, n.opts.ElectionTimeout)
	defer cancel()
	return n.Barrier(ctx) == nil
}

// awaitFreshnessCheck waits until trackFreshness should check again, which is soon unless the state
// is current. It returns false when ctx ends.
func (n *Node) awaitFreshnessCheck(ctx context.Context, isCurrent bool) bool {
	if isCurrent {
		select {
		case <-tick.After(n.idleInterval()):
			return ctx.Err() == nil
		case <-n.leaderBelief.Load().ctx.Done():
		case <-ctx.Done():
		}
	}
	return tick.Sleep(ctx, n.idleInterval()/4)
}

// idleInterval returns the time between two checks of the contact while all is well.
func (n *Node) idleInterval() time.Duration {
	return min(n.opts.HeartbeatTimeout/5, 200*time.Millisecond)
}

// stateStaleness returns how long ago the local state was last known to be current. It returns 0 if
// that was within one election timeout, which is the normal case, and the constant never if the
// state has not been current since the start.
func (n *Node) stateStaleness() time.Duration {
	t := n.freshAt.Load()
	if t == nil {
		return never
	}
	if age := time.Since(*t); age > n.opts.ElectionTimeout {
		return age
	}
	return 0
}

// leaderContactAge returns how long ago this node last heard from a leader other than itself. It
// returns the constant never if there was no contact, or if the witness is out of service.
func (n *Node) leaderContactAge() time.Duration {
	raftNode := n.runningRaft()
	if raftNode == nil || !n.InService() {
		return never
	}
	if t := raftNode.LastContact(); !t.IsZero() {
		return time.Since(t)
	}
	return never
}

// IsReplaying reports whether the state has not been current since this witness started. Such a
// state can be much older than what the witness knew before its restart, because the log after the
// last snapshot is applied only when a leader confirms it.
func (n *Node) IsReplaying() bool { return n.freshAt.Load() == nil && !n.IsLeader() }

// CheckReplayed returns nil if the local state can be used to authenticate clients. It returns a
// no-quorum error if a part of the log that this witness has not applied since its start may define
// principals. Until that part is applied, a state without principals does not show that access
// control is off.
//
// If there is a leader, CheckReplayed waits until the log is applied. Otherwise it searches the
// local log, so that a witness that never had principals can still report its problems.
func (n *Node) CheckReplayed(ctx context.Context) error {
	if n.freshAt.Load() != nil {
		return nil
	}
	if leader, _ := n.Leader(); leader != "" {
		return n.Barrier(ctx)
	}
	if n.mayHavePrincipals() {
		return &entry.Error{
			Code: entry.CodeNoQuorum,
			Msg: "this witness cannot authenticate clients until it reaches a quorum. " +
				"Start the witnesses that are down",
		}
	}
	return nil
}

// logMayDefinePrincipal reports whether an unapplied entry of the local log, committed or not, may
// define a principal.
//
// The byte search can give false positives, and an unreadable log also counts as true. Both errors
// only lock users out for a while, whereas a false negative would admit any client.
func (n *Node) logMayDefinePrincipal() bool {
	// The quoted name matches the command itself, and also the command inside an attribution
	// wrapper.
	kind := []byte(strconv.Quote(witness.CommandName(access.SetPrincipal{})))
	last, err := n.cache.LastIndex()
	for i := last; err == nil && i > n.State().Index; i-- {
		var e raft.Log
		if err = n.cache.GetLog(i, &e); bytes.Contains(e.Data, kind) {
			return true
		}
	}
	return err != nil && !errors.Is(err, raft.ErrLogNotFound)
}
