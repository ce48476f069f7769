package etcdapi

import (
	"context"
	"sync"

	"github.com/quorate/quorate/witness/kv"
)

// maxIndexedPrefix bounds the length of the prefixes by which watches are indexed, and thus the
// number of lookups for one changed key.
const maxIndexedPrefix = 128

// watchIndex wakes only the watch streams that a change may affect. It indexes each watch by the
// common prefix of its keys. The zero value is ready to use.
type watchIndex struct {
	mu       sync.Mutex
	rev      int64 // rev is the last revision that the index has processed.
	byPrefix map[string]map[*watch]*waker
	lengths  [maxIndexedPrefix + 1]int // lengths counts the watches by the length of their prefix.
}

// waker is the part of a watch stream through which the index wakes that stream.
type waker struct {
	wake chan struct{} // wake has a buffer of one.
	// firstRev is the earliest revision for which the stream was woken since it last checked, or 0.
	// The mutex of the index protects it.
	firstRev int64
}

// commonPrefix returns a prefix with which all keys of the watch start. The prefix has at most
// maxIndexedPrefix bytes.
func (w *watch) commonPrefix() string {
	n := len(w.lo)
	isArbitraryRange := w.hi != "" && w.hi != kv.PrefixEnd(w.lo) // It is neither one key nor a prefix.
	if isArbitraryRange {
		n = 0
		for w.hi != noEnd && n < min(len(w.lo), len(w.hi)) && w.lo[n] == w.hi[n] {
			n++
		}
	}
	return w.lo[:min(n, maxIndexedPrefix)]
}

// addWatch registers a watch. From the next revision that the index processes, changes under the
// prefix of the watch wake streamWaker.
func (x *watchIndex) addWatch(w *watch, streamWaker *waker) {
	x.mu.Lock()
	defer x.mu.Unlock()
	prefix := w.commonPrefix()
	if x.byPrefix == nil {
		x.byPrefix = map[string]map[*watch]*waker{}
	}
	if x.byPrefix[prefix] == nil {
		x.byPrefix[prefix] = map[*watch]*waker{}
	}
	x.byPrefix[prefix][w] = streamWaker
	w.indexedRev = x.rev
	x.lengths[len(prefix)]++
}

// removeWatch unregisters a watch that was added with addWatch.
func (x *watchIndex) removeWatch(w *watch) {
	x.mu.Lock()
	defer x.mu.Unlock()
	prefix := w.commonPrefix()
	delete(x.byPrefix[prefix], w)
	if len(x.byPrefix[prefix]) == 0 {
		delete(x.byPrefix, prefix)
	}
	x.lengths[len(prefix)]--
}

// skipIrrelevantRevisions advances the watches of a stream past the revisions for which the stream
// was not woken. Those revisions may have been compacted, which would otherwise cancel an idle
// watch. The caller must then catch up with a store that it fetches after this call.
func (x *watchIndex) skipIrrelevantRevisions(streamWaker *waker, watches []*watch) {
	x.mu.Lock()
	next := x.rev + 1
	if streamWaker.firstRev != 0 {
		next = streamWaker.firstRev
		streamWaker.firstRev = 0
	}
	x.mu.Unlock()
	for _, w := range watches {
		// A watch needs the revisions from nextRev on. The index knows nothing about the revisions
		// up to indexedRev, when the watch was added, so a watch that still needs them is not
		// advanced.
		if w.nextRev > w.indexedRev {
			w.nextRev = max(w.nextRev, next)
		}
	}
}

// followChanges processes every change of the store until ctx ends.
func (x *watchIndex) followChanges(ctx context.Context, b Backend) error {
	for {
		changed := b.Changed() // Changed must be called before Store, or a change could be missed.
		x.advanceTo(b.Store())
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// advanceTo processes the events up to the revision of the store, and wakes each stream that has a
// watch on a prefix of a changed key.
func (x *watchIndex) advanceTo(store *kv.Store) {
	x.mu.Lock()
	defer x.mu.Unlock()
	err := store.Events(x.rev+1, "\x00", noEnd, func(rev int64, evs []kv.Event) bool {
		for _, ev := range evs {
			for n := range min(len(ev.KV.Key), maxIndexedPrefix) + 1 {
				if x.lengths[n] > 0 {
					wakeStreams(x.byPrefix[string(ev.KV.Key[:n])], rev)
				}
			}
		}
		return len(x.byPrefix) > 0
	})
	if err != nil { // The events were compacted, so any watch may be affected.
		for _, watches := range x.byPrefix {
			wakeStreams(watches, x.rev+1)
		}
	}
	x.rev = store.Revision()
}

// wakeStreams signals the streams of the watches without blocking. It records rev as the first
// relevant revision of each stream that has none yet.
func wakeStreams(watches map[*watch]*waker, rev int64) {
	for _, streamWaker := range watches {
		if streamWaker.firstRev == 0 {
			streamWaker.firstRev = rev
		}
		select {
		case streamWaker.wake <- struct{}{}:
		default:
		}
	}
}
