package httpapi

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/condition"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/service"
)

const (
	// maxListedInIncident limits the clusters, conditions and alerts that one incident lists.
	maxListedInIncident = 10
	// incidentLeadTime is how long before the start of an incident a change of primary may have ended
	// and still belong to it. A fast failover can end before the witnesses notice that a site is down.
	incidentLeadTime = time.Minute
)

// listIncidents returns the current problems that the caller may read, grouped by their cause.
func (a *API) listIncidents(ctx context.Context, s *witness.State, in *ReadInput) (adminapi.IncidentsBody, error) {
	canRead := a.newReadFilter(ctx, s)
	snapshot := a.getHealthSnapshot(ctx, in.Consistent)
	v := a.viewOf(snapshot.state)
	healths, conditions := a.filterSnapshot(ctx, snapshot, canRead)
	incidents := condition.GroupIncidents(v, conditions, func(name string) bool { return canRead("", name) })
	out := adminapi.IncidentsBody{
		Meta:         a.metaOf(v.State),
		Incidents:    []adminapi.Incident{},
		Total:        len(incidents),
		HasReceivers: len(v.State.Config.Receivers) > 0,
	}
	for _, incident := range incidents[:min(len(incidents), maxListed)] {
		out.Incidents = append(out.Incidents, viewIncident(ctx, v, incident, healths, canRead))
	}
	var unobserved []service.Component
	for i := range healths {
		if isUnobserved(v.State, &healths[i]) {
			unobserved = append(unobserved, service.KindCluster.Named(healths[i].Cluster))
		}
	}
	out.UnobservedClusters = len(unobserved)
	out.UnobservedServices = listDependentServices(v.State, unobserved, canRead)
	return out, nil
}

// viewIncident converts an incident to the API type. healths has the clusters that the caller may
// read, least healthy first.
func viewIncident(
	ctx context.Context, v witness.View, incident *condition.Incident, healths []health.Health,
	canRead func(cluster, host string) bool,
) adminapi.Incident {
	out := adminapi.Incident{
		ID:              incident.ID,
		Kind:            incident.Kind,
		Title:           incident.Title,
		Severity:        alert.Warning,
		Site:            incident.Site,
		Host:            incident.Host,
		Clusters:        []adminapi.AffectedCluster{},
		Conditions:      []api.Condition{},
		ConditionsTotal: len(incident.Conditions),
		Alerts:          viewIncidentAlerts(v.State, incident, canRead),
	}
	isAffected := map[string]bool{}
	for _, c := range incident.Conditions {
		if c.Severity == alert.Critical {
			out.Severity = alert.Critical
		}
		since := apiconv.Time(c.Since)
		if c.Since != 0 && (out.Since.IsZero() || since.Before(out.Since)) {
			out.Since = since
		}
		if len(out.Conditions) < maxListedInIncident {
			out.Conditions = append(out.Conditions, apiconv.Condition(*c))
		}
		// The name of an unconfigured cluster may equal that of an unrelated, configured cluster.
		if c.Kind != alert.ClusterNotConfigured {
			isAffected[c.Cluster] = true
		}
		for _, name := range c.Affects {
			isAffected[name] = true
		}
	}

	var components []service.Component
	for _, h := range healths {
		if !isAffected[h.Cluster] {
			continue
		}
		components = append(components, service.KindCluster.Named(h.Cluster))
		if len(out.Clusters) < maxListedInIncident {
			out.Clusters = append(out.Clusters, viewAffectedCluster(ctx, v, h, &out))
		}
	}
	if incident.Kind == alert.NoQuorum {
		out.WithFailsafe, out.WithoutFailsafe = splitByFailsafe(v.State, healths)
	}
	out.ClustersTotal = len(components)
	out.Services = listDependentServices(v.State, components, canRead)
	return out
}

// listDependentServices returns the sorted names of the services that depend on some components and
// that the caller may view.
func listDependentServices(
	s *witness.State, components []service.Component, canRead func(cluster, host string) bool,
) []string {
	graph := s.Config.ServiceGraph()
	names := filterSlice(service.NamesOf(service.KindService, graph.Dependents(components...)),
		func(name string) bool { return graph.CanView(name, canRead) })
	slices.Sort(names)
	return names
}

// viewIncidentAlerts returns the open alerts of an incident that the caller may read.
func viewIncidentAlerts(
	s *witness.State, incident *condition.Incident, canRead func(cluster, host string) bool,
) []adminapi.IncidentAlert {
	isLinked := map[uint64]bool{}
	for _, c := range incident.Conditions {
		isLinked[c.Alert] = true
	}
	out := []adminapi.IncidentAlert{}
	for _, al := range s.Alerts.OpenAlerts() {
		if !isLinked[al.ID] || len(out) == maxListedInIncident {
			continue
		}
		if !canRead("", "") && !canReadAllClusters(canRead, al.Scope()) {
			continue
		}
		item := adminapi.IncidentAlert{ID: al.ID, Clusters: cloneNonNil(al.Scope())}
		if al.IsAcknowledged() {
			item.AcknowledgedBy = textutil.OrUnnamedUser(al.Ack.Who.String())
		}
		out = append(out, item)
	}
	return out
}

// viewAffectedCluster describes a cluster that an incident affects.
func viewAffectedCluster(
	ctx context.Context, v witness.View, h health.Health, incident *adminapi.Incident,
) adminapi.AffectedCluster {
	c := v.State.Cluster(h.Cluster)
	if h.Cause == health.CauseWitnessIsolated { // Without a quorum, the snapshot has only placeholders.
		h = v.Health(h.Cluster)
	}
	out := adminapi.AffectedCluster{
		Name:          c.Name,
		Kind:          c.Spec.Kind,
		HostActions:   viewHostActions(ctx, v.State, c),
		MultiPrimary:  lease.IsMultiPrimary(c),
		NoReplicaLeft: hasNoReplicaLeft(v, c),
		Unobserved:    isUnobserved(v.State, &h),
		Health:        h,
		Primary:       c.Primary,
	}
	if len(c.Transitions) == 0 {
		return out
	}
	stored := c.Transitions[len(c.Transitions)-1]
	latest := apiconv.Transition(stored)
	wasFailover := !condition.IsGracefulTransition(c, stored) && isResultOfIncident(v.State, c, latest, incident)
	if c.CurrentTransition() != nil || wasFailover {
		out.Transition = latest
		if release := apiconv.Release(c.LastRelease); release != nil && release.Epoch == latest.Epoch {
			out.Evidence = release.Evidence
		}
	}
	return out
}

// isResultOfIncident reports whether a completed failover was a reaction to an incident. It must have
// ended during the incident, and have replaced a primary on the failed host or at the failed site.
func isResultOfIncident(s *witness.State, c *cluster.Cluster, t *api.Transition, incident *adminapi.Incident) bool {
	previous := c.Spec.Member(t.From)
	if t.State != cluster.TransitionCompleted || previous == nil || len(t.Phases) == 0 {
		return false
	}
	isAtOtherSite := incident.Site != "" && siteOfHost(s, previous.Host) != incident.Site
	isOnOtherHost := incident.Host != "" && previous.Host != incident.Host
	if isAtOtherSite || isOnOtherHost || incident.Since.IsZero() {
		return false
	}
	return t.Phases[len(t.Phases)-1].Time.After(incident.Since.Add(-incidentLeadTime))
}
