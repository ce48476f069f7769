package whatif

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/service"
)

// These are the causes of an [Impact], in addition to those of package forecast.
const (
	// CauseLost means that the cluster, service or third party is itself lost in the scenario.
	CauseLost = "lost"
	// CauseUnknownHost means that only some of the hosts that could serve have a lost dependency.
	CauseUnknownHost = "unknown-host"
)

// Impact is what a scenario does to a service, a cluster or a third party, including the effects of
// everything that it depends on.
//
// The outage lasts until the slowest dependency has recovered. The data loss is that of the cluster
// itself, or of the clusters and the storage that the service lists in depends_on.
type Impact struct {
	Component service.Component `json:"component" doc:"the service or cluster, as KIND:NAME"`
	forecast.Effect
	// Source is the component to which Cause and Reason refer.
	Source service.Component `json:"source,omitempty" doc:"the KIND:NAME of the component that causes the impact, such as a failed dependency. The 'cause' and 'reason' fields describe that component. Absent if there is no impact"`
	// Order is set only in a [Result].
	Order int       `json:"order,omitempty" doc:"the place of this service or cluster in the recovery order, where 1 is first. Absent if it would have no outage"`
	RTO   Objective `json:"rto"`
	RPO   Objective `json:"rpo"`

	outage outage
}

// outage describes how long something is unavailable.
type outage struct {
	seconds float64 // seconds is the longest recovery time that is known.
	end     outageEnd
}

// outageEnd says how an outage ends, from best to worst.
type outageEnd int

const (
	endsInKnownTime outageEnd = iota
	endsInUnknownTime
	endsWithOperator
)

// isLongerThan reports whether o ends later than other, as far as that is known.
func (o outage) isLongerThan(other outage) bool {
	return o.end > other.end || o.end == other.end && o.seconds > other.seconds
}

// Impact returns the impact on a configured service, cluster or third party.
func (s *Scenario) Impact(c service.Component) Impact {
	if known, ok := s.impacts[c]; ok {
		return known
	}
	if s.impacts == nil {
		s.impacts = map[service.Component]Impact{}
	}
	cfg := s.analyzer.config
	impact := unaffected(c)
	if slices.Contains(s.lost, c) {
		impact.setOwnEffect(forecast.Effect{
			Outcome:  forecast.OutcomeStops,
			Cause:    CauseLost,
			Reason:   c.Describe() + " is lost",
			DataLoss: forecast.NoDataLoss(),
		})
	}
	switch c.Kind() {
	case service.KindThirdParty:
		impact.applyProviderRTO(time.Duration(cfg.ThirdParty(c.Name()).RTO))
		s.addStorageImpact(&impact)
	case service.KindCluster:
		s.addClusterImpact(&impact, s.analyzer.view.State.Cluster(c.Name()))
	case service.KindService:
		s.addServiceImpact(&impact, cfg.Service(c.Name()))
	}
	s.impacts[c] = impact
	return impact
}

func unaffected(c service.Component) Impact {
	return Impact{
		Component: c,
		Effect:    forecast.Effect{Outcome: forecast.OutcomeUnaffected, DataLoss: forecast.NoDataLoss()},
		RTO:       Objective{Verdict: VerdictNone},
		RPO:       Objective{Verdict: VerdictNone},
	}
}

// setOwnEffect sets what happens to the component itself, before its dependencies are considered.
func (i *Impact) setOwnEffect(effect forecast.Effect) {
	i.Effect = effect
	i.outage = outage{seconds: effect.Seconds}
	switch effect.Outcome {
	case forecast.OutcomeUnaffected:
		return
	case forecast.OutcomeUnknown:
		i.outage.end = endsInUnknownTime
	case forecast.OutcomeStops, forecast.OutcomeAlreadyDown:
		i.outage.end = endsWithOperator
	}
	i.Source = i.Component
}

// applyProviderRTO lets a lost third party recover in the time that its provider has committed to.
func (i *Impact) applyProviderRTO(rto time.Duration) {
	switch {
	case i.Cause != CauseLost:
	case rto == 0:
		i.outage = outage{end: endsInUnknownTime}
		i.Reason += ". Its recovery time is unknown, because it has no configured RTO"
	default:
		i.outage = outage{seconds: rto.Seconds()}
		i.Seconds = rto.Seconds()
		i.Reason += ". The third party is assumed to recover within its own configured RTO"
	}
}

