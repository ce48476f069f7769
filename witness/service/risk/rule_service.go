package risk

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/status"
)

// assessThirdParty reports a third party whose outage stops a service. The outage is acceptable
// only if the provider has committed to end it within the RTO of the service.
func (a *analyzer) assessThirdParty(t *service.ThirdParty) {
	if storage := a.whatif.Storage(t.Name); storage != nil {
		a.assessStorage(t, storage)
		return
	}
	component := service.KindThirdParty.Named(t.Name)
	stopped, uncertain := a.findServicesNeeding(component)
	f := finding{component: component, command: whatifCommand(component)}
	if rto := time.Duration(t.RTO); rto == 0 {
		f.kind = KindSinglePoint
		f.text = "If " + component.Describe() + " fails, {services} will be down for an unknown time."
		f.remedy = "Add a second provider, or agree on a recovery time with the provider and record it as `rto`."
		f.services = stopped
	} else {
		f.kind = KindSlowDependency
		f.text = fmt.Sprintf("Third party %q may take %s to recover, which exceeds the RTO of {services}.",
			t.Name, formatObjective(rto))
		f.remedy = "Agree on a shorter recovery time with the provider, or remove the dependency on that provider."
		f.services = a.servicesWithRTOBelow(stopped, rto)
		uncertain = a.servicesWithRTOBelow(uncertain, rto)
	}
	a.addRisk(f)
	a.addUncertainDependency(f.kind, component, uncertain)
}

// addUncertainDependency records that the loss of a service or a third party may stop some services.
func (a *analyzer) addUncertainDependency(kind string, component service.Component, uncertain []string) {
	if len(uncertain) > 0 {
		a.markUndecided(component, kind)
	}
	a.addUnknown(finding{
		kind:     kind,
		subject:  string(component),
		text:     "It is unknown whether the loss of " + component.Describe() + " stops {services}.",
		remedy:   "Check whether the hosts that run each affected service need " + component.Describe() + ".",
		command:  whatifCommand(component),
		services: uncertain,
	})
}

// assessServices runs the rules about each service.
func (a *analyzer) assessServices() {
	evaluator := status.NewEvaluator(a.view, nil, a.StartedAt)
	for i := 0; i < len(a.config.Services) && a.pacer.mayContinue(); i++ {
		name := a.config.Services[i].Name
		objectives := a.graph.Objectives(name)
		a.assessServiceRTO(name, objectives.RTO)
		if objectives.RTO == 0 || objectives.RPO == nil {
			a.addUnknown(finding{
				kind:     KindSlowRecovery,
				subject:  "no-objectives",
				text:     "The recovery of {services} cannot be assessed, because the RTO or the RPO is not defined.",
				remedy:   "Set `rto` and `rpo` for the service or for its tier.",
				services: []string{name},
			})
		}
		if objectives.DrillInterval > 0 {
			a.assessDrills(name, evaluator, objectives.DrillInterval)
		}
	}
}

// assessServiceRTO reports a service that may recover more slowly than a service that depends on it.
// In a chain of equally slow services, only the first one is reported.
func (a *analyzer) assessServiceRTO(name string, rto time.Duration) {
	component := service.KindService.Named(name)
	isMoreDemanding := func(dependent service.Component) bool {
		// If a dependent has no RTO, the services that depend on it may still have one.
		return dependent.Kind() == service.KindHost || a.graph.Objectives(dependent.Name()).RTO < rto
	}
	if rto == 0 || !slices.ContainsFunc(a.graph.DirectDependents(component), isMoreDemanding) {
		return
	}
	stopped, uncertain := a.findServicesNeeding(component)
	a.addUncertainDependency(KindSlowDependency, component, a.servicesWithRTOBelow(uncertain, rto))
	a.addRisk(finding{
		kind:      KindSlowDependency,
		component: component,
		text: fmt.Sprintf("Service %s may take %s to recover, which exceeds the RTO of {services}.",
			name, formatObjective(rto)),
		remedy:   "Speed up the recovery of " + name + " and lower its `rto`, or remove the dependency on it.",
		command:  "witnessctl service show " + name,
		services: a.servicesWithRTOBelow(stopped, rto),
	})
}

// assessDrills reports the clusters of a service that have had no drill within its interval.
func (a *analyzer) assessDrills(serviceName string, evaluator *status.Evaluator, interval time.Duration) {
	services := []string{serviceName}
	for _, name := range a.clustersOf(serviceName) {
		if !evaluator.IsDrillOverdue(name, interval) {
			continue
		}
		a.addRisk(finding{
			kind:      KindOverdueDrill,
			component: service.KindCluster.Named(name),
			text:      "Cluster {clusters} is overdue for the switchover drill required for {services}.",
			remedy:    "Run a switchover drill for the cluster, and schedule it as described in docs/guides/drills.md.",
			command:   "witnessctl drill list",
			cluster:   name,
			services:  services,
			// A cluster without a replica is a single point of failure, and cannot be drilled.
			isImplied: len(a.config.Cluster(name).Members) == 1,
		})
	}
}

// formatObjective formats a configured duration in the largest unit that divides it.
func formatObjective(d time.Duration) string {
	for _, unit := range []struct {
		length time.Duration
		name   string
	}{{24 * time.Hour, "day"}, {time.Hour, "hour"}, {time.Minute, "minute"}, {time.Second, "second"}} {
		if d%unit.length == 0 {
			return textutil.FormatCount(int(d/unit.length), unit.name)
		}
	}
	return d.String()
}
