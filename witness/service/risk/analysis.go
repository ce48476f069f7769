package risk

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/whatif"
)

// Sources provides the observations that are not in the replicated state. If a function is nil, its
// observations are unknown. The state that a function receives may contain a configuration that has
// not been applied.
type Sources struct {
	// StandbyLags returns the replication lag that was measured in a cluster's database.
	StandbyLags func(cluster string) []recovery.StandbyLag
	// Witnesses returns the witnesses with the round-trip times between them.
	Witnesses func() []membership.WitnessInfo
	// Backups returns what is known about the backups of each cluster, by name.
	Backups func(*witness.State) map[string]api.ClusterBackups
	// LogicalSlots returns the logical replication slots of a cluster's primary.
	LogicalSlots func(*witness.State, *cluster.Cluster) api.LogicalSlots
	// Drift compares the configuration of a cluster's members.
	Drift func(cluster string) api.ClusterDrift
	// Hardware returns the health of a host's power supplies and storage.
	Hardware func(s *witness.State, host string) api.HostHardware
	// Routers returns the configured routers with the state of their BGP sessions.
	Routers func(*witness.State) []api.RouterStatus
	// StorageStatus returns the state of a GlusterFS or Ceph check. If it is nil, that is unknown.
	StorageStatus func(check string) api.StorageStatus
}

// Analysis is the result of one run. It is immutable.
type Analysis struct {
	StartedAt time.Time
	Duration  time.Duration

	// currentAt is the time from which the age of the analysis is counted.
	currentAt time.Time

	config          *witness.Config
	risks, unknowns []finding
	unusedClusters  []string
	importance      map[string]importance // importance is indexed by the name of the service.
	rankedServices  []string              // rankedServices starts with the most important service.
	fullReport      Report

	// undecided holds the risks of components that the run could neither confirm nor rule out. It is
	// a list, because it has several entries for each cluster and is rarely read.
	undecided []riskKey
	// undecidedIDs holds such risks if their cause is no component. For the clusters in
	// undecidedClusters, all risks are undecided.
	undecidedIDs, undecidedClusters map[string]bool
}

// newUndecidedFilter returns a function that reports whether a risk to the given clusters may exist
// although it was not found.
func (a *Analysis) newUndecidedFilter() func(id string, clusters ...string) bool {
	ids := maps.Clone(a.undecidedIDs)
	for _, key := range a.undecided {
		ids[key.id()] = true
	}
	return func(id string, clusters ...string) bool {
		return ids[id] || slices.ContainsFunc(clusters, func(name string) bool { return a.undecidedClusters[name] })
	}
}

// analyzer holds what the rules need during one run.
type analyzer struct {
	*Analysis
	view    witness.View
	graph   *service.Graph
	sources Sources
	whatif  *whatif.Analyzer
	cache   *cache
	pacer   pacer

	quorumComponents []service.Component
	roundTrips       map[sitePair]time.Duration
	backups          map[string]api.ClusterBackups

	// These fields are reused for every cluster, because garbage collection delays lease renewals.
	scenarios         map[service.Component]*whatif.Scenario
	stops, recoveries []failure
}

// usedCluster is a cluster on which at least one service depends.
type usedCluster struct {
	*cluster.Cluster
	component service.Component
	// services lists the services that stop without the cluster.
	services []string
	// dataOwners lists the services that name the cluster in depends_on. Only their objectives for
	// data, such as the RPO, apply to the cluster.
	dataOwners []string
	prediction *prediction
}

// Analyze runs all rules on a view. It pauses regularly, so that it does not delay lease renewals.
// It returns an error only if ctx ends first.
func Analyze(ctx context.Context, v witness.View, sources Sources) (*Analysis, error) {
	return analyzeAtPace(ctx, v, sources, newCache(v), pace{})
}

