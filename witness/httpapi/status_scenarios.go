package httpapi

import (
	"context"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
)

const (
	// maxForecasts limits the clusters for which one status response simulates failure scenarios.
	maxForecasts = 10
	// forecastMaxAge is how long a status or a map reuses a forecast while nothing else changes.
	forecastMaxAge = 5 * time.Second
)

// forecastScenarios returns the simulated failure scenarios of the first running clusters in
// healths, up to limit. It stops early if ctx ends. The status and the topology map include them to
// show what would happen after a failure.
func (a *API) forecastScenarios(
	ctx context.Context, v witness.View, healths []health.Health, limit int,
) []adminapi.ClusterScenarios {
	out := []adminapi.ClusterScenarios{}
	for i := range healths {
		h := &healths[i]
		if len(out) == limit || ctx.Err() != nil {
			break
		}
		// Only a running cluster has outcomes for the failure scenarios.
		if h.Scenarios != (health.ScenarioOutcomes{}) {
			out = append(out, adminapi.ClusterScenarios{Cluster: h.Cluster, Scenarios: a.cachedScenarios(v, h)})
		}
	}
	return out
}

// cachedScenarios returns the failure scenarios of a cluster from the cache, and recomputes them if
// they are missing or too old. Only one forecast is computed at a time.
func (a *API) cachedScenarios(v witness.View, h *health.Health) []forecast.Scenario {
	a.forecastMu.Lock()
	defer a.forecastMu.Unlock()
	c := v.State.Cluster(h.Cluster)
	if scenarios, age, found := a.forecasts.Lookup(v, c, h); found && age < forecastMaxAge {
		return scenarios
	}
	return a.forecasts.Refresh(v, c, h, a.standbyLags(v.State, c.Name))
}

// standbyLags returns what the database of a cluster reports about its standbys, or nil.
func (a *API) standbyLags(s *witness.State, name string) []recovery.StandbyLag {
	if ask := a.recoveryView(s).StandbyLags; ask != nil {
		return ask(name)
	}
	return nil
}
