package whatif

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/service"
)

// Result is the impact of one scenario on everything that a user may view.
type Result struct {
	Lost    []service.Component `json:"lost" doc:"the components whose failure this scenario simulates, as KIND:NAME"`
	Summary string              `json:"summary"`

	LostWitnesses []string `json:"lost_witnesses" doc:"the voting witnesses that would be lost"`
	QuorumLost    bool     `json:"quorum_lost" doc:"whether the witnesses would lose their quorum"`

	Services           []Impact `json:"services" doc:"the impact on each service. Services with an outage come first, in recovery order. The others follow, sorted by name"`
	Clusters           []Impact `json:"clusters" doc:"the impact on each affected cluster. Clusters with an outage come first, in recovery order. The others follow, sorted by name"`
	UnaffectedClusters int      `json:"unaffected_clusters" doc:"the number of clusters that the scenario would not affect. They are omitted from the 'clusters' field"`
}

// Result evaluates all services and clusters that a user may view. See [Analyzer.Components] for
// canRead. It returns an error only if ctx ends first.
func (s *Scenario) Result(ctx context.Context, canRead func(cluster, host string) bool) (Result, error) {
	f := cluster.Failure{Witnesses: s.witnesses}
	r := Result{
		Lost:          s.lost,
		LostWitnesses: append([]string{}, s.witnesses...),
		QuorumLost:    f.LosesQuorum(s.analyzer.view.Presence),
		Services:      []Impact{},
		Clusters:      []Impact{},
	}
	var impacts []Impact
	for _, c := range s.analyzer.config.ServiceGraph().StartOrder() {
		if err := ctx.Err(); err != nil {
			return Result{}, err
		}
		if s.analyzer.canView(c, canRead) {
			impacts = append(impacts, s.Impact(c))
		}
	}
	// An outage never ends before those of its dependencies. The sort is stable, so outages that
	// end together stay in start order.
	slices.SortStableFunc(impacts, compareRecovery)
	for i, impact := range impacts {
		if impact.HasOutage() {
			impact.Order = i + 1
		}
		switch {
		case impact.Component.Kind() == service.KindService:
			r.Services = append(r.Services, impact)
		case impact.Outcome == forecast.OutcomeUnaffected:
			r.UnaffectedClusters++
		default:
			r.Clusters = append(r.Clusters, impact)
		}
	}
	r.Summary = r.summarize()
	return r, nil
}

// HasOutage reports whether the component would be unavailable for some time, or might be.
func (i *Impact) HasOutage() bool { return i.Outcome.Rank() > forecast.OutcomeDegraded.Rank() }

// compareRecovery sorts the outages with a known end by their duration. The other outages follow,
// and then everything without an outage by name.
func compareRecovery(a, b Impact) int {
	group := func(i *Impact) int {
		switch {
		case !i.HasOutage():
			return 2
		case i.outage.end != endsInKnownTime:
			return 1
		}
		return 0
	}
	if !a.HasOutage() && !b.HasOutage() {
		return cmp.Compare(a.Component, b.Component)
	}
	return cmp.Or(group(&a)-group(&b), cmp.Compare(a.Seconds, b.Seconds))
}

// summarize counts the outcomes and the missed objectives of the services. If there are no
// services, it counts those of the clusters.
func (r *Result) summarize() string {
	noun, impacts := "service", r.Services
	counts := map[forecast.Outcome]int{}
	if len(impacts) == 0 {
		noun, impacts = "cluster", r.Clusters
		counts[forecast.OutcomeUnaffected] = r.UnaffectedClusters
	}
	total := len(impacts) + counts[forecast.OutcomeUnaffected]
	if total == 0 {
		return "No services or clusters are configured, or your role does not allow you to view any."
	}
	missed, unknown := 0, 0
	for i := range impacts {
		counts[impacts[i].Outcome]++
		switch verdicts := []string{impacts[i].RTO.Verdict, impacts[i].RPO.Verdict}; {
		case slices.Contains(verdicts, VerdictMissed):
			missed++
		case slices.Contains(verdicts, VerdictUnknown):
			unknown++
		}
	}
	var parts []string
	for _, row := range []struct {
		outcome forecast.Outcome
		text    string
	}{
		{forecast.OutcomeStops, "would stop"},
		{forecast.OutcomeAlreadyDown, "would stay down"},
		{forecast.OutcomeUnknown, "cannot be assessed"},
		{forecast.OutcomeFailsOver, "would fail over"},
		{forecast.OutcomePauses, "would pause"},
		{forecast.OutcomeDegraded, "would be degraded"},
		{forecast.OutcomeUnaffected, "would be unaffected"},
	} {
		if n := counts[row.outcome]; n > 0 {
			parts = append(parts, fmt.Sprint(n, " ", row.text))
		}
	}
	text := fmt.Sprintf("Of %s, %s.", textutil.FormatCount(total, noun), strings.Join(parts, ", "))
	if missed > 0 {
		text += fmt.Sprintf(" %s would miss the RTO or the RPO.", textutil.FormatCount(missed, noun))
	}
	if unknown > 0 {
		text += fmt.Sprintf(" For %s, it is unknown whether the RTO and the RPO would be met.",
			textutil.FormatCount(unknown, noun))
	}
	if r.QuorumLost {
		text += " The witnesses would lose their quorum."
	}
	return text
}
