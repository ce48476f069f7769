package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/topology"
)

type mapInput struct {
	ReadInput
	Cluster string `query:"cluster" doc:"only this cluster, its dependencies, and the clusters that depend on it"`
	Site    string `query:"site" doc:"only clusters with a member at this site"`
}

func (a *API) getMap(ctx context.Context, s *witness.State, in *mapInput) (adminapi.TopologyBody, error) {
	w := topology.MapOptions{Site: in.Site, CanView: a.sees(ctx, s)}
	if w.CanView("", "") {
		w.CanView, w.Witnesses = nil, a.b.NodeInfo().Witnesses
	}
	if in.Cluster != "" {
		w.Clusters = []string{in.Cluster}
	}
	survey := a.mapped.Load()
	if survey == nil || survey.Config != s.Config {
		survey = topology.Analyze(s.Config)
		a.mapped.Store(survey)
	}
	m, err := survey.BuildMap(s, w)
	v := a.view(s)
	var healths []health.Health
	for _, name := range m.DrawnClusters {
		healths = append(healths, v.Health(name))
	}
	return adminapi.TopologyBody{Map: m, Forecasts: a.scenarios(ctx, v, healths, len(healths))}, err
}
