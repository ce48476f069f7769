package forecast

import (
	"sync"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
)

// Cache keeps the scenarios of clusters for readers that ask often or about many clusters. The zero
// value is ready to use, and safe for concurrent use.
type Cache struct {
	mu            sync.Mutex
	configVersion uint64
	entries       map[string]cacheEntry
}

type cacheEntry struct {
	// key is the state of the cluster for which the scenarios were computed.
	key        cacheKey
	computedAt entry.Time
	scenarios  []Scenario
}

// cacheKey holds the values whose change makes cached scenarios wrong, and not merely old.
type cacheKey struct {
	version  uint64
	cause    string
	outcomes health.ScenarioOutcomes
}

// cacheKeyOf returns the key under which the scenarios of a cluster are valid. The cluster's
// Version changes with every fact that a failover decision depends on.
func cacheKeyOf(c *cluster.Cluster, h *health.Health) cacheKey {
	cause := h.Cause
	if cause == health.CauseWitnessCPUStarved {
		cause = health.CauseReady // The scenarios do not depend on starvation.
	}
	return cacheKey{c.Version, cause, h.Scenarios}
}

// Lookup returns the cached scenarios of a cluster and their age. It reports false if there are
// none for the current configuration, version and health of the cluster.
func (k *Cache) Lookup(
	v witness.View, c *cluster.Cluster, h *health.Health,
) (scenarios []Scenario, age time.Duration, found bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	e, found := k.entries[c.Name]
	if !found || k.configVersion != v.State.ConfigVersion || e.key != cacheKeyOf(c, h) {
		return nil, 0, false
	}
	return e.scenarios, v.Now.Sub(e.computedAt), true
}

// Refresh computes the scenarios of a cluster, caches them and returns them. The caller must not
// modify the result, which is shared with the cache.
func (k *Cache) Refresh(
	v witness.View, c *cluster.Cluster, h *health.Health, standbys []recovery.StandbyLag,
) []Scenario {
	scenarios := Compute(v, c, standbys).Scenarios
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.entries == nil || k.configVersion != v.State.ConfigVersion {
		k.entries = map[string]cacheEntry{}
		k.configVersion = v.State.ConfigVersion
	}
	k.entries[c.Name] = cacheEntry{cacheKeyOf(c, h), v.Now, scenarios}
	return scenarios
}
