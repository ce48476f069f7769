package condition

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"maps"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
)

// RPCMethod is the call between witnesses that [Reports.HandleRPC] answers.
const RPCMethod = "alert.own"

const (
	askEvery = 2 * time.Second
	maxOwn   = 50 // conditions in one report
)

// Collector asks all witnesses what only they know. Followers do so too, and keep the last word of one that falls silent, so that
// a new leader knows as much as the old one. The fields are set before Run.
type Collector struct {
	Node        witness.Node
	LocalStatus func() LocalStatus

	mu     sync.Mutex
	said   map[string][]alert.Condition // replaced, never changed
	hashes map[string][]byte
}

// HandleRPC gives the conditions of this witness, or nothing to whoever shows their hash.
func (r *Collector) HandleRPC(_ context.Context, _ string, known []byte) ([]byte, error) {
	all := new(r.LocalStatus()).Conditions(time.Now())
	raw, err := json.Marshal(all[:min(len(all), maxOwn)])
	if sum := sha256.Sum256(raw); bytes.Equal(sum[:], known) {
		return nil, nil
	}
	return raw, err
}

// Run asks until ctx ends.
func (r *Collector) Run(ctx context.Context) error {
	tick := time.NewTicker(askEvery)
	defer tick.Stop()
	for {
		var wg panics.Jobs
		v := r.Node.View()
		for _, names := range [][]string{v.Voters, v.NonVoters} {
			for _, name := range names {
				wg.Go(func() { r.Refresh(ctx, name) })
			}
		}
		wg.Wait()
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// Refresh renews the report of one witness, which may be this one. Without an answer the last one stays.
func (r *Collector) Refresh(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, askEvery)
	defer cancel()
	r.mu.Lock()
	known := r.hashes[name]
	r.mu.Unlock()
	var said []alert.Condition
	raw, err := r.Node.Call(ctx, name, RPCMethod, known)
	if err != nil || len(raw) == 0 || json.Unmarshal(raw, &said) != nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.said = maps.Clone(r.said); r.said == nil {
		r.said, r.hashes = map[string][]alert.Condition{}, map[string][]byte{}
	}
	sum := sha256.Sum256(raw)
	r.said[name], r.hashes[name] = said, sum[:]
}

// Reports returns the last report of each witness that has given one. It must not be changed.
func (r *Collector) Reports() map[string][]alert.Condition {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.said
}
