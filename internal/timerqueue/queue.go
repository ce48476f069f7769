// Package timerqueue keeps when each of many things is due, so that a loop looks at those alone, and lets it wait.
package timerqueue

import (
	"container/heap"
	"time"
)

// Queue has one moment for each key. The zero value is empty; it is not safe for concurrent use.
type Queue[K comparable] struct {
	byKey map[K]*item[K]
	queue queue[K]
}

type item[K any] struct {
	key   K
	at    time.Time
	index int
}

// ScheduleBy makes a key due at that moment, unless it is due earlier already.
func (a *Queue[K]) ScheduleBy(key K, at time.Time) {
	if a.byKey == nil {
		a.byKey = map[K]*item[K]{}
	}
	if it := a.byKey[key]; it == nil {
		a.byKey[key] = &item[K]{key: key, at: at}
		heap.Push(&a.queue, a.byKey[key])
	} else if at.Before(it.at) {
		it.at = at
		heap.Fix(&a.queue, it.index)
	}
}

// Remove forgets a key.
func (a *Queue[K]) Remove(key K) {
	if it := a.byKey[key]; it != nil {
		heap.Remove(&a.queue, it.index)
		delete(a.byKey, key)
	}
}

// PopDue takes out the keys whose moment has come, the earliest first.
func (a *Queue[K]) PopDue(now time.Time) []K { return a.PopDueN(now, len(a.queue)) }

// PopDueN is Due for so many keys at most.
func (a *Queue[K]) PopDueN(now time.Time, most int) (keys []K) {
	for len(keys) < most && len(a.queue) > 0 && !a.queue[0].at.After(now) {
		keys = append(keys, a.queue[0].key)
		a.Remove(a.queue[0].key)
	}
	return keys
}

// UntilNext returns how long it is from now until the next key is due, or most if that is less.
func (a *Queue[K]) UntilNext(now time.Time, most time.Duration) time.Duration {
	if len(a.queue) == 0 {
		return most
	}
	return min(most, a.queue[0].at.Sub(now))
}

type queue[K any] []*item[K]

func (q queue[K]) Len() int           { return len(q) }
func (q queue[K]) Less(i, j int) bool { return q[i].at.Before(q[j].at) }

func (q queue[K]) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}

func (q *queue[K]) Push(x any) {
	it := x.(*item[K])
	it.index, *q = len(*q), append(*q, it)
}

func (q *queue[K]) Pop() any {
	last := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return last
}
