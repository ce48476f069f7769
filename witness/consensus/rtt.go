package consensus

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// keptRTTs is how many round trips to each witness are looked at: with one every
// two seconds, those of half a minute.
const keptRTTs = 15

// rttWindow remembers how long the latest hellos took. The shortest one is what the
// network costs; the others were held up by a busy machine.
type rttWindow struct {
	mu sync.Mutex
	m  map[string][]time.Duration
}

func (t *rttWindow) observe(name string, d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.m == nil {
		t.m = map[string][]time.Duration{}
	}
	kept := append(t.m[name], d)
	t.m[name] = kept[max(0, len(kept)-keptRTTs):]
}

func (t *rttWindow) shortest() map[string]time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make(map[string]time.Duration, len(t.m))
	for name, kept := range t.m {
		out[name] = slices.Min(kept)
	}
	return out
}

// forget drops the witnesses that keep does not name.
func (t *rttWindow) forget(keep func(name string) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.m, func(name string, _ []time.Duration) bool { return !keep(name) })
}
