package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/topology"
)

type topologyInput struct {
	ReadInput
	Cluster string `query:"cluster" doc:"only this cluster, its dependencies, and the clusters that depend on it"`
	Site    string `query:"site" doc:"only clusters with a member at this site"`
}

// getTopology returns the map of sites, hosts and clusters that the caller may read, with the
// forecasts of the clusters on it. Only a caller who may read everything sees the witnesses.
func (a *API) getTopology(ctx context.Context, s *witness.State, in *topologyInput) (adminapi.TopologyBody, error) {
	opts := topology.MapOptions{Site: in.Site, CanView: a.newReadFilter(ctx, s)}
	if opts.CanView("", "") {
		opts.CanView, opts.Witnesses = nil, a.backend.NodeInfo().Witnesses
	}
	if in.Cluster != "" {
		opts.Clusters = []string{in.Cluster}
	}
	m, err := a.analyzeTopology(s).BuildMap(s, opts)
	v := a.viewOf(s)
	var healths []health.Health
	for _, name := range m.DrawnClusters {
		healths = append(healths, v.Health(name))
	}
	return adminapi.TopologyBody{Map: m, Forecasts: a.forecastScenarios(ctx, v, healths, len(healths))}, err
}

// cachedTopology is the analysis of one configuration, with the locations of the VMs at one time.
type cachedTopology struct {
	config        *witness.Config
	locationIndex uint64
	analysis      *topology.Analysis
}

// analyzeTopology returns the analysis of a state's configuration, which is cached until the
// configuration changes or a VM moves.
func (a *API) analyzeTopology(s *witness.State) *topology.Analysis {
	cached := a.topologyCache.Load()
	if cached == nil || cached.config != s.Config || cached.locationIndex != s.LocationIndex {
		cached = &cachedTopology{s.Config, s.LocationIndex, topology.Analyze(s.PlacedConfig())}
		a.topologyCache.Store(cached)
	}
	return cached.analysis
}
