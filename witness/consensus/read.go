package consensus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/witness/entry"
)

// Barrier makes the next read linearizable. When it returns nil, [Node.State] includes every
// command whose effect any client could have seen before the call. A follower asks the leader which
// index to wait for. Barrier returns a no-quorum error if no leader can verify its leadership.
//
// This is the read index of the Raft thesis, section 6.4. It costs a round trip and writes nothing.
// Lease-based reads (6.4.1) would save the round trip, but would trust the clocks of machines that
// can be paused.
func (n *Node) Barrier(ctx context.Context) error {
	var index uint64
	err := n.runOnLeader(ctx, idempotent, methodReadIndex, nil, func(ctx context.Context, lead *leadership) error {
		var err error
		index, err = n.readIndex(ctx, lead)
		return err
	}, func(resp []byte) error { return json.Unmarshal(resp, &index) })
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return n.waitApplied(ctx, index)
}

// readIndex returns the index of the last command that was committed when the call began, after
// verifying that this node is still the leader.
func (n *Node) readIndex(ctx context.Context, lead *leadership) (uint64, error) {
	// The index is read before the verification. A node that is still the leader afterwards cannot
	// have missed an earlier commit.
	index, err := n.lastCommittedCommandIndex(n.runningRaft())
	if err != nil {
		return 0, err
	}
	if _, err := n.verifyLeadership(ctx, lead); err != nil {
		return 0, err
	}
	return index, nil
}

// lastCommittedCommandIndex returns the index of the newest command at or below Raft's commit
// index.
//
// The commit index itself cannot serve as the read index, because it may belong to an entry that is
// not a command, and the state only carries the index of its last command. The leader's applied
// index cannot serve either, because a follower may apply and expose an entry before the leader
// does.
func (n *Node) lastCommittedCommandIndex(raftNode *raft.Raft) (uint64, error) {
	for i := raftNode.CommitIndex(); i > n.State().Index; i-- {
		var e raft.Log
		err := n.cache.GetLog(i, &e)
		if errors.Is(err, raft.ErrLogNotFound) {
			break // The entry is covered by a snapshot, so it has been applied.
		}
		if err != nil {
			return 0, &entry.Error{
				Code: entry.CodeInternal,
				Msg:  fmt.Sprintf("cannot read Raft log entry %d: %v", i, err),
			}
		}
		if e.Type == raft.LogCommand {
			return i, nil
		}
	}
	return n.State().Index, nil
}

// handleReadIndex returns the read index to a follower, and notifies that follower of the commit so
// that it need not wait for the next Raft message.
func (n *Node) handleReadIndex(ctx context.Context, from string, _ []byte) ([]byte, error) {
	lead, err := n.awaitActiveLeadership(ctx)
	if err != nil {
		return nil, err
	}
	index, err := n.readIndex(ctx, lead)
	if err != nil {
		return nil, err
	}
	n.commits.notifyCommit(from, index)
	return json.Marshal(index)
}
