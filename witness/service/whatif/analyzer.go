// Package whatif predicts what would happen to clusters and business services if some components,
// such as a site or a power feed, were lost. It changes nothing, and no failover depends on it.
//
// The package has no failover rules of its own. It works out which hosts, fence devices and
// witnesses are lost, and package forecast simulates that failure with the real decision rules. The
// result then follows the dependencies, and is compared with the RTO and the RPO.
//
// Start reading at [Analyzer] and [Scenario]. The user guide is docs/guides/what-if.md.
package whatif

import (
	"slices"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/service"
)

// Options holds the optional inputs of an [Analyzer].
type Options struct {
	// StandbyLags returns the replication lag that was measured in a cluster's database, or nil.
	StandbyLags func(cluster string) []recovery.StandbyLag
	// StorageStatus returns the state of a GlusterFS or Ceph check. If it is nil, that is unknown.
	StorageStatus func(check string) api.StorageStatus
	// Trials lets several analyzers share their simulations. By default, each has its own cache.
	Trials *forecast.TrialCache
}

// Analyzer evaluates any number of scenarios in one view. It evaluates a cluster only on demand,
// and only once for all scenarios in which the cluster loses the same hosts, fence devices and
// witnesses. Similar clusters share their simulations. It is not safe for concurrent use.
type Analyzer struct {
	view    witness.View
	config  *witness.Config
	options Options

	voters     []membership.WitnessSpec       // voters includes the sites that the witnesses report.
	predictors map[string]*forecast.Predictor // predictors is indexed by the name of the cluster.
	storage    map[string]*Storage            // storage is indexed by the name of the third party.
}

// NewAnalyzer returns an analyzer for a view.
func NewAnalyzer(v witness.View, options Options) *Analyzer {
	if options.Trials == nil {
		options.Trials = &forecast.TrialCache{}
	}
	a := &Analyzer{
		view:       v,
		config:     v.State.PlacedConfig(),
		options:    options,
		predictors: map[string]*forecast.Predictor{},
		storage:    map[string]*Storage{},
	}
	for _, name := range v.Voters {
		spec := membership.WitnessSpec{Name: name}
		for _, configured := range a.config.Witnesses {
			if configured.Name == name {
				spec = configured
			}
		}
		spec.Site = v.Clusters().WitnessSite(name)
		a.voters = append(a.voters, spec)
	}
	return a
}

// Predictor returns the predictor for a configured cluster, which also knows the cluster's health.
func (a *Analyzer) Predictor(c *cluster.Cluster) *forecast.Predictor {
	p := a.predictors[c.Name]
	if p == nil {
		p = forecast.NewPredictor(a.view, c, a.StandbyLags(c.Name), a.options.Trials)
		a.predictors[c.Name] = p
	}
	return p
}

// StandbyLags returns the replication lag that was measured in a cluster's database, or nil.
func (a *Analyzer) StandbyLags(cluster string) []recovery.StandbyLag {
	if a.options.StandbyLags == nil {
		return nil
	}
	return a.options.StandbyLags(cluster)
}

// HostComponents returns the hosts of a cluster, and each site, hypervisor, power feed and uplink
// whose loss alone takes one of those hosts down. Apart from these components, only
// [Analyzer.QuorumComponents] and the cluster's dependencies can affect the cluster alone.
func (a *Analyzer) HostComponents(spec *cluster.ClusterSpec) []service.Component {
	var components []service.Component
	for _, m := range spec.Members {
		h := a.config.Host(m.Host)
		for _, c := range componentsOfHost(h) {
			if !slices.Contains(components, c) && (lostSet{c}).hostState(h) != hostRunning {
				components = append(components, c)
			}
		}
	}
	return components
}

// QuorumComponents returns each component whose loss alone leaves the witnesses without a quorum.
func (a *Analyzer) QuorumComponents() []service.Component {
	var components []service.Component
	for i := range a.voters {
		for _, c := range a.componentsOfWitness(&a.voters[i]) {
			f := cluster.Failure{Witnesses: a.Lose(c).witnesses}
			if f.LosesQuorum(a.view.Presence) && !slices.Contains(components, c) {
				components = append(components, c)
			}
		}
	}
	return components
}

