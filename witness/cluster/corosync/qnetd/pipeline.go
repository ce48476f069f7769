package qnetd

import (
	"context"
	"errors"
	"time"

	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/entry"
)

// Bounds of what waits for the log.
const (
	batchMax = 256  // messages in one entry
	queueMax = 8192 // messages that wait; a client that adds more is cut off
	// Well within the 30 s for which corosync waits for a vote, so that the client has
	// time to try another witness.
	answerMax   = 10 * time.Second      // an answer that takes longer is none: the client is cut off
	proposeMax  = 4 * time.Second       // for one attempt
	proposeWait = 50 * time.Millisecond // between two attempts
)

// pending is a message on its way through the log.
type pending struct {
	op    corosync.QnetdOp
	since time.Time                                            // when it was queued
	done  func(r corosync.QnetdReply, index uint64, err error) // must not block
}

// pipeline puts the messages of all clients of this witness into the log: those
// that come while an entry is on its way go together into the next.
//
// One entry is under way at a time. That keeps the order of each session, and when a
// switch fails under hundreds of clusters they share a few syncs of the disk.
type pipeline struct {
	s  *Server
	in chan *pending
}

var errBusy = errors.New("too many messages are waiting for the Raft log")

// put queues a message. Messages of one session keep their order.
//
// It never waits: the caller holds a lock of its session.
func (p *pipeline) put(op corosync.QnetdOp, done func(corosync.QnetdReply, uint64, error)) error {
	select {
	case p.in <- &pending{op: op, since: time.Now(), done: done}:
		return nil
	default:
		return errBusy
	}
}

func (p *pipeline) run(ctx context.Context) error {
	for {
		var batch []*pending
		select {
		case <-ctx.Done():
			return nil
		case first := <-p.in:
			batch = append(batch, first)
		}
		for len(batch) < batchMax && len(p.in) > 0 { // nobody else receives
			batch = append(batch, <-p.in)
		}
		p.commit(ctx, batch)
	}
}

// commit proposes a batch until its fate is known. Proposing it again is safe:
// messages are numbered, and none counts twice.
func (p *pipeline) commit(ctx context.Context, batch []*pending) {
	cmd := corosync.QnetdCmd{Owner: p.s.Node.Name(), Boot: p.s.boot, Ops: make([]corosync.QnetdOp, len(batch))}
	for i, m := range batch {
		cmd.Ops[i] = m.op
	}
	p.s.metrics.batch.Observe(float64(len(batch)))
	for {
		// The same entry each time. Newer messages wait, or they could overtake it.
		pctx, cancel := context.WithTimeout(ctx, proposeMax)
		start := time.Now()
		res, err := p.s.Node.Propose(pctx, cmd)
		cancel()
		// Answers come by position, one for each message.
		if err == nil && len(res.Qnetd) == len(batch) {
			p.s.metrics.commit.Observe(time.Since(start).Seconds())
			for i, m := range batch {
				m.done(res.Qnetd[i], res.Index, nil)
			}
			return
		}
		if err == nil {
			err = errors.New("the Raft log returned the wrong number of replies")
		}
		// Only the lack of a leader passes by itself. The entry may be committed after
		// all; the sessions end either way, and reconcile clears what is left of them.
		if ctx.Err() != nil || time.Since(batch[0].since) > answerMax || !errors.Is(err, entry.ErrNoQuorum) {
			p.s.Log.Warn("cannot commit qdevice messages to the Raft log; closing their connections", "messages",
				len(batch), "err", err)
			for _, m := range batch {
				m.done(corosync.QnetdReply{}, 0, err)
			}
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(proposeWait):
		}
	}
}
