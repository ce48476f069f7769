package httpapi

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery/drill"
)

// healthSnapshot is the part of an overview whose cost grows with the number of clusters. All
// readers share it, whatever their permissions and queries, so it must never be modified.
type healthSnapshot struct {
	state      *witness.State
	healths    []health.Health    // healths is sorted worst first, and then by name.
	conditions []*alert.Condition // conditions is sorted worst first.
	changing   []*cluster.Cluster // changing has the clusters with a failover or switchover in progress.
	// drills has the drill result to show for each cluster.
	drills map[string]*drill.Result
	// sites summarizes all sites. It evaluates every host, so it runs only on the first call.
	sites func() []adminapi.SiteSummary
}

// healthSnapshotMaxAge is how long a snapshot is reused while there is no new event. It cannot be
// tied to the log index, because Patroni writes all the time.
const healthSnapshotMaxAge = 500 * time.Millisecond

// healthSnapshotCache holds the latest snapshot, and the view from which it was computed.
type healthSnapshotCache struct {
	// mu is held while a snapshot is computed, so that concurrent requests wait and share it.
	mu        sync.Mutex
	latest    *healthSnapshot
	view      witness.View
	createdAt time.Time
}

// getHealthSnapshot returns the cached snapshot, or computes a new one if the cache is stale or
// refresh is set. The cache saves evaluating the health of all clusters for each request for the
// overview.
func (a *API) getHealthSnapshot(ctx context.Context, refresh bool) *healthSnapshot {
	cache := &a.healthCache
	cache.mu.Lock()
	defer cache.mu.Unlock()
	v := a.viewOf(a.backend.State())
	if refresh || cache.isStale(v) {
		cache.latest = a.newHealthSnapshot(ctx, v)
		cache.view, cache.createdAt = v, time.Now()
	}
	return cache.latest
}

// isStale reports whether the cached snapshot is missing or too old, or whether there has since
// been an event, a gain or loss of the quorum, or a change in the available or starved witnesses.
func (c *healthSnapshotCache) isStale(current witness.View) bool {
	if time.Since(c.createdAt) > healthSnapshotMaxAge {
		return true
	}
	hasNewEvents := c.view.State.LastEventSeq() != current.State.LastEventSeq()
	hasQuorumChanged := (c.view.NoQuorumFor > 0) != (current.NoQuorumFor > 0)
	hasSameWitnesses := slices.Equal(c.view.Available(), current.Available()) &&
		c.view.Starvation.Equal(current.Starvation)
	return hasNewEvents || hasQuorumChanged || !hasSameWitnesses
}

// newHealthSnapshot evaluates the health of all clusters and the current problems, and selects the
// drill result to show for each cluster.
func (a *API) newHealthSnapshot(ctx context.Context, v witness.View) *healthSnapshot {
	out := &healthSnapshot{state: v.State, drills: map[string]*drill.Result{}}
	var conditions []alert.Condition
	if a.opts.EvaluateHealth != nil {
		out.healths, conditions = a.opts.EvaluateHealth(v)
	} else {
		out.healths, conditions = a.defaultEvaluateHealth(ctx, v)
	}
	isolated := health.New("", health.CauseWitnessIsolated, "", "")
	for name, c := range v.State.Clusters() {
		if c.CurrentTransition() != nil {
			out.changing = append(out.changing, c)
		}
		if v.NoQuorumFor > 0 {
			// This is a placeholder. The overview computes the details only for the clusters that
			// it lists.
			isolated.Cluster = name
			out.healths = append(out.healths, isolated)
		}
	}
	out.healths = sortHighestFirst(out.healths, func(h *health.Health) int { return h.Status.Rank() })
	out.conditions = mergeWorstFirst(nil, conditions)
	out.sites = sync.OnceValue(func() []adminapi.SiteSummary {
		return a.summarizeSites(v, out.healths, out.conditions, func(string) bool { return true })
	})
	for _, r := range v.State.Drills.Results("") {
		for _, name := range r.Clusters {
			if !r.HasRun() {
				continue
			}
			// Show the latest result, but do not let a passed drill without measurements replace a
			// measured one.
			previous := out.drills[name]
			hidesMeasurement := previous != nil && previous.Measured && !r.Measured
			if !hidesMeasurement || r.Outcome != drill.Passed {
				out.drills[name] = r
			}
		}
	}
	return out
}

// defaultEvaluateHealth replaces a nil Options.EvaluateHealth. It evaluates every cluster, or none
// if this witness has no quorum, and returns the current problems as well.
func (a *API) defaultEvaluateHealth(ctx context.Context, v witness.View) (out []health.Health, _ []alert.Condition) {
	healthByName := map[string]health.Health{}
	for name := range v.State.Clusters() {
		if v.NoQuorumFor == 0 {
			healthByName[name] = v.Health(name)
			out = append(out, healthByName[name])
		}
	}
	return out, a.opts.Conditions(ctx, v, healthByName)
}

// mergeWorstFirst combines two lists of conditions, and sorts them by urgency and then by rank. One
// cluster that is down thus comes before a thousand that are unprotected.
func mergeWorstFirst(some []*alert.Condition, more []alert.Condition) []*alert.Condition {
	some = slices.Grow(some, len(more))
	for i := range more {
		some = append(some, &more[i])
	}
	// The factor 100 exceeds every rank, so the urgency counts first.
	return sortHighestFirst(some, func(c **alert.Condition) int { return 100*urgencyRank(*c) + (*c).Rank() })
}

// sortHighestFirst returns the items in descending order of key, and keeps the order of equal
// items. It makes one pass for each distinct key, so it suits long lists with few different keys.
func sortHighestFirst[T any](all []T, key func(*T) int) []T {
	keys, out := make([]int, len(all)), make([]T, 0, len(all))
	var distinct []int
	for i := range all {
		if keys[i] = key(&all[i]); !slices.Contains(distinct, keys[i]) {
			distinct = append(distinct, keys[i])
		}
	}
	slices.Sort(distinct)
	for _, k := range slices.Backward(distinct) {
		for i := range all {
			if keys[i] == k {
				out = append(out, all[i])
			}
		}
	}
	return out
}
