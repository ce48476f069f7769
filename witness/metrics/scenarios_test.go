package metrics

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/host"
)

// scrapeAsText returns one line for each series: the name, the label values and the value.
func scrapeAsText(t *testing.T, reg *prometheus.Registry) string {
	var out strings.Builder
	for _, family := range must.Get(reg.Gather())(t) {
		for _, m := range family.Metric {
			out.WriteString(strings.TrimPrefix(family.GetName(), "quorate_cluster_"))
			for _, label := range m.Label {
				out.WriteString(" " + label.GetValue())
			}
			fmt.Fprintf(&out, " = %g\n", m.Gauge.GetValue())
		}
	}
	return out.String()
}

func TestMetricsOfFailureScenarios(t *testing.T) {
	l := memlog.NewBootstrapped(t)
	l.SetVoters("w1", "w2", "w3")
	l.SetAlive("w1", "w2", "w3")
	l.SetUpPatroni(t, "")
	l.MustApply(host.Observe{
		Witness: "w1",
		Items:   []host.Observation{{Host: "h1", Kind: host.SignalFence, Device: "bmc"}},
	})
	reg := prometheus.NewRegistry()
	reg.MustRegister(NewStateCollector(l.View))
	must.Contain(t, scrapeAsText(t, reg),
		"failover_automatic demo untested host = 1",
		"failover_automatic demo manual host-and-bmc = 0",
		"failover_automatic demo unknown site = 0",
		"failover_estimated_seconds demo observed-off host = ")

	// A cached forecast does not outlive the evidence that it names.
	l.MustApply(memlog.PutDemoKey("config", `{"synchronous_mode":true}`, 0),
		memlog.PutDemoKey("sync", `{"leader":"pg1","sync_standby":"pg2"}`, 0))
	must.Contain(t, scrapeAsText(t, reg),
		"failover_automatic demo automatic host-and-bmc = 1",
		"failover_estimated_seconds demo sync-replication host-and-bmc = ",
		"failover_estimated_loss demo synchronous host = 0",
		"evidence_lost demo sync-replication = 0")

	l.MustApply(memlog.PutDemoKey("config", `{}`, 0))
	after := scrapeAsText(t, reg)
	must.Contain(t, after, "evidence_lost demo sync-replication = 1", "health evidence-lost demo partial = 1")
	must.Equal(t, strings.Contains(after, "failover_estimated_seconds demo sync-replication"), false, after)
}