// analyzeAtPace reads and updates a cache, which must be valid for the view.
func analyzeAtPace(ctx context.Context, v witness.View, sources Sources, k *cache, p pace) (*Analysis, error) {
	cfg := v.State.Config
	options := whatif.Options{StandbyLags: sources.StandbyLags, StorageStatus: sources.StorageStatus}
	a := &analyzer{
		Analysis: &Analysis{
			StartedAt:         time.Now(),
			config:            cfg,
			risks:             k.riskBuffer[:0],
			unknowns:          k.unknownBuffer[:0],
			importance:        k.importance,
			rankedServices:    k.rankedServices,
			undecided:         k.undecidedBuffer[:0],
			undecidedIDs:      map[string]bool{},
			undecidedClusters: map[string]bool{},
		},
		view:    v,
		graph:   cfg.ServiceGraph(),
		sources: sources,
		whatif:  whatif.NewAnalyzer(v, options),
		cache:   k,
		pacer:   newPacer(ctx, p),

		scenarios: map[service.Component]*whatif.Scenario{},
	}
	a.quorumComponents = a.whatif.QuorumComponents()
	a.roundTrips = a.measureSiteRoundTrips()
	if sources.Backups != nil {
		a.backups = sources.Backups(v.State)
	}
	for i := 0; i < len(cfg.Clusters) && a.pacer.mayContinue(); i++ {
		a.assessCluster(cfg.Clusters[i].Name)
		a.pacer.finishCluster()
	}
	for i := 0; i < len(cfg.ThirdParties) && a.pacer.mayContinue(); i++ {
		a.assessThirdParty(&cfg.ThirdParties[i])
	}
	a.assessServices()
	a.assessWitnessPlacement()
	a.assessContracts()
	if !a.pacer.mayContinue() {
		return nil, a.pacer.err
	}
	a.completeAnalysis()
	a.Duration = time.Since(a.StartedAt)
	a.currentAt = a.StartedAt
	if p.preempt == nil { // Requests that arrive during a requested run share its result.
		a.currentAt = time.Now()
	}
	return a.Analysis, nil
}

// assessCluster runs the rules about one configured cluster.
func (a *analyzer) assessCluster(name string) {
	c := &usedCluster{Cluster: a.view.State.Cluster(name), component: service.KindCluster.Named(name)}
	stopped, uncertain := a.findServicesNeeding(c.component)
	c.services = append(stopped, uncertain...)
	if len(c.services) == 0 {
		a.unusedClusters = append(a.unusedClusters, name)
		return
	}
	c.dataOwners = a.dependentsOf(c.component).direct
	c.prediction = a.predictionFor(c.Cluster)
	a.assessFailures(c)
	a.assessHostPlacement(c)
	a.assessSynchronousLinks(c)
	a.assessBackups(c)
	a.assessLogicalSlots(c)
	a.assessDrift(c)
	a.assessResidency(c)
	a.assessHardware(c)
	a.assessRouting(c)
}

// findServicesNeeding returns the services that stop without a cluster, a service or a third party.
// For the services in uncertain, that depends on which host is serving. The caller must not modify
// the elements of the lists.
func (a *analyzer) findServicesNeeding(c service.Component) (stopped, uncertain []string) {
	dependents := a.dependentsOf(c)
	services := dependents.all
	// Only a path through a host leaves it open whether the dependent stops.
	if !dependents.includeHost {
		return services, nil
	}
	scenario := a.whatif.Lose(c)
	for i := 0; i < len(services) && a.pacer.mayContinue(); i++ {
		switch scenario.Impact(service.KindService.Named(services[i])).Outcome {
		case forecast.OutcomeStops:
			stopped = append(stopped, services[i])
		case forecast.OutcomeUnknown, forecast.OutcomeAlreadyDown:
			uncertain = append(uncertain, services[i])
		}
	}
	return stopped, uncertain
}

// addRisk records a risk, unless it affects no service.
func (a *analyzer) addRisk(f finding) {
	if len(f.services) > 0 {
		a.risks = append(a.risks, f)
	}
}

// addUnknown records something that could not be assessed, unless it affects no service.
// Unknowns are grouped by their subject, because one reason often applies to many components.
func (a *analyzer) addUnknown(f finding) {
	f.component = ""
	if len(f.services) > 0 {
		a.unknowns = append(a.unknowns, f)
	}
}

// markUndecided records that risks of the given kinds could be neither confirmed nor ruled out.
func (a *analyzer) markUndecided(cause service.Component, kinds ...string) {
	for _, kind := range kinds {
		a.undecided = append(a.undecided, riskKey{kind, string(cause)})
	}
}

// filterServices returns a new list of the services whose objectives match a condition.
func (a *analyzer) filterServices(names []string, matches func(service.Objectives) bool) (out []string) {
	for _, name := range names {
		if matches(a.graph.Objectives(name)) {
			out = append(out, name)
		}
	}
	return out
}

// servicesWithRTOBelow returns those of the named services that must recover in less than outage.
func (a *analyzer) servicesWithRTOBelow(names []string, outage time.Duration) []string {
	return a.filterServices(names, func(o service.Objectives) bool { return o.RTO > 0 && o.RTO < outage })
}
