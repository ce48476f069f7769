package consensus

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// keptRTTs is the number of round-trip times that are kept for each witness. At one sample every
// two seconds, they cover half a minute.
const keptRTTs = 15

// rttWindow keeps the round-trip times of the latest hellos (periodic status messages) to each
// witness. The shortest time is the latency of the network. The longer ones include delays on a
// busy machine.
type rttWindow struct {
	mu      sync.Mutex
	samples map[string][]time.Duration
}

// addSample records a round-trip time to the named witness, and keeps only the latest keptRTTs
// samples.
func (t *rttWindow) addSample(name string, d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.samples == nil {
		t.samples = map[string][]time.Duration{}
	}
	kept := append(t.samples[name], d)
	t.samples[name] = kept[max(0, len(kept)-keptRTTs):]
}

// shortestByPeer returns the shortest recent round-trip time to each witness.
func (t *rttWindow) shortestByPeer() map[string]time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make(map[string]time.Duration, len(t.samples))
	for name, kept := range t.samples {
		out[name] = slices.Min(kept)
	}
	return out
}

// shortestTo returns the shortest recent round-trip time to the named witness, or 0 if there is none.
func (t *rttWindow) shortestTo(name string) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.samples[name]) == 0 {
		return 0
	}
	return slices.Min(t.samples[name])
}

// retainOnly deletes the samples of all witnesses for which keep returns false.
func (t *rttWindow) retainOnly(keep func(name string) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.samples, func(name string, _ []time.Duration) bool { return !keep(name) })
}
