package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/witness/entry"
)

// maxBatches bounds the events that wait for a slow listener.
const maxBatches = 4096

// eventQueue carries events off the goroutine of the state machine.
//
// A listener may write to a slow syslog or disk. If the state machine waited for it, so
// would every renewal and vote; dropping is safe because the events stay in the state,
// where readers can catch up by their sequence numbers.
type eventQueue struct {
	handle  func(index uint64, evs []entry.Event, late bool)
	dropped prometheus.Counter

	mu    sync.Mutex
	queue []batch
	more  chan struct{} // capacity 1: something was queued
}

func newEventQueue(dropped prometheus.Counter) *eventQueue {
	return &eventQueue{more: make(chan struct{}, 1), dropped: dropped}
}

// put queues a batch and never blocks; the oldest goes when the queue is full.
func (q *eventQueue) put(b batch) {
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

// run delivers until stop is closed, and then what is still queued.
func (q *eventQueue) run(stop <-chan struct{}) {
	for {
		q.deliver()
		select {
		case <-q.more:
		case <-stop:
			q.deliver()
			return
		}
	}
}

func (q *eventQueue) deliver() {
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

// lateAfter is longer than an election, after which every witness has to catch up a little.
const lateAfter = 10 * time.Second

// lateness returns what says whether an entry is no news when it is applied: it was in the log at the
// start, which ended with last, or it was missed. A wrong clock makes nothing late for who is in touch.
func (n *Node) lateness(last uint64) func(*raft.Log, entry.Stamp) bool {
	var end raft.Log
	_ = n.stores.log.GetLog(last, &end) // an empty log has none
	return func(l *raft.Log, stamp entry.Stamp) bool {
		// The term matters: the unconfirmed end of the own log may have been replaced by
		// new entries at the same indices.
		return l.Index <= end.Index && l.Term <= end.Term ||
			n.staleness() > 0 && n.opts.wall().Sub(time.UnixMilli(stamp.Wall)).Abs() > lateAfter
	}
}
