package cli

import (
	"fmt"
	"io"
	"slices"

	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/doctor"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// writeScenarios prints one table row for each failure scenario of each cluster.
func writeScenarios(w io.Writer, clusters []adminapi.ClusterScenarios) {
	if len(clusters) == 0 {
		return
	}
	t := &table{head: []string{"Cluster", "Failure", "Failover", "Evidence", "Time", "Data loss"}}
	for _, c := range clusters {
		for i := range c.Scenarios {
			s := &c.Scenarios[i]
			t.add(c.Cluster, failureLabel(s), s.Outcome, evidenceLabel(s), timeLabel(s), dash(s.LossText))
		}
	}
	t.write(w)
}

// outlookLabel puts the outcomes of the three scenarios into one table cell.
func outlookLabel(o health.ScenarioOutcomes) string {
	if o == (health.ScenarioOutcomes{}) {
		return "-"
	}
	return fmt.Sprintf("%s / %s / %s", o.Host, o.HostAndBMC, o.Site)
}

func failureLabel(s *forecast.Scenario) string {
	switch {
	case s.ID == cluster.ScenarioHostAndBMC:
		return "host and BMC"
	case s.Site != "":
		return "site " + s.Site
	}
	return s.ID
}

func evidenceLabel(s *forecast.Scenario) string {
	switch {
	case s.Assumption && s.Evidence != host.EvidenceAssumed:
		return string(s.Evidence) + " (assumed)"
	case s.Untested:
		return string(s.Evidence) + " (untested device)"
	}
	return dash(string(s.Evidence))
}

func timeLabel(s *forecast.Scenario) string {
	switch s.Outcome {
	case forecast.Automatic:
		return fmt.Sprintf("about %.0f s", max(s.Seconds, 1))
	case forecast.Manual:
		return "until an operator acts"
	}
	return "-"
}

// writeClusterForecast prints the scenarios of one cluster, each followed by the steps that would
// improve it. A step is printed once, and not at all if it is among shown.
func writeClusterForecast(w io.Writer, name string, f *forecast.Forecast, shown []api.Remedy) {
	writeScenarios(w, []adminapi.ClusterScenarios{{Cluster: name, Scenarios: f.Scenarios}})
	shown = slices.Clone(shown)
	for i, s := range f.Scenarios {
		if i == 0 || s.Summary != f.Scenarios[i-1].Summary {
			fmt.Fprintln(w, s.Summary)
		}
		steps := slices.DeleteFunc(slices.Clone(s.NextSteps), func(step api.Remedy) bool { return slices.Contains(shown, step) })
		doctor.WriteRemedies(w, steps)
		shown = append(shown, steps...)
	}
	for _, warning := range f.Warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
}
