// Package timerqueue tracks the due times of many keys, so that a loop can process only the keys
// that are due, and sleep until the next one is.
package timerqueue

import (
	"container/heap"
	"time"
)

// Queue is a priority queue with one due time for each key. The zero value is an empty queue. It is
// not safe for concurrent use.
type Queue[K comparable] struct {
	byKey map[K]*item[K]
	queue itemHeap[K]
}

// maxIdleCapacity is the largest number of keys for which an empty queue keeps its memory.
const maxIdleCapacity = 1024

type item[K any] struct {
	key K
	at  time.Time
	// index is the position in the heap.
	index int
}

// ScheduleBy makes key due at the given time, unless it is already due earlier.
func (q *Queue[K]) ScheduleBy(key K, at time.Time) {
	if q.byKey == nil {
		q.byKey = map[K]*item[K]{}
	}
	if it := q.byKey[key]; it == nil {
		q.byKey[key] = &item[K]{key: key, at: at}
		heap.Push(&q.queue, q.byKey[key])
	} else if at.Before(it.at) {
		it.at = at
		heap.Fix(&q.queue, it.index)
	}
}

// Remove deletes key from the queue, if it is present.
func (q *Queue[K]) Remove(key K) {
	if it := q.byKey[key]; it != nil {
		heap.Remove(&q.queue, it.index)
		delete(q.byKey, key)
	}
	if len(q.queue) == 0 && cap(q.queue) > maxIdleCapacity {
		*q = Queue[K]{} // A map never shrinks, so one burst of keys would occupy memory forever.
	}
}

// PopDue removes and returns the keys that are due at now, the earliest first.
func (q *Queue[K]) PopDue(now time.Time) []K { return q.PopDueN(now, len(q.queue)) }

// PopDueN is like [Queue.PopDue], but removes at most limit keys.
func (q *Queue[K]) PopDueN(now time.Time, limit int) (keys []K) {
	for len(keys) < limit && len(q.queue) > 0 && !q.queue[0].at.After(now) {
		keys = append(keys, q.queue[0].key)
		q.Remove(q.queue[0].key)
	}
	return keys
}

// UntilNext returns the time from now until the next key is due, but at most limit. The result is
// negative if a key is overdue.
func (q *Queue[K]) UntilNext(now time.Time, limit time.Duration) time.Duration {
	if len(q.queue) == 0 {
		return limit
	}
	return min(limit, q.queue[0].at.Sub(now))
}

// itemHeap implements heap.Interface, with the earliest item first. It keeps the index of each item
// up to date.
type itemHeap[K any] []*item[K]

func (q itemHeap[K]) Len() int           { return len(q) }
func (q itemHeap[K]) Less(i, j int) bool { return q[i].at.Before(q[j].at) }

func (q itemHeap[K]) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}

func (q *itemHeap[K]) Push(x any) {
	it := x.(*item[K])
	it.index = len(*q)
	*q = append(*q, it)
}

func (q *itemHeap[K]) Pop() any {
	last := (*q)[len(*q)-1]
	(*q)[len(*q)-1] = nil
	*q = (*q)[:len(*q)-1]
	return last
}
