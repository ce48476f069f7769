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
	// maxForecasts limits the clusters for which one status plays the scenarios.
	maxForecasts = 10
	// forecastMaxAge is how long a status or a map repeats a forecast while nothing else changes.
	forecastMaxAge = 5 * time.Second
)

// scenarios returns the forecasts of the first clusters that are running, up to limit.
func (a *API) scenarios(ctx context.Context, v witness.View, healths []health.Health, limit int) []adminapi.ClusterScenarios {
	out := []adminapi.ClusterScenarios{}
	for i := range healths {
		h := &healths[i]
		if len(out) == limit || ctx.Err() != nil {
			break
		}
		if h.Scenarios != (health.ScenarioOutcomes{}) {
			out = append(out, adminapi.ClusterScenarios{Cluster: h.Cluster, Scenarios: a.cachedScenarios(v, h)})
		}
	}
	return out
}

func (a *API) cachedScenarios(v witness.View, h *health.Health) []forecast.Scenario {
	a.playing.Lock()
	defer a.playing.Unlock()
	c := v.State.Cluster(h.Cluster)
	if scenarios, age, found := a.forecasts.Lookup(v, c, h); found && age < forecastMaxAge {
		return scenarios
	}
	return a.forecasts.Refresh(v, c, h, a.standbys(v.State, c.Name))
}

// standbys returns what the database of a cluster reports about its standbys, or nil.
func (a *API) standbys(s *witness.State, name string) []recovery.StandbyLag {
	if ask := a.plans(s).StandbyLags; ask != nil {
		return ask(name)
	}
	return nil
}
