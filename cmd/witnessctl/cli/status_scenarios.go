package cli

import (
	"cmp"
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
			t.add(c.Cluster, failureLabel(s), s.Outcome, evidenceLabel(s), timeLabel(s), orDash(s.LossText))
		}
	}
	t.write(w)
}

// scenarioOutcomesLabel puts the outcomes of the three scenarios into one table cell.
func scenarioOutcomesLabel(o health.ScenarioOutcomes) string {
	if o == (health.ScenarioOutcomes{}) {
		return "-"
	}
	return fmt.Sprintf("%s / %s / %s", o.Host, o.HostAndBMC, o.Site)
}

// failureLabel names the component that fails in a scenario.
func failureLabel(s *forecast.Scenario) string {
	switch {
	case s.ID == cluster.ScenarioHostAndBMC:
		return "host and BMC"
	case s.Site != "":
		return "site " + s.Site
	}
	return s.ID
}

// evidenceLabels has a short label for each kind of evidence. The web UI uses the same labels.
var evidenceLabels = map[host.Evidence]string{
	host.EvidenceClean:           "stepped down",
	host.EvidenceObservedOff:     "powered off",
	host.EvidenceFeedsOff:        "power feeds off",
	host.EvidenceStorage:         "fenced from its storage",
	host.EvidenceSelfFenced:      "watchdog timeout",
	host.EvidenceSyncReplication: "synchronous replication",
	host.EvidenceOperator:        "confirmed off by an operator",
	host.EvidenceAssumed:         "lease expiry",
	host.EvidenceUnfenced:        "no fencing",
	host.EvidenceWithdrawn:       "quorum vote withdrawn",
}

// evidenceLabel names the evidence that would show in a scenario that the old primary has stopped.
// It marks evidence that is assumed or that comes from an untested fence device.
func evidenceLabel(s *forecast.Scenario) string {
	label := cmp.Or(evidenceLabels[s.Evidence], string(s.Evidence))
	switch {
	case s.Assumption:
		return label + " (assumed)"
	case s.Untested:
		return label + " (untested device)"
	}
	return orDash(label)
}

// timeLabel returns the expected duration of the failover in a scenario.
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
// improve it. Each step is printed only once, and not at all if it is in alreadyShown.
func writeClusterForecast(w io.Writer, name string, f *forecast.Forecast, alreadyShown []api.Remedy) {
	writeScenarios(w, []adminapi.ClusterScenarios{{Cluster: name, Scenarios: f.Scenarios}})
	alreadyShown = slices.Clone(alreadyShown)
	for i, s := range f.Scenarios {
		if i == 0 || s.Summary != f.Scenarios[i-1].Summary {
			writeLine(w, s.Summary)
		}
		steps := slices.DeleteFunc(slices.Clone(s.NextSteps), func(step api.Remedy) bool {
			return slices.Contains(alreadyShown, step)
		})
		doctor.WriteRemedies(w, steps)
		alreadyShown = append(alreadyShown, steps...)
	}
	for _, warning := range f.Warnings {
		writeLine(w, "warning:", warning)
	}
}
