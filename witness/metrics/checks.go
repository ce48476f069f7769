package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
)

// Checker provides the results of the synthetic health checks, and the replication lag of the
// standbys.
type Checker interface {
	Statuses(witness.View) []alert.CheckStatus
	ForEachLag(each func(cluster, member string, bytes int64, delay time.Duration))
}

// NewCheckCollector returns a collector for health check results and replication lag. It exports
// only the check results of this witness, because the other witnesses are scraped too.
func NewCheckCollector(node witness.Node, checker Checker) prometheus.Collector {
	return newTableCollector("quorate_", map[string]metric{
		"check_success": newGauge("1 if the last run of the health check on this "+
			"witness passed. Absent while there is no result.", "check", "driver", "cluster"),
		"check_duration_seconds": newGauge(
			"Duration of the last run of the health check on this witness.", "check", "driver", "cluster",
		),
		"check_certificate_expiry_timestamp_seconds": newGauge(
			"Earliest expiry time in the checked certificate chain, as a Unix timestamp.", "check", "driver", "cluster",
		),
		"check_backup_timestamp_seconds": newGauge(
			"Time at which the newest backup of the cluster finished, as a Unix timestamp.",
			"check", "driver", "cluster",
		),
		"check_storage_state": newGauge("1 for the current state of a GlusterFS volume or Ceph cluster. "+
			"The 'state' label is healthy, degraded, unknown, suspect, split-brain "+
			"or down.", "check", "driver", "state"),
		"replication_lag_bytes": newGauge("Replication lag of the replica in bytes, based on the members' reports. "+
			"The real lag may be higher. Members of a cluster configured with 'kind: lease' may report another "+
			"unit, such as transactions.",
			"cluster", "member"),
		"replication_lag_seconds": newGauge("Replication lag of the replica, "+
			"measured as the age of the oldest write that it is missing. "+
			"The real lag may be higher.", "cluster", "member"),
	}, func(put sink) {
		for _, c := range checker.Statuses(node.View()) {
			if c.Storage != nil {
				put("check_storage_state", 1, c.Name, c.Driver, c.Storage.State)
			}
			for _, r := range c.Results {
				if r.Witness != node.Name() {
					continue
				}
				labels := []string{c.Name, c.Driver, c.Cluster}
				put("check_success", boolToFloat(r.OK), labels...)
				put("check_duration_seconds", r.Duration, labels...)
				if r.Expires != 0 {
					put("check_certificate_expiry_timestamp_seconds", float64(r.Expires), labels...)
				}
				if r.LastBackupAt != 0 {
					put("check_backup_timestamp_seconds", float64(r.LastBackupAt), labels...)
				}
			}
		}
		checker.ForEachLag(func(cluster, member string, bytes int64, delay time.Duration) {
			put("replication_lag_bytes", float64(bytes), cluster, member)
			put("replication_lag_seconds", delay.Seconds(), cluster, member)
		})
	})
}
