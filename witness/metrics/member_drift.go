package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

// MemberReports evaluates what the agents report about the members of clusters.
type MemberReports interface {
	Drift(*witness.State, *cluster.ClusterSpec) api.ClusterDrift
	LogicalSlots(*witness.State, *cluster.Cluster) api.LogicalSlots
}

// NewMemberDriftCollector returns a collector for the differences between members and for logical
// replication slots. It exports only counts, because the metrics may need no authentication.
func NewMemberDriftCollector(state func() *witness.State, reports MemberReports) prometheus.Collector {
	return newTableCollector("quorate_", map[string]metric{
		"member_drift_differences": newGauge("Number of unexpected configuration differences between the members. "+
			"If the members could not be compared completely, the metric is absent instead of 0.", "cluster"),
		"member_drift_complete": newGauge(
			"1 if the configuration drift check could run all its comparisons on every member. "+
				"Absent unless the cluster sets drift.enabled.", "cluster",
		),
		"logical_slots": newGauge("Number of logical replication slots on the primary. "+
			"The 'survives' label shows whether they would survive a failover (yes, no or unknown). "+
			"Absent if the slots have not been reported recently.",
			"cluster", "survives"),
	}, func(put sink) {
		s := state()
		for name, c := range s.Clusters() {
			if c.Spec.Drift.Enabled {
				drift := reports.Drift(s, c.Spec)
				put("member_drift_complete", boolToFloat(len(drift.Unknown) == 0), name)
				if drift.Status != api.DriftUnknown {
					put("member_drift_differences", float64(len(drift.Differences)), name)
				}
			}
			slots := reports.LogicalSlots(s, c)
			if slots.Unknown != "" {
				continue
			}
			counts := map[string]float64{api.SlotSurvives: 0, api.SlotIsLost: 0, api.SlotUnknown: 0}
			for _, slot := range slots.Slots {
				counts[slot.Survives]++
			}
			for survives, count := range counts {
				put("logical_slots", count, name, survives)
			}
		}
	})
}

// TrafficMeter measures the replication volume between sites.
type TrafficMeter interface {
	Report(s *witness.State, now time.Time, include func(cluster string) bool) api.ReplicationTraffic
}

// NewTrafficCollector returns a collector for the replication volume between sites and its cost.
func NewTrafficCollector(state func() *witness.State, meter TrafficMeter) prometheus.Collector {
	return newTableCollector("quorate_replication_", map[string]metric{
		"traffic_bytes_total": newCounter("Bytes of WAL that the replicas at one site "+
			"have received from another site. "+
			"Every witness measures the same traffic, so do not sum the values of several witnesses.",
			"cluster", "from_site", "to_site"),
		"egress_cost": newGauge("Cost of the replication traffic since this witness started. "+
			"The cost is based on the current egress price of the sending site. "+
			"Absent if that site has no egress price.",
			"cluster", "from_site", "to_site", "currency"),
	}, func(put sink) {
		for _, link := range meter.Report(state(), time.Now(), func(string) bool { return true }).Links {
			for _, c := range link.Clusters {
				put("traffic_bytes_total", float64(c.Bytes), c.Cluster, link.From, link.To)
				if c.Cost != nil {
					put("egress_cost", *c.Cost, c.Cluster, link.From, link.To, link.Currency)
				}
			}
		}
	})
}
