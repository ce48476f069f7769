package risk

import (
	"slices"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/service"
)

// cache holds the expensive intermediate results of an analysis for the next one. Every analysis
// still runs all rules and reads all sources. A cache is valid only while its shared inputs, which
// include the configuration, are unchanged. It is not safe for concurrent use.
type cache struct {
	inputs forecast.SharedInputs

	// These fields depend only on the configuration. Their lists must not be modified.
	importance     map[string]importance
	rankedServices []string
	dependents     map[service.Component]dependents
	clustersOf     map[string][]string // clustersOf is indexed by the name of the service.

	predictions map[string]*prediction // predictions is indexed by the name of the cluster.

	// previous is the last complete analysis, or nil. Its report is reused for equal findings.
	previous *Analysis
	// Each analysis overwrites these buffers, because garbage collection delays lease renewals.
	riskBuffer, unknownBuffer []finding
	undecidedBuffer           []riskKey
}

// dependents lists the services that depend on a component.
type dependents struct {
	direct, all []string
	// includeHost is true if a host depends on the component too.
	includeHost bool
}

// prediction holds the results for one cluster that follow from its inputs alone.
type prediction struct {
	inputs *forecast.Inputs // inputs is nil if the prediction must not be reused.

	failures        []failure
	sharedLocations []cluster.SharedLocation
	// awaitedStandby is the latest result of findAwaitedStandby, and slowHosts is its argument.
	awaitedStandby string
	slowHosts      []string
}

// newCache returns an empty cache for a view.
func newCache(v witness.View) *cache {
	k := &cache{
		inputs:      forecast.ReadSharedInputs(v),
		dependents:  map[service.Component]dependents{},
		clustersOf:  map[string][]string{},
		predictions: map[string]*prediction{},

		riskBuffer:    make([]finding, 0, 4*len(v.State.Config.Clusters)),
		unknownBuffer: make([]finding, 0, 8*len(v.State.Config.Clusters)),
	}
	k.importance, k.rankedServices = rankServices(v.State.Config)
	return k
}

// dependentsOf returns the services that depend on a component.
func (a *analyzer) dependentsOf(c service.Component) dependents {
	d, isKnown := a.cache.dependents[c]
	if !isKnown {
		all := a.graph.Dependents(c)
		d.direct = service.NamesOf(service.KindService, a.graph.DirectDependents(c))
		d.all = slices.Clip(service.NamesOf(service.KindService, all))
		d.includeHost = slices.ContainsFunc(all, func(c service.Component) bool { return c.Kind() == service.KindHost })
		a.cache.dependents[c] = d
	}
	return d
}

// clustersOf returns the clusters that a service depends on, directly or indirectly.
func (a *analyzer) clustersOf(serviceName string) []string {
	clusters, isKnown := a.cache.clustersOf[serviceName]
	if !isKnown {
		clusters = a.graph.ClustersOf(serviceName)
		a.cache.clustersOf[serviceName] = clusters
	}
	return clusters
}

// predictionFor returns the prediction for a cluster, which is new only if an input has changed.
func (a *analyzer) predictionFor(c *cluster.Cluster) *prediction {
	p := a.cache.predictions[c.Name]
	if p != nil && p.inputs != nil && p.inputs.AreUnchanged(a.view, a.whatif.StandbyLags) {
		return p
	}
	p = &prediction{failures: a.predictFailures(c), sharedLocations: a.view.Clusters().SharedLocations(c)}
	p.inputs = a.whatif.Predictor(c).Inputs() // This must follow the predictions.
	a.cache.predictions[c.Name] = p
	return p
}

// awaitedStandby returns the result of findAwaitedStandby, which is kept with the prediction.
func (a *analyzer) awaitedStandby(c *usedCluster, hosts []string) string {
	if len(hosts) == 0 {
		return ""
	}
	p := c.prediction
	if !slices.Equal(hosts, p.slowHosts) {
		p.slowHosts, p.awaitedStandby = hosts, a.findAwaitedStandby(c, hosts)
	}
	return p.awaitedStandby
}

// completeAnalysis moves the results out of the buffers of the cache, and builds the report. It
// shares whatever is equal with the previous analysis.
func (a *analyzer) completeAnalysis() {
	k, previous := a.cache, a.cache.previous
	k.riskBuffer, k.unknownBuffer, k.undecidedBuffer = a.risks, a.unknowns, a.undecided
	k.previous = a.Analysis
	if previous != nil && slices.Equal(a.undecided, previous.undecided) {
		a.undecided = previous.undecided
	} else {
		a.undecided = slices.Clone(a.undecided)
	}
	if previous != nil && a.hasSameFindings(previous) {
		a.risks, a.unknowns, a.fullReport = previous.risks, previous.unknowns, previous.fullReport
		a.fullReport.AnalyzedAt = a.StartedAt.UTC()
		return
	}
	a.risks, a.unknowns = slices.Clone(a.risks), slices.Clone(a.unknowns)
	a.fullReport = a.buildReport(Filter{})
}

func (a *Analysis) hasSameFindings(other *Analysis) bool {
	return slices.EqualFunc(a.risks, other.risks, finding.equals) &&
		slices.EqualFunc(a.unknowns, other.unknowns, finding.equals) &&
		slices.Equal(a.unusedClusters, other.unusedClusters)
}
