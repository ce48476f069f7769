package consensus

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/consensus/lessor"
)

// mark commits what is left of leases that nobody renews.
func (n *Node) mark(l *leadership, r *raft.Raft, rests []cluster.RemainingTTL) {
	defer l.lease.FinishCheckpoints(rests)
	// Not bounded in time: a renewal may only be answered by an entry behind this one.
	if _, err := n.append(l.ctx, l, r, cluster.LeaseCheckpoint{Remaining: rests, Term: l.term}); err != nil {
		n.opts.Log.Warn("cannot record the remaining TTL of leases that are not being renewed. "+
			"If the Raft leader changes, these leases may expire late", "leases", len(rests), "err", err)
		return
	}
	n.metrics.marks.Add(float64(len(rests)))
}

// unmarker takes marks back, many in one entry: whoever asks while an entry is
// under way shares the next one.
type unmarker struct {
	mu      sync.Mutex
	next    *unmarking
	running bool
}

type unmarking struct {
	backs []lessor.CheckpointReset
	done  chan struct{}
	err   error
}

// unmark takes the mark of a lease back. It returns nil when that is committed.
func (n *Node) unmark(ctx context.Context, l *leadership, back lessor.CheckpointReset) error {
	u := &l.unmarker
	u.mu.Lock()
	if u.next == nil {
		u.next = &unmarking{done: make(chan struct{})}
	}
	batch := u.next
	batch.backs = append(batch.backs, back)
	if !u.running {
		if !n.background.start(func() { n.unmarkAll(l) }) {
			u.mu.Unlock()
			return errNotLeading
		}
		u.running = true
	}
	u.mu.Unlock()
	select {
	case <-batch.done:
		return batch.err
	case <-ctx.Done():
		return errNotLeading
	}
}

func (n *Node) unmarkAll(l *leadership) {
	u := &l.unmarker
	for {
		u.mu.Lock()
		batch := u.next
		u.next = nil
		if batch == nil {
			u.running = false
			u.mu.Unlock()
			return
		}
		u.mu.Unlock()
		cmd := cluster.LeaseCheckpoint{Term: l.term}
		for _, b := range batch.backs {
			cmd.Remaining = append(cmd.Remaining, b.RemainingTTL)
		}
		if _, err := n.append(l.ctx, l, n.rt(), cmd); err != nil {
			batch.err = errNotLeading
		} else {
			l.lease.FinishCheckpointResets(batch.backs)
		}
		close(batch.done)
	}
}
