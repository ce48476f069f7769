package qnetd

import (
	"context"
	"errors"
	"time"

	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/entry"
)

// These limits apply to messages that wait for the Raft log.
const (
	maxBatchSize      = 256  // maxBatchSize limits the messages in one log entry.
	maxQueuedMessages = 8192 // maxQueuedMessages limits the queue. A client that exceeds it is disconnected.
	// replyTimeout is how long a message may wait before its client is disconnected. It is well
	// within the 30 s for which corosync waits for a vote, so that the client has time to try
	// another witness.
	replyTimeout      = 10 * time.Second
	proposeTimeout    = 4 * time.Second       // proposeTimeout limits one attempt.
	proposeRetryDelay = 50 * time.Millisecond // proposeRetryDelay separates two attempts.
)

// pendingOp is a client message that waits to be committed to the Raft log.
type pendingOp struct {
	op       corosync.QnetdOp
	queuedAt time.Time
	done     func(r corosync.QnetdReply, index uint64, err error) // done must not block.
}

// pipeline commits the messages of all clients of this witness to the Raft log. Messages that
// arrive while one entry is in flight are batched into the next entry.
//
// Only one entry is in flight at a time, which preserves the order within each session. When a
// network switch failure affects hundreds of clusters, their messages also share a few disk syncs.
type pipeline struct {
	server *Server
	queue  chan *pendingOp
}

var errBusy = errors.New("the witness is overloaded. Too many messages from corosync-qdevice are waiting to be " +
	"processed")

// enqueueOp queues a message, or returns errBusy if the queue is full. It never blocks, because the
// caller holds a lock of its session. The messages of one session keep their order.
func (p *pipeline) enqueueOp(op corosync.QnetdOp, done func(corosync.QnetdReply, uint64, error)) error {
	select {
	case p.queue <- &pendingOp{op: op, queuedAt: time.Now(), done: done}:
		return nil
	default:
		return errBusy
	}
}

// run commits the queued messages in batches until ctx ends.
func (p *pipeline) run(ctx context.Context) error {
	for {
		var batch []*pendingOp
		select {
		case <-ctx.Done():
			return nil
		case first := <-p.queue:
			batch = append(batch, first)
		}
		// This cannot block, because there is no other receiver.
		for len(batch) < maxBatchSize && len(p.queue) > 0 {
			batch = append(batch, <-p.queue)
		}
		p.commitBatch(ctx, batch)
	}
}

// commitBatch proposes a batch, and passes each message's reply or the error to its callback. While
// there is no quorum, it retries for up to replyTimeout. Retrying is safe, because messages are
// numbered and none is applied twice.
func (p *pipeline) commitBatch(ctx context.Context, batch []*pendingOp) {
	cmd := corosync.QnetdCmd{
		Owner: p.server.Node.Name(),
		Boot:  p.server.boot,
		Ops:   make([]corosync.QnetdOp, len(batch)),
	}
	for i, pending := range batch {
		cmd.Ops[i] = pending.op
	}
	p.server.metrics.batch.Observe(float64(len(batch)))
	for {
		// Every attempt proposes the same entry. Newer messages wait, so that they cannot overtake
		// it.
		pctx, cancel := context.WithTimeout(ctx, proposeTimeout)
		start := time.Now()
		res, err := p.server.Node.Propose(pctx, cmd)
		cancel()
		// The replies are in the order of the messages.
		if err == nil && len(res.Qnetd) == len(batch) {
			p.server.metrics.commit.Observe(time.Since(start).Seconds())
			for i, pending := range batch {
				pending.done(res.Qnetd[i], res.Index, nil)
			}
			return
		}
		if err == nil {
			err = errors.New("internal error: the number of replies does not match the number of qdevice messages. " +
				"Report this as a bug")
		}
		// Only a missing leader is a temporary error. The entry may still be committed after a
		// failure. The connections end in either case, and runReconciler removes their sessions
		// from the state.
		if ctx.Err() != nil || time.Since(batch[0].queuedAt) > replyTimeout || !errors.Is(err, entry.ErrNoQuorum) {
			p.server.Log.Warn("disconnecting corosync-qdevice clients. Their messages could not be committed to the "+
				"Raft log", "messages",
				len(batch), "err", err)
			for _, pending := range batch {
				pending.done(corosync.QnetdReply{}, 0, err)
			}
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(proposeRetryDelay):
		}
	}
}
