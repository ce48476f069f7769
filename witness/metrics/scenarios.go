package metrics

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

const (
	// forecastBudget limits how long one scrape simulates failure scenarios. Later scrapes continue
	// with the clusters whose forecasts are oldest.
	forecastBudget = 100 * time.Millisecond
	// forecastMinAge is how old a forecast must be before it is computed again.
	forecastMinAge = 10 * time.Second
)

// clusterForecast holds the forecast of a cluster that would fail over automatically if its
// primary's host failed. age is the age of the cached scenarios.
type clusterForecast struct {
	cluster   *cluster.Cluster
	health    health.Health
	scenarios []forecast.Scenario
	age       time.Duration
}

// putFailoverReadiness exports the failover metrics that are cheap enough to compute for every
// cluster at each scrape. They show whether each scenario fails over automatically, whether a way
// to prove that a primary has stopped (evidence) was lost, and whether all synchronous standbys are
// at the primary's site.
func putFailoverReadiness(put sink, v witness.View, c *cluster.Cluster, h *health.Health) {
	for i, outcome := range h.Scenarios.Outcomes() {
		if outcome != "" {
			scenario := cluster.Scenarios[i]
			put("cluster_failover_automatic", boolToFloat(outcome.IsAutomatic()), c.Name, scenario, string(outcome))
		}
	}
	for _, e := range v.State.Evidence(c) {
		// An assumption that the primary has stopped is not a proof that could be lost.
		if e.Kind != host.EvidenceAssumed {
			put("cluster_evidence_lost", boolToFloat(e.Lost), c.Name, string(e.Kind))
		}
	}
	if v.State.CheckSyncPlacement(c) != nil {
		put("cluster_sync_at_one_site", 1, c.Name)
	}
}

// putForecasts exports the expected duration and data loss of automatic failovers. It recomputes
// outdated forecasts, the oldest first, until forecastBudget is used up, and uses cached forecasts
// for the rest.
func putForecasts(put sink, v witness.View, cache *forecast.Cache, all []clusterForecast) {
	for i := range all {
		f := &all[i]
		var found bool
		if f.scenarios, f.age, found = cache.Lookup(v, f.cluster, &f.health); !found {
			f.age = entry.Forever
		}
	}
	slices.SortStableFunc(all, func(a, b clusterForecast) int { return cmp.Compare(b.age, a.age) })
	deadline := time.Now().Add(forecastBudget)
	for i := range all {
		f := &all[i]
		if f.age >= forecastMinAge && (i == 0 || time.Now().Before(deadline)) {
			f.scenarios = cache.Refresh(v, f.cluster, &f.health, nil)
		}
		for j := range f.scenarios {
			putScenario(put, f.cluster.Name, &f.scenarios[j])
		}
	}
}

// putScenario exports the estimates for one failure scenario of the named cluster, if the failover
// is automatic. s.Loss is the expected loss in seconds of writes, which is 0 with synchronous
// replication. s.Lag is the expected loss in bytes of WAL, or in the position unit of a lease
// cluster. Each is nil if it is unknown.
func putScenario(put sink, name string, s *forecast.Scenario) {
	if s.Outcome != forecast.Automatic {
		return
	}
	put("cluster_failover_estimated_seconds", s.Seconds, name, s.ID, string(s.Evidence))
	switch {
	case s.Loss != nil && *s.Loss == 0:
		put("cluster_failover_estimated_loss", 0, name, s.ID, "synchronous")
	case s.Lag != nil:
		put("cluster_failover_estimated_loss", float64(*s.Lag), name, s.ID, "asynchronous")
	}
}
