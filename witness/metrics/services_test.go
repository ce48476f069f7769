package metrics_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/metrics"
)

func TestServiceMetrics(t *testing.T) {
	cfg, errs := manifest.Load("a.yaml", must.ReadFile(t, "../../examples/services/quorate.yaml"), nil)
	must.Equal(t, len(errs), 0, errs)
	node := memlog.New("w1", "w2", "w3")
	node.Must(t, witness.Configure{Config: *cfg})
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(metrics.NewServiceCollector(node.View, nil))
	var samples strings.Builder
	for _, family := range must.Get(registry.Gather())(t) {
		for _, m := range family.GetMetric() {
			samples.WriteString(family.GetName())
			for _, label := range m.GetLabel() {
				samples.WriteString(" " + label.GetValue())
			}
			fmt.Fprintln(&samples, " =", m.GetGauge().GetValue())
		}
	}
	must.Contain(t, samples.String(),
		"quorate_service_status production checkout down gold = 1\n",
		"quorate_service_rto_seconds checkout = 60\n",
		"quorate_service_rpo_seconds catalog = 1\n",
		"quorate_service_rpo_seconds checkout = 0\n",
		"quorate_service_runbook_status checkout unsigned = 1\n",
		"quorate_service_drill_overdue checkout = 1\n",
		"quorate_third_party_status unknown sso = 1\n")
}