// Components returns all components that a user may name in a scenario, sorted. canRead reports
// whether the user may read about a cluster or a host, or about everything if both names are empty.
func (a *Analyzer) Components(canRead func(cluster, host string) bool) []service.Component {
	var all []service.Component
	graph := a.config.ServiceGraph()
	for _, c := range graph.StartOrder() {
		switch {
		case c.Kind() == service.KindHost && canRead("", c.Name()):
			all = append(all, componentsOfHost(a.config.Host(c.Name()))...)
			all = appendThirdParties(all, graph.DirectDependencies(c))
		case c.Kind() == service.KindThirdParty && canRead("", ""):
			all = append(all, c)
		case a.canView(c, canRead):
			all = appendThirdParties(append(all, c), graph.DirectDependencies(c))
		}
	}
	for _, name := range slices.Concat(a.view.Voters, a.view.NonVoters) {
		all = append(all, service.KindWitness.Named(name))
	}
	if canRead("", "") {
		for _, site := range a.config.Sites {
			all = append(all, service.KindSite.Named(site.Name))
		}
		for i := range a.config.Devices {
			all = appendNamed(all, service.KindFeed, a.config.Devices[i].PowerFeed)
		}
		for i := range a.voters {
			all = append(all, a.componentsOfWitness(&a.voters[i])...)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// canView reports whether c is a service or a cluster whose impact a user may see. The impact on a
// cluster reveals the state of the clusters that it depends on, so the user must be allowed to read
// those too.
func (a *Analyzer) canView(c service.Component, canRead func(cluster, host string) bool) bool {
	graph := a.config.ServiceGraph()
	switch {
	case c.Kind() == service.KindService:
		return graph.CanView(c.Name(), canRead)
	case c.Kind() != service.KindCluster || !canRead(c.Name(), ""):
		return false
	case canRead("", ""):
		return true
	}
	isHidden := func(name string) bool { return !canRead(name, "") }
	return !slices.ContainsFunc(service.NamesOf(service.KindCluster, graph.Dependencies(c)), isHidden)
}

// componentsOfHost returns a host and the infrastructure that it uses, including redundant parts.
func componentsOfHost(h *host.Host) []service.Component {
	components := appendNamed(nil, service.KindHost, h.Name)
	components = appendNamed(components, service.KindSite, h.Site)
	components = appendNamed(components, service.KindHypervisor, h.Hypervisor)
	components = appendNamed(components, service.KindFeed, h.PowerFeeds...)
	return appendNamed(components, service.KindUplink, h.Uplinks...)
}

// componentsOfWitness returns a witness and the infrastructure that it uses.
func (a *Analyzer) componentsOfWitness(w *membership.WitnessSpec) []service.Component {
	components := appendNamed(nil, service.KindWitness, w.Name)
	components = appendNamed(components, service.KindSite, w.Site)
	components = appendNamed(components, service.KindHypervisor, w.Hypervisor)
	components = appendNamed(components, service.KindFeed, a.feedsOfWitness(w)...)
	return appendNamed(components, service.KindUplink, w.Uplink)
}

// feedsOfWitness returns the power feed of a witness, or else the feeds of the devices that power
// it. A feed that is not configured is "". The witness needs only one of the feeds.
func (a *Analyzer) feedsOfWitness(w *membership.WitnessSpec) (feeds []string) {
	if w.PowerFeed != "" {
		return []string{w.PowerFeed}
	}
	for _, name := range w.PoweredBy {
		feeds = append(feeds, a.config.Device(name).PowerFeed)
	}
	return feeds
}

// appendNamed appends a component for each name that is not empty.
func appendNamed(components []service.Component, kind service.Kind, names ...string) []service.Component {
	for _, name := range names {
		if name != "" {
			components = append(components, kind.Named(name))
		}
	}
	return components
}

// appendThirdParties appends the third parties among the candidates.
func appendThirdParties(components, candidates []service.Component) []service.Component {
	return appendNamed(components, service.KindThirdParty, service.NamesOf(service.KindThirdParty, candidates)...)
}
