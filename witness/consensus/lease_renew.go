package consensus

import (
	"cmp"
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/entry"
)

// Renewals that arrive within renewalBatchWindow share one message to the leader and one
// verification of its leadership. With thousands of leases, those would otherwise be most of the
// cost. A single renewal after an idle period is sent without delay.
const (
	renewalBatchWindow = 20 * time.Millisecond
	maxRenewals        = 2000
)

// renewalBatcher collects lease renewals into batches.
type renewalBatcher struct {
	mu   sync.Mutex
	next *renewalBatch // next is the batch that still accepts IDs, or nil.
	last time.Time     // last is when the previous batch was sent.
}

// renewalBatch holds the lease IDs of one message. response and err may be read once done is
// closed.
type renewalBatch struct {
	ids      []int64
	done     chan struct{}
	response renewalResponse
	err      error
}

// renewalResponse is the leader's response to a batch. TTLs are in seconds, in the order of the
// IDs.
type renewalResponse struct {
	TTLs  []int64 `json:"ttls"`
	Index uint64  `json:"index"` // Index is the read index, which the caller must apply before it returns.
}

// Renew combines [Node.KeepAlive] and [Node.Barrier]. It renews a lease, waits until the local
// state is current, and returns the TTL in seconds, or 0 if the lease is gone or dead. Concurrent
// calls share one request to the leader.
func (n *Node) Renew(ctx context.Context, id int64) (int64, error) {
	n.renewer.mu.Lock()
	batch := n.renewer.next
	if batch == nil || len(batch.ids) == maxRenewals {
		batch = &renewalBatch{done: make(chan struct{})}
		n.renewer.next = batch
		panics.AfterFunc(time.Until(n.renewer.last.Add(renewalBatchWindow)), func() { n.sendRenewals(batch) })
	}
	i := len(batch.ids)
	batch.ids = append(batch.ids, id)
	n.renewer.mu.Unlock()
	select {
	case <-batch.done:
	case <-ctx.Done():
		return 0, entry.ErrNoQuorum
	}
	if batch.err != nil {
		return 0, batch.err
	}
	if i >= len(batch.response.TTLs) {
		return 0, entry.ErrNoQuorum
	}
	return batch.response.TTLs[i], nil
}

// sendRenewals closes a batch to further IDs, has the leader renew its leases, and waits until the
// read index of the response is applied locally. It then wakes the callers of Renew.
func (n *Node) sendRenewals(batch *renewalBatch) {
	defer close(batch.done)
	n.renewer.mu.Lock()
	n.renewer.last = time.Now()
	if n.renewer.next == batch {
		n.renewer.next = nil
	}
	n.renewer.mu.Unlock()
	// The batch serves many callers, so it does not use the context of any one of them.
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	req, _ := json.Marshal(batch.ids)
	batch.err = n.runOnLeader(ctx, idempotent, methodRenew, req,
		func(ctx context.Context, lead *leadership) (err error) {
			batch.response, err = n.renewAll(ctx, lead, batch.ids)
			return err
		}, func(resp []byte) error { return json.Unmarshal(resp, &batch.response) })
	if batch.err == nil {
		batch.err = n.waitApplied(ctx, batch.response.Index)
	}
}

// renewAll renews many leases on the leader, with one shared verification of the leadership, and
// also returns the read index. A lease falls back to renewLease if its checkpoint must be reset, if
// an entry about it is being committed, or if the verification has become older than an election
// timeout. If any renewal fails, renewAll returns the first error.
func (n *Node) renewAll(ctx context.Context, lead *leadership, ids []int64) (out renewalResponse, err error) {
	if out.Index, err = n.lastCommittedCommandIndex(n.runningRaft()); err != nil {
		return out, err
	}
	start, err := n.verifyLeadership(ctx, lead)
	if err != nil {
		return out, err
	}
	out.TTLs = make([]int64, len(ids))
	errs := make([]error, len(ids))
	var slow panics.Group
	for i, id := range ids {
		if now := time.Now(); now.Sub(start) <= n.opts.ElectionTimeout {
			if renewal := lead.lessor.Renew(now, n.State(), id); renewal.CheckpointReset == nil && renewal.Wait == nil {
				out.TTLs[i] = renewal.TTL
				continue
			}
		}
		slow.Go(func() { out.TTLs[i], errs[i] = n.renewLease(ctx, lead, id) })
	}
	slow.Wait()
	if lead.ctx.Err() != nil {
		return out, errNotLeading
	}
	return out, cmp.Or(errs...)
}

// handleRenew serves a batch of renewals that a follower has forwarded.
func (n *Node) handleRenew(ctx context.Context, from string, req []byte) ([]byte, error) {
	var ids []int64
	if json.Unmarshal(req, &ids) != nil || len(ids) > maxRenewals {
		return nil, &entry.Error{
			Code: entry.CodeInvalid,
			Msg:  "another witness forwarded a malformed list of lease IDs",
		}
	}
	lead, err := n.awaitActiveLeadership(ctx)
	if err != nil {
		return nil, errNotExecuted
	}
	out, err := n.renewAll(ctx, lead, ids)
	if err != nil {
		return nil, err
	}
	// The follower has to apply the read index before it responds, so it is told of the commit at
	// once.
	n.commits.notifyCommit(from, out.Index)
	return json.Marshal(out)
}
