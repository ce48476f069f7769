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
	mu      sync.Mutex
	config  uint64
	entries map[string]cached
}

type cached struct {
	key       cacheKey
	at        entry.Time
	scenarios []Scenario
}

// cacheKey holds everything whose change makes cached scenarios wrong, not merely old.
type cacheKey struct {
	version uint64
	cause   string
	outlook health.ScenarioOutcomes
}

func keyOf(c *cluster.Cluster, h *health.Health) cacheKey {
	return cacheKey{c.Version, h.Cause, h.Scenarios}
}

// Lookup returns the cached scenarios of a cluster and their age. It reports false if there are
// none for the current configuration, version and health of the cluster.
func (k *Cache) Lookup(v witness.View, c *cluster.Cluster, h *health.Health) (scenarios []Scenario, age time.Duration, found bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	e, found := k.entries[c.Name]
	if !found || k.config != v.State.ConfigVersion || e.key != keyOf(c, h) {
		return nil, 0, false
	}
	return e.scenarios, v.Now.Sub(e.at), true
}

// Refresh plays the scenarios of a cluster and caches them. The result must not be changed.
func (k *Cache) Refresh(v witness.View, c *cluster.Cluster, h *health.Health, standbys []recovery.StandbyLag) []Scenario {
	scenarios := Compute(v, c, standbys).Scenarios
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.entries == nil || k.config != v.State.ConfigVersion {
		k.entries = map[string]cached{}
		k.config = v.State.ConfigVersion
	}
	k.entries[c.Name] = cached{keyOf(c, h), v.Now, scenarios}
	return scenarios
}
