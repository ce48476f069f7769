package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/runbook"
	"github.com/quorate/quorate/witness/service/status"
)

var serviceMetrics = map[string]metric{
	"service_status": newGauge("Current status of the business service. Read it from the 'status' label of the "+
		"series with the value 1. A service has the worst status of its "+
		"dependencies.", "service", "tier", "environment", "status"),
	"service_rto_seconds": newGauge("Recovery time objective of the service. Absent if it has none.", "service"),
	"service_rpo_seconds": newGauge("Recovery point objective of the service. Absent if it has none.", "service"),
	"service_drill_overdue": newGauge("1 if a cluster of the service is overdue for a drill. "+
		"The service's tier sets how often drills are required. Absent if no drill is required.", "service"),
	"service_runbook_status": newGauge("Sign-off status of the service's runbook. "+
		"The value is 1 for the current status. The 'status' label is unsigned, current, or changed (since the last "+
		"sign-off).", "service", "status"),
	"service_runbook_sign_off_timestamp_seconds": newGauge("Time of the last sign-off of the service's runbook, "+
		"as a Unix timestamp. Absent if the runbook was never signed off.", "service"),
	"third_party_status": newGauge("Current status of the third party (an external dependency). "+
		"The value is 1 for the current status. The 'status' label is up, unknown, suspect or down.",
		"third_party", "status"),
}

// NewServiceCollector returns a collector for the status and the objectives of business services
// and third parties. It calls view at each scrape.
func NewServiceCollector(view func() witness.View, checker status.Checker) prometheus.Collector {
	return newTableCollector("quorate_", serviceMetrics, func(put sink) {
		v := view()
		cfg := v.State.Config
		if len(cfg.Services)+len(cfg.ThirdParties) == 0 {
			return
		}
		evaluator := status.NewEvaluator(v, checker, time.Now())
		for i := range cfg.Services {
			putService(put, evaluator.View(&cfg.Services[i]))
			putRunbook(put, v.State, &cfg.Services[i])
		}
		for _, t := range cfg.ThirdParties {
			put("third_party_status", 1, t.Name, string(evaluator.Assess(service.KindThirdParty.Named(t.Name)).Status))
		}
	})
}

// putService exports the metrics of one service.
func putService(put sink, s status.View) {
	put("service_status", 1, s.Name, s.Tier, s.Environment, string(s.Status))
	if s.RTO > 0 {
		put("service_rto_seconds", s.RTO.Seconds(), s.Name)
	}
	if s.RPO != nil {
		put("service_rpo_seconds", s.RPO.Seconds(), s.Name)
	}
	if s.Drill.Status != status.DrillNotRequired {
		put("service_drill_overdue", boolToFloat(s.Drill.Status == status.DrillOverdue), s.Name)
	}
}

// putRunbook exports the sign-off of a service's runbook.
func putRunbook(put sink, s *witness.State, spec *service.Spec) {
	put("service_runbook_status", 1, spec.Name, runbook.StatusOf(s, spec))
	if record := s.SignOffs.Latest(spec.Name); record != nil {
		put("service_runbook_sign_off_timestamp_seconds", float64(record.SignedAt)/1000, spec.Name)
	}
}