// addDependency makes the impact at least as bad and as long as that on one of its dependencies.
func (i *Impact) addDependency(d *Impact) {
	isWorse := d.Outcome.Rank() > i.Outcome.Rank()
	// Among outages that end automatically, the longest one is the most useful explanation.
	explains := isWorse
	if d.Outcome == i.Outcome || d.Outcome.RecoversAutomatically() && i.Outcome.RecoversAutomatically() {
		explains = d.outage.isLongerThan(i.outage)
	}
	if explains {
		i.Source = d.Source
		i.Cause = d.Cause
		i.Reason = d.Reason
		i.MeasuredFailovers = d.MeasuredFailovers
	}
	if isWorse {
		i.Outcome = d.Outcome
	}
	i.outage.seconds = max(i.outage.seconds, d.outage.seconds)
	i.outage.end = max(i.outage.end, d.outage.end)
	i.Seconds = i.outage.seconds
	if i.outage.end != endsInKnownTime {
		i.Seconds = 0
		i.MeasuredFailovers = 0
	}
}

// addDependencies calls addDependency for each of the components.
func (s *Scenario) addDependencies(impact *Impact, components []service.Component) {
	for _, c := range components {
		dependency := s.Impact(c)
		impact.addDependency(&dependency)
	}
}

// addClusterImpact adds the cluster's own effect, its dependencies and its objectives.
func (s *Scenario) addClusterImpact(impact *Impact, c *cluster.Cluster) {
	if impact.Cause == CauseLost {
		impact.DataLoss = forecast.UnknownDataLoss()
	} else {
		impact.setOwnEffect(s.ClusterEffect(c))
	}
	s.addHostDependencies(impact, c)
	s.addDependencies(impact, appendNamed(nil, service.KindCluster, c.Spec.DependsOn...))
	objectives := s.analyzer.config.Objectives(c.Spec)
	impact.RTO = checkRTO(impact.outage, objectives.RTO)
	impact.RPO = CheckRPO(impact.DataLoss, objectives.RPO)
}

// addHostDependencies adds the dependencies of the hosts that could serve after the failure. The
// witnesses do not see a lost dependency of a host, so it causes no failover.
func (s *Scenario) addHostDependencies(impact *Impact, c *cluster.Cluster) {
	worst := unaffected(impact.Component)
	hasWorkingHost := false
	for _, m := range c.Spec.Members {
		h := s.analyzer.config.Host(m.Host)
		mayServe := c.PrimaryHost == "" || c.PrimaryHost == m.Host
		if len(impact.Candidates) > 0 {
			mayServe = slices.Contains(impact.Candidates, m.Name)
		}
		if !mayServe || s.lost.hostState(h) != hostRunning {
			continue
		}
		own := unaffected(impact.Component)
		for _, name := range h.DependsOn {
			s.addDependencies(&own, []service.Component{service.Component(name)})
		}
		hasWorkingHost = hasWorkingHost || own.Outcome != forecast.OutcomeStops
		worst.addDependency(&own)
	}
	if worst.Outcome == forecast.OutcomeStops && hasWorkingHost {
		worst.Outcome = forecast.OutcomeUnknown
		worst.Cause = CauseUnknownHost
		worst.Reason += ". Whether " + c.Name + " stops depends on which host runs its primary, " +
			"because only some of its hosts have this dependency"
		worst.outage = outage{end: endsInUnknownTime}
	}
	impact.addDependency(&worst)
}

// addServiceImpact adds the dependencies of a service, the data loss of its own clusters, and its
// objectives.
func (s *Scenario) addServiceImpact(impact *Impact, spec *service.Spec) {
	s.addDependencies(impact, spec.DependsOn)
	objectives := s.analyzer.config.ServiceGraph().Objectives(spec.Name)
	impact.RTO = checkRTO(impact.outage, objectives.RTO)
	for _, c := range spec.DependsOn {
		loss := s.Impact(c).DataLoss
		if c.Kind() != service.KindService && isWorseLoss(loss, impact.DataLoss, objectives.RPO) {
			impact.DataLoss = loss
		}
	}
	impact.RPO = CheckRPO(impact.DataLoss, objectives.RPO)
}
