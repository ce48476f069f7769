package raft

import (
	"slices"
	"sync"
	"time"
)

// keptTrips is how many round trips to each witness are looked at: with one every
// two seconds, those of half a minute.
const keptTrips = 15

// trips remembers how long the latest hellos took. The shortest one is what the
// network costs; the others were held up by a busy machine.
type trips struct {
	mu sync.Mutex
	m  map[string][]time.Duration
}

func (t *trips) took(name string, d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.m == nil {
		t.m = map[string][]time.Duration{}
	}
	kept := append(t.m[name], d)
	t.m[name] = kept[max(0, len(kept)-keptTrips):]
}

func (t *trips) shortest() map[string]time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make(map[string]time.Duration, len(t.m))
	for name, kept := range t.m {
		out[name] = slices.Min(kept)
	}
	return out
}

// forget drops the witnesses that keep does not name.
func (t *trips) forget(keep func(name string) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name := range t.m {
		if !keep(name) {
			delete(t.m, name)
		}
	}
}
