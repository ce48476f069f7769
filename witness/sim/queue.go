package sim

import "time"

// actor is a simulated process that can be paused, killed and started again. Each kill starts a new
// incarnation. Events of an earlier incarnation are discarded, and those of a paused actor wait
// until it resumes.
type actor struct {
	incarnation int
	down        bool
	paused      bool
	waiting     []event
}

// event is a function that runs at a simulated time.
type event struct {
	at          time.Duration
	seq         uint64
	actor       *actor // It is nil for an event that belongs to no process.
	incarnation int
	fn          func()
}

// toTime converts a simulated time for components that use time.Time.
func toTime(at time.Duration) time.Time { return time.Unix(0, int64(at)) }

// schedule runs fn after the simulated duration d. If owner is not nil, the event belongs to the
// current incarnation of that process, and is discarded if the process is killed.
func (w *world) schedule(d time.Duration, owner *actor, fn func()) {
	w.seq++
	ev := event{at: w.now + d, seq: w.seq, actor: owner, fn: fn}
	if owner != nil {
		ev.incarnation = owner.incarnation
	}
	w.queue.push(ev)
}

func (a *actor) isRunning() bool { return !a.down && !a.paused }

// kill stops the process, and invalidates all of its scheduled events.
func (a *actor) kill() {
	a.incarnation++
	a.down = true
	a.paused = false
	a.waiting = nil
}

// resume ends the pause of an actor, and queues its waiting events again in their original order.
func (w *world) resume(a *actor) {
	if !a.paused {
		return
	}
	a.paused = false
	for _, ev := range a.waiting {
		ev.at = max(ev.at, w.now)
		w.queue.push(ev)
	}
	a.waiting = nil
}

// queue is a binary min-heap of events, ordered by time and then by the order of scheduling.
type queue struct{ heap []event }

func isEarlier(a, b *event) bool { return a.at < b.at || a.at == b.at && a.seq < b.seq }

func (q *queue) push(ev event) {
	i := len(q.heap)
	q.heap = append(q.heap, ev)
	for i > 0 {
		parent := (i - 1) / 2
		if !isEarlier(&ev, &q.heap[parent]) {
			break
		}
		q.heap[i] = q.heap[parent]
		i = parent
	}
	q.heap[i] = ev
}

// pop removes and returns the earliest event. It returns false if the queue is empty.
func (q *queue) pop() (event, bool) {
	if len(q.heap) == 0 {
		return event{}, false
	}
	top := q.heap[0]
	// Earlier children move up, until the free position is the right one for the last event.
	last := len(q.heap) - 1
	free := 0
	for child := 1; child < last; child = 2*free + 1 {
		if child+1 < last && isEarlier(&q.heap[child+1], &q.heap[child]) {
			child++
		}
		if !isEarlier(&q.heap[child], &q.heap[last]) {
			break
		}
		q.heap[free] = q.heap[child]
		free = child
	}
	q.heap[free] = q.heap[last]
	q.heap[last] = event{}
	q.heap = q.heap[:last]
	return top, true
}
