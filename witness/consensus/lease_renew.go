package consensus

import (
	"context"
	"encoding/json"
	"slices"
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

// Renew combines [Node.KeepAlive] and [Node.Barrier]. It renews between 1 and 2,000 leases, waits
// until the local state is current, and returns their TTLs in seconds, in the order of ids. The TTL
// is 0 if a lease is gone or dead. Concurrent calls share one request to the leader.
func (n *Node) Renew(ctx context.Context, ids ...int64) ([]int64, error) {
	n.renewer.mu.Lock()
	batch := n.renewer.next
	if batch == nil || len(batch.ids)+len(ids) > maxRenewals {
		batch = &renewalBatch{done: make(chan struct{})}
		n.renewer.next = batch
		panics.AfterFunc(time.Until(n.renewer.last.Add(renewalBatchWindow)), func() { n.sendRenewals(batch) })
	}
	start, end := len(batch.ids), len(batch.ids)+len(ids)
	batch.ids = append(batch.ids, ids...)
	n.renewer.mu.Unlock()
	select {
	case <-batch.done:
	case <-ctx.Done():
		return nil, entry.ErrNoQuorum
	}
	if batch.err != nil {
		return nil, batch.err
	}
	if end > len(batch.response.TTLs) {
		return nil, entry.ErrNoQuorum
	}
	return batch.response.TTLs[start:end:end], nil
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

// renewAll renews many leases on the leader, and also returns the read index.
func (n *Node) renewAll(ctx context.Context, lead *leadership, ids []int64) (out renewalResponse, err error) {
	if out.Index, err = n.lastCommittedCommandIndex(n.runningRaft()); err != nil {
		return out, err
	}
	isBehind := n.State().Index < out.Index
	// This verifies the leadership, which the read index requires too.
	out.TTLs, err = n.renewLeases(ctx, lead, ids)
	if isBehind && slices.Contains(out.TTLs, 0) {
		// A lease may be missing only because this leader has not applied its grant yet. A follower may
		// have applied it, and shown the lease to the client.
		if err = n.waitApplied(ctx, out.Index); err == nil {
			out.TTLs, err = n.renewLeases(ctx, lead, ids)
		}
	}
	return out, err
}

// handleRenew serves a batch of renewals that a follower has forwarded.
func (n *Node) handleRenew(ctx context.Context, from string, req []byte) ([]byte, error) {
	var ids []int64
	if json.Unmarshal(req, &ids) != nil || len(ids) == 0 || len(ids) > maxRenewals {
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
