package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/witness/entry"
)

// maxBatches limits the number of event batches that wait for a slow listener.
const maxBatches = 4096

// eventQueue delivers events to a listener outside the goroutine of the state machine.
//
// A listener may write to a slow syslog server or disk. If the state machine waited for it, every
// renewal and vote would wait as well. Dropping events is safe, because they remain in the state,
// where readers can catch up by sequence number.
type eventQueue struct {
	handle  func(index uint64, evs []entry.Event, late bool)
	dropped prometheus.Counter

	mu    sync.Mutex
	queue []eventBatch
	more  chan struct{} // more signals that a batch was queued. Its capacity is 1.
}

func newEventQueue(dropped prometheus.Counter) *eventQueue {
	return &eventQueue{more: make(chan struct{}, 1), dropped: dropped}
}

// put queues a batch and never blocks. If the queue is full, it drops the oldest batch.
func (q *eventQueue) put(b eventBatch) {
	q.mu.Lock()
	if len(q.queue) >= maxBatches {
		q.queue = q.queue[1:]
		q.dropped.Inc()
	}
	q.queue = append(q.queue, b)
	q.mu.Unlock()
	select {
	case q.more <- struct{}{}:
	default:
	}
}

// run delivers batches until stop is closed, and then delivers the batches that are still queued.
func (q *eventQueue) run(stop <-chan struct{}) {
	for {
		q.deliverQueued()
		select {
		case <-q.more:
		case <-stop:
			q.deliverQueued()
			return
		}
	}
}

// deliverQueued passes batches to the listener until the queue is empty. Without a listener, it
// discards them.
func (q *eventQueue) deliverQueued() {
	for {
		q.mu.Lock()
		todo := q.queue
		q.queue = nil
		q.mu.Unlock()
		if len(todo) == 0 {
			return
		}
		if q.handle == nil {
			continue
		}
		for _, b := range todo {
			q.handle(b.index, b.events, b.late)
		}
	}
}

// lateAfter is the age at which a missed entry counts as late. It is longer than an election, after
// which every witness has to catch up a little.
const lateAfter = 10 * time.Second

// newLateEntryCheck returns a function that reports whether an entry is applied late, so that its
// events are not new. An entry is late if it was already in the log at startup, when the log ended
// at index last, or if it is older than lateAfter while this witness is catching up. A wrong wall
// clock therefore makes no entry late on a witness that is up to date.
func (n *Node) newLateEntryCheck(last uint64) func(*raft.Log, entry.Stamp) bool {
	var end raft.Log
	_ = n.stores.log.GetLog(last, &end) // An empty log leaves end at zero.
	return func(logEntry *raft.Log, stamp entry.Stamp) bool {
		// The term is compared too, because new entries may have replaced the uncommitted end of
		// the local log at the same indices.
		if logEntry.Index <= end.Index && logEntry.Term <= end.Term {
			return true
		}
		// The staleness is above 0 while the local state is not known to be current, which means
		// that this witness is catching up.
		return n.stateStaleness() > 0 && n.opts.wall().Sub(time.UnixMilli(stamp.Wall)).Abs() > lateAfter
	}
}
