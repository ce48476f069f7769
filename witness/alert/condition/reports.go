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
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
)

// RPCMethod names the call between witnesses that [Collector.HandleRPC] serves.
const RPCMethod = "alert.own"

const (
	refreshInterval       = 2 * time.Second
	maxReportedConditions = 50 // maxReportedConditions limits the conditions in the report of one witness.
)

// Collector fetches from all witnesses the conditions that only they can detect. Followers do this
// too, and keep the last report of a witness that becomes unreachable, so that a new Raft leader
// knows as much as the old one. The exported fields must be set before Run is called.
type Collector struct {
	Node        witness.Node
	LocalStatus func() LocalStatus

	mu sync.Mutex
	// reports holds the last report of each witness. The map is replaced, never modified.
	reports map[string][]alert.Condition
	// hashes holds the SHA-256 hash of each encoded report.
	hashes map[string][]byte
}

// HandleRPC serves [RPCMethod], and returns the local conditions of this witness as JSON. The
// response is empty if the request is the SHA-256 hash of that JSON, which means that the caller is
// up to date.
func (r *Collector) HandleRPC(_ context.Context, _ string, knownHash []byte) ([]byte, error) {
	all := new(r.LocalStatus()).Conditions(time.Now())
	raw, err := json.Marshal(all[:min(len(all), maxReportedConditions)])
	if sum := sha256.Sum256(raw); bytes.Equal(sum[:], knownHash) {
		return nil, nil
	}
	return raw, err
}

// Run refreshes the reports of all witnesses periodically, until ctx is canceled.
func (r *Collector) Run(ctx context.Context) error {
	ticker := tick.NewTicker(refreshInterval)
	defer ticker.Stop()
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
		case <-ticker.C:
		}
	}
}

// Refresh fetches the report of the named witness, which may be this one. If the call fails or
// nothing has changed, the previous report is kept.
func (r *Collector) Refresh(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, refreshInterval)
	defer cancel()
	r.mu.Lock()
	knownHash := r.hashes[name]
	r.mu.Unlock()
	var reported []alert.Condition
	raw, err := r.Node.Call(ctx, name, RPCMethod, knownHash)
	if err != nil || len(raw) == 0 || json.Unmarshal(raw, &reported) != nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reports = maps.Clone(r.reports)
	if r.reports == nil {
		r.reports = map[string][]alert.Condition{}
		r.hashes = map[string][]byte{}
	}
	sum := sha256.Sum256(raw)
	r.reports[name] = reported
	r.hashes[name] = sum[:]
}

// Reports returns the last report of each witness that has given one. The caller must not modify
// the result.
func (r *Collector) Reports() map[string][]alert.Condition {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reports
}
