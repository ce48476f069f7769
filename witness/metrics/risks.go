package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/witness/service/risk"
)

var riskMetrics = map[string]metric{
	"risks": newGauge("Number of risks to business services, by kind of risk. "+
		"Only the Raft leader exports the results of the risk analysis.", "kind"),
	"risk_unknowns": newGauge("Number of possible risks that the risk analysis could neither confirm "+
		"nor rule out, by kind.", "kind"),
	"service_risks": newGauge("Number of risks that affect the service. Absent if there are none.", "service"),

	"risk_analysis_duration_seconds":  newGauge("Total time from start to end of the latest risk analysis."),
	"risk_analysis_timestamp_seconds": newGauge("Unix time at which the latest risk analysis started."),
}

// NewRiskCollector returns a collector for the results of the latest risk analysis. A scrape starts
// no analysis. Only the Raft leader analyzes regularly, so the other witnesses export nothing.
func NewRiskCollector(isLeader func() bool, latest func() *risk.Analysis) prometheus.Collector {
	return newTableCollector("quorate_", riskMetrics, func(put sink) {
		analysis := latest()
		if analysis == nil || !isLeader() {
			return
		}
		put("risk_analysis_duration_seconds", analysis.Duration.Seconds())
		put("risk_analysis_timestamp_seconds", float64(analysis.StartedAt.Unix()))
		report := analysis.Report(risk.Filter{})
		putCountsByKind(put, "risks", report.Risks)
		putCountsByKind(put, "risk_unknowns", report.Unknown)
		byService := map[string]float64{}
		for i := range report.Risks {
			for _, name := range report.Risks[i].Services {
				byService[name]++
			}
		}
		for name, count := range byService {
			put("service_risks", count, name)
		}
	})
}

// putCountsByKind exports the number of items of each kind of risk, including the zeros.
func putCountsByKind(put sink, name string, items []risk.Item) {
	counts := map[string]float64{}
	for i := range items {
		counts[items[i].Kind]++
	}
	for _, kind := range risk.Kinds {
		put(name, counts[kind], kind)
	}
}
