package httpapi

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/condition"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/recovery/drill"
)

type overviewInput struct {
	Query  string   `query:"q" maxLength:"63" doc:"only services whose name contains this text, ignoring case"`
	Status []string `query:"status" enum:"protected,partial,unfenced,unprotected,switchover,suspect,failover,down" doc:"only services with one of these health statuses"`
	Offset int      `query:"offset" minimum:"0" doc:"number of services to skip. Services are sorted by health, so their order can change between pages. For a stable order, use GET /v1/clusters"`
	Limit  int      `query:"limit" minimum:"1" maximum:"1000" doc:"maximum number of services to return; the default is 50"`
	ReadInput
}

// maxListed limits the lists in an overview that grow with the number of problems.
const maxListed = 20

// getOverview returns the data for the start page of the web UI: the problems, alerts, pending
// approvals and running operations, and a page of the clusters, least healthy first. It filters a
// shared [healthSnapshot] by what the caller may read. The counts by status ignore the query's
// filters.
func (a *API) getOverview(ctx context.Context, s *witness.State, in *overviewInput) (adminapi.Overview, error) {
	n := a.backend.NodeInfo()
	canRead := a.newReadFilter(ctx, s)
	snapshot := a.getHealthSnapshot(ctx, in.Consistent)
	v := a.viewOf(snapshot.state)
	out := adminapi.Overview{
		Meta:          a.metaOf(v.State),
		WitnessHealth: v.WitnessHealth(),
		StatusCounts:  map[string]int{},
		Leader:        n.Leader,
		Witnesses:     cloneNonNil(n.Witnesses),
		RoundTrips:    []api.RoundTrip{},
	}
	out.WitnessHealth.NextSteps = health.AdaptForAppliances(out.WitnessHealth.NextSteps,
		membership.ApplianceNames(n.Witnesses))
	healths, conditions := a.filterSnapshot(ctx, snapshot, canRead)
	if canRead("", "") {
		out.RoundTrips = viewRoundTrips(n.Witnesses)
	}
	out.Health = health.Overall(out.WitnessHealth, healths)
	out.Conditions, out.ConditionsTotal = []api.Condition{}, len(conditions)
	for _, c := range conditions[:min(len(conditions), maxListed)] {
		out.Conditions = append(out.Conditions, apiconv.Condition(*c))
	}
	out.Alerts, out.AlertsTotal = openAlerts(v.State, canRead)
	out.PendingApprovals = listPendingApprovals(ctx, v, canRead)
	out.Running, out.RunningTotal = listRunningActivities(v.State, snapshot.changing, canRead)

	out.Services = []adminapi.ServiceSummary{}
	namePart, limit := strings.ToLower(in.Query), cmp.Or(in.Limit, 50)
	for _, h := range healths {
		out.StatusCounts[string(h.Status)]++
		matchesName := namePart == "" || strings.Contains(strings.ToLower(h.Cluster), namePart)
		if !matchesFilter(in.Status, h.Status) || !matchesName {
			continue
		}
		out.Total++
		if out.Total <= in.Offset || len(out.Services) == limit {
			continue
		}
		// Without a quorum, the snapshot has only placeholders. Compute the details for the listed
		// clusters.
		if h.Cause == health.CauseWitnessIsolated {
			h = v.Health(h.Cluster)
		}
		out.Services = append(out.Services, summarizeService(v.State, h, snapshot.drills[h.Cluster], canRead))
	}
	return out, nil
}

// filterSnapshot returns the health statuses and the conditions of a snapshot that the caller may
// read. The caller must not modify them.
func (a *API) filterSnapshot(
	ctx context.Context, snapshot *healthSnapshot, canRead func(cluster, host string) bool,
) ([]health.Health, []*alert.Condition) {
	if canRead("", "") {
		return snapshot.healths, snapshot.conditions
	}
	healths := filterSlice(snapshot.healths, func(h health.Health) bool { return canRead(h.Cluster, "") })
	conditions := filterSlice(snapshot.conditions,
		func(c *alert.Condition) bool { return isConditionVisible(c, canRead) })
	quotas := condition.QuotaConditions(a.backend.NodeInfo().Name, a.visibleQuotaUsage(ctx, canRead))
	return healths, mergeWorstFirst(conditions, quotas)
}

// filterSlice returns a new slice with the items for which wanted returns true.
func filterSlice[T any](all []T, wanted func(T) bool) []T {
	out := make([]T, 0, len(all))
	for i := range all {
		if wanted(all[i]) {
			out = append(out, all[i])
		}
	}
	return out
}

// summarizeService returns one row of the overview: a cluster's health, its recovery objectives,
// and the result of its last drill. It omits the drill unless the caller may read all clusters that
// took part in it.
func summarizeService(
	s *witness.State, h health.Health, last *drill.Result, canRead func(cluster, host string) bool,
) adminapi.ServiceSummary {
	c := s.Cluster(h.Cluster)
	objectives := s.Config.Objectives(c.Spec)
	out := adminapi.ServiceSummary{
		Name:    c.Name,
		Kind:    c.Spec.Kind,
		Tier:    objectives.Tier,
		Primary: c.Primary,
		Status:  h.Status,
		Reason:  h.Reason,
		RTO:     roundedSeconds(objectives.RTO),
	}
	if objectives.RPO != nil {
		out.RPO = new(roundedSeconds(*objectives.RPO))
	}
	out.Scenarios = h.Scenarios
	if last == nil || !canRead("", "") && !canReadAllClusters(canRead, last.Clusters) {
		return out
	}
	out.LastDrill = &api.LastDrill{Name: last.Drill, Time: apiconv.Time(last.Wall), Result: last.Outcome}
	if s.Execution(last.ID) != nil {
		out.LastDrill.Execution = last.ID
	}
	if last.Measured {
		out.LastDrill.RTO = new(roundedSeconds(last.RecoveryTime))
	}
	if last.LossMeasured {
		out.LastDrill.RPO = new(roundedSeconds(last.LostTime))
	}
	return out
}

// viewRoundTrips returns the round-trip time for each pair of live witnesses, using the lower of
// the two measurements. The times are rounded to two significant digits and to at least 100 µs.
// Otherwise each new measurement would count as a change of the response.
func viewRoundTrips(members []adminapi.WitnessInfo) []api.RoundTrip {
	out := []api.RoundTrip{}
	for i, from := range members {
		for _, to := range members[i+1:] {
			there, back := from.RoundTrips[to.Name], to.RoundTrips[from.Name]
			rtt, step := min(cmp.Or(there, back), cmp.Or(back, there)), 100*time.Microsecond
			for rtt >= 100*step {
				step *= 10
			}
			if rtt > 0 && from.Alive && to.Alive {
				rounded := max(rtt.Round(step), step)
				out = append(out, api.RoundTrip{From: from.Name, To: to.Name, RTT: rounded.Seconds()})
			}
		}
	}
	return out
}
