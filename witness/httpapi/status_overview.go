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
	Offset int      `query:"offset" minimum:"0" doc:"number of services to skip. The order changes with their health, so use GET /v1/clusters to page through all services"`
	Limit  int      `query:"limit" minimum:"1" maximum:"1000" doc:"maximum number of services to return; the default is 50"`
	ReadInput
}

// maxListed bounds the lists of an overview that grow with trouble.
const maxListed = 20

func (a *API) overview(ctx context.Context, s *witness.State, in *overviewInput) (adminapi.Overview, error) {
	n, sees, all := a.b.NodeInfo(), a.sees(ctx, s), a.survey(ctx, in.Consistent)
	v := a.view(all.state)
	out := adminapi.Overview{Meta: a.meta(v.State), WitnessHealth: v.WitnessHealth(), StatusCounts: map[string]int{}, Leader: n.Leader, Witnesses: list(n.Witnesses), RoundTrips: []api.RoundTrip{}}
	out.WitnessHealth.NextSteps = health.AdaptForAppliances(out.WitnessHealth.NextSteps, membership.ApplianceNames(n.Witnesses))
	healths, conditions := all.healths, all.conditions
	if sees("", "") {
		out.RoundTrips = trips(n.Witnesses)
	} else {
		healths = only(healths, func(h health.Health) bool { return sees(h.Cluster, "") })
		conditions = only(conditions, func(c *alert.Condition) bool { return visible(c, sees) })
		conditions = worstFirst(conditions, condition.QuotaConditions(n.Name, a.room(ctx, sees)))
	}
	out.Health = health.Overall(out.WitnessHealth, healths)
	out.Conditions, out.ConditionsTotal = []api.Condition{}, len(conditions)
	for _, c := range conditions[:min(len(conditions), maxListed)] {
		out.Conditions = append(out.Conditions, apiconv.Condition(*c))
	}
	out.Alerts, out.AlertsTotal = openAlerts(v.State, sees)
	out.PendingApprovals = gates(ctx, v, sees)
	out.Running, out.RunningTotal = running(v.State, all.changing, sees)

	out.Services = []adminapi.ServiceSummary{}
	part, limit := strings.ToLower(in.Query), cmp.Or(in.Limit, 50)
	for _, h := range healths {
		out.StatusCounts[string(h.Status)]++
		if !among(in.Status, h.Status) || part != "" && !strings.Contains(strings.ToLower(h.Cluster), part) {
			continue
		}
		if out.Total++; out.Total <= in.Offset || len(out.Services) == limit {
			continue
		}
		if h.Cause == health.CauseWitnessIsolated {
			h = v.Health(h.Cluster)
		}
		out.Services = append(out.Services, service(v.State, h, all.drills[h.Cluster], sees))
	}
	return out, nil
}

// only returns a new list of some items.
func only[T any](all []T, wanted func(T) bool) []T {
	out := make([]T, 0, len(all))
	for i := range all {
		if wanted(all[i]) {
			out = append(out, all[i])
		}
	}
	return out
}

func service(s *witness.State, h health.Health, last *drill.Result, sees func(cluster, host string) bool) adminapi.ServiceSummary {
	c := s.Cluster(h.Cluster)
	aim := s.Config.Objectives(c.Spec)
	out := adminapi.ServiceSummary{Name: c.Name, Kind: c.Spec.Kind, Tier: c.Spec.Tier, Primary: c.Primary, Status: h.Status, Reason: h.Reason, RTO: seconds(aim.RTO)}
	if aim.RPO != nil {
		out.RPO = new(seconds(*aim.RPO))
	}
	out.Scenarios = h.Scenarios
	if last == nil || !sees("", "") && !seesAll(sees, last.Clusters) {
		return out
	}
	out.LastDrill = &api.LastDrill{Name: last.Drill, Time: apiconv.Time(last.Wall), Result: last.Outcome}
	if s.Execution(last.ID) != nil {
		out.LastDrill.Execution = last.ID
	}
	if last.Measured {
		out.LastDrill.RTO = new(seconds(last.RecoveryTime))
	}
	if last.LossMeasured {
		out.LastDrill.RPO = new(seconds(last.LostTime))
	}
	return out
}

// trips are rounded, or each new measurement would be a change.
func trips(members []adminapi.WitnessInfo) []api.RoundTrip {
	out := []api.RoundTrip{}
	for i, from := range members {
		for _, to := range members[i+1:] {
			there, back := from.RoundTrips[to.Name], to.RoundTrips[from.Name]
			rtt, step := min(cmp.Or(there, back), cmp.Or(back, there)), 100*time.Microsecond
			for rtt >= 100*step {
				step *= 10
			}
			if rtt > 0 && from.Alive && to.Alive {
				out = append(out, api.RoundTrip{From: from.Name, To: to.Name, RTT: max(rtt.Round(step), step).Seconds()})
			}
		}
	}
	return out
}
