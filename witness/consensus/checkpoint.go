package consensus

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/consensus/lessor"
)

// commitCheckpoints commits the remaining TTLs of leases that are not being renewed. The next
// leader continues from these checkpoints instead of restarting the full TTL, so frequent elections
// cannot keep a lease alive forever. Renewals of these leases wait until it returns.
func (n *Node) commitCheckpoints(lead *leadership, raftNode *raft.Raft, checkpoints []cluster.RemainingTTL) {
	defer lead.lessor.FinishCheckpoints(checkpoints)
	cmd := cluster.LeaseCheckpoint{Remaining: checkpoints, Term: lead.term}
	// There is no timeout, because the outcome must be known first: a renewal may only be
	// acknowledged after a reset that follows this entry in the log.
	if _, err := n.commitCommand(lead.ctx, lead, raftNode, cmd); err != nil {
		n.opts.Log.Warn("cannot save the remaining lease TTLs. The next Raft leader may take longer to start a "+
			"failover",
			"leases", len(checkpoints), "err", backgroundCause(err))
		return
	}
	n.metrics.checkpoints.Add(float64(len(checkpoints)))
}

// checkpointResetter batches the resets of lease checkpoints. All resets that are requested while
// one entry is being committed share the next entry.
type checkpointResetter struct {
	mu      sync.Mutex
	next    *checkpointResetBatch
	running bool
}

// checkpointResetBatch holds the resets of one log entry. err may be read once done is closed.
type checkpointResetBatch struct {
	resets []lessor.CheckpointReset
	done   chan struct{}
	err    error
}

// resetCheckpoints cancels the checkpoints of leases that are being renewed, and returns nil once
// the resets are committed. The renewals must not be acknowledged earlier, or the next leader would
// count down from the checkpoints and expire the leases early.
func (n *Node) resetCheckpoints(ctx context.Context, lead *leadership, resets []lessor.CheckpointReset) error {
	if len(resets) == 0 {
		return nil
	}
	resetter := &lead.resetter
	resetter.mu.Lock()
	if resetter.next == nil {
		resetter.next = &checkpointResetBatch{done: make(chan struct{})}
	}
	batch := resetter.next
	batch.resets = append(batch.resets, resets...)
	if !resetter.running {
		if !n.background.start(func() { n.commitCheckpointResets(lead) }) {
			resetter.mu.Unlock()
			return errNotLeading
		}
		resetter.running = true
	}
	resetter.mu.Unlock()
	select {
	case <-batch.done:
		return batch.err
	case <-ctx.Done():
		return errNotLeading
	}
}

// commitCheckpointResets commits one entry for each batch of resets, until no batch is waiting.
func (n *Node) commitCheckpointResets(lead *leadership) {
	resetter := &lead.resetter
	for {
		resetter.mu.Lock()
		batch := resetter.next
		resetter.next = nil
		if batch == nil {
			resetter.running = false
			resetter.mu.Unlock()
			return
		}
		resetter.mu.Unlock()
		cmd := cluster.LeaseCheckpoint{Term: lead.term}
		for _, reset := range batch.resets {
			cmd.Remaining = append(cmd.Remaining, reset.RemainingTTL)
		}
		if _, err := n.commitCommand(lead.ctx, lead, n.runningRaft(), cmd); err != nil {
			batch.err = errNotLeading
		} else {
			lead.lessor.FinishCheckpointResets(batch.resets)
		}
		close(batch.done)
	}
}
