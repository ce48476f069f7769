package condition

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"maps"
	"slices"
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
	longPollTime          = 15 * time.Second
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

// HandleRPC serves [RPCMethod], and returns the local conditions of this witness as JSON. The request
// is empty, or is the SHA-256 hash of the JSON that the caller has. If that hash is up to date, the
// call waits up to longPollTime for a change, and returns an empty response if there is none.
func (r *Collector) HandleRPC(ctx context.Context, _ string, knownHash []byte) ([]byte, error) {
	for started := time.Now(); ; {
		all := new(r.LocalStatus()).Conditions(time.Now())
		raw, err := json.Marshal(all[:min(len(all), maxReportedConditions)])
		if sum := sha256.Sum256(raw); !bytes.Equal(sum[:], knownHash) {
			return raw, err
		}
		if time.Since(started) >= longPollTime || !tick.Sleep(ctx, refreshInterval) {
			return nil, nil
		}
	}
}

// Run keeps the reports of all witnesses up to date, until ctx is canceled. It uses long polling,
// because the reports rarely change, and every call is traffic between the sites.
func (r *Collector) Run(ctx context.Context) error {
	var polls panics.Jobs
	defer polls.Wait()
	var pending sync.Map // The keys are the witnesses to which a call is in progress.
	for {
		v := r.Node.View()
		for _, name := range slices.Concat(v.Voters, v.NonVoters) {
			if _, isPending := pending.LoadOrStore(name, true); !isPending {
				polls.Go(func() {
					defer pending.Delete(name)
					r.awaitChange(ctx, name)
				})
			}
		}
		if !tick.Sleep(ctx, refreshInterval) {
			return nil
		}
	}
}

func (r *Collector) awaitChange(ctx context.Context, name string) {
	if name == r.Node.Name() {
		r.Refresh(ctx, name)
		return
	}
	r.mu.Lock()
	knownHash := r.hashes[name]
	r.mu.Unlock()
	r.fetchReport(ctx, name, knownHash, longPollTime+2*refreshInterval)
}

// Refresh fetches the report of the named witness now. That witness may be this one. If the call
// fails, the previous report is kept.
func (r *Collector) Refresh(ctx context.Context, name string) {
	r.fetchReport(ctx, name, nil, refreshInterval)
}

func (r *Collector) fetchReport(ctx context.Context, name string, knownHash []byte, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var reported []alert.Condition
	raw, err := r.Node.Call(ctx, name, RPCMethod, knownHash)
	if err != nil || len(raw) == 0 || json.Unmarshal(raw, &reported) != nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	sum := sha256.Sum256(raw)
	if bytes.Equal(sum[:], r.hashes[name]) {
		return
	}
	r.reports = maps.Clone(r.reports)
	if r.reports == nil {
		r.reports = map[string][]alert.Condition{}
		r.hashes = map[string][]byte{}
	}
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
