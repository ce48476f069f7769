package etcdapi

import (
	"context"
	"sync"

	"github.com/quorate/quorate/witness/kv"
)

// maxStem bounds the prefixes by which watches are found, and so the look-ups for one key.
const maxStem = 128

// watchIndex wakes the streams that a change may concern, and no others. The zero value is ready.
type watchIndex struct {
	mu      sync.Mutex
	rev     int64 // up to which changes were looked at
	byStem  map[string]map[*watch]*waker
	lengths [maxStem + 1]int // how many watches have a stem of each length
}

// waker is the part of a stream that the index knows.
type waker struct {
	wake  chan struct{} // holds one
	first int64         // revision that it was woken for; 0 = none. Under the lock of the index.
}

// stem is what all keys of a watch begin with.
func (w *watch) stem() string {
	n := len(w.lo)
	if w.hi != "" && w.hi != kv.PrefixEnd(w.lo) {
		for n = 0; w.hi != noEnd && n < min(len(w.lo), len(w.hi)) && w.lo[n] == w.hi[n]; {
			n++
		}
	}
	return w.lo[:min(n, maxStem)]
}

func (x *watchIndex) add(w *watch, k *waker) {
	x.mu.Lock()
	defer x.mu.Unlock()
	stem := w.stem()
	if x.byStem == nil {
		x.byStem = map[string]map[*watch]*waker{}
	}
	if x.byStem[stem] == nil {
		x.byStem[stem] = map[*watch]*waker{}
	}
	x.byStem[stem][w], w.indexed = k, x.rev
	x.lengths[len(stem)]++
}

func (x *watchIndex) remove(w *watch) {
	x.mu.Lock()
	defer x.mu.Unlock()
	stem := w.stem()
	if delete(x.byStem[stem], w); len(x.byStem[stem]) == 0 {
		delete(x.byStem, stem)
	}
	x.lengths[len(stem)]--
}

// skip moves watches past the revisions that had nothing for their stream: those may be compacted by now. The caller then
// has to catch up with a store that it fetches afterwards.
func (x *watchIndex) skip(k *waker, watches []*watch) {
	x.mu.Lock()
	next := x.rev + 1
	if k.first != 0 {
		next, k.first = k.first, 0
	}
	x.mu.Unlock()
	for _, w := range watches {
		if w.next > w.indexed { // of earlier revisions the index has told it nothing
			w.next = max(w.next, next)
		}
	}
}

// follow looks at each change until ctx ends.
func (x *watchIndex) follow(ctx context.Context, b Backend) error {
	for {
		changed := b.Changed() // before Store
		x.advance(b.Store())
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

func (x *watchIndex) advance(store *kv.Store) {
	x.mu.Lock()
	defer x.mu.Unlock()
	err := store.Events(x.rev+1, "\x00", noEnd, func(rev int64, evs []kv.Event) bool {
		for _, ev := range evs {
			for n := range min(len(ev.KV.Key), maxStem) + 1 {
				if x.lengths[n] > 0 {
					rouse(x.byStem[string(ev.KV.Key[:n])], rev)
				}
			}
		}
		return len(x.byStem) > 0
	})
	if err != nil { // compacted: nobody knows whom it concerned
		for _, watches := range x.byStem {
			rouse(watches, x.rev+1)
		}
	}
	x.rev = store.Revision()
}

func rouse(watches map[*watch]*waker, rev int64) {
	for _, k := range watches {
		if k.first == 0 {
			k.first = rev
		}
		select {
		case k.wake <- struct{}{}:
		default:
		}
	}
}
