package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
)

// Checker knows of the synthetic checks, and how far standbys are behind.
type Checker interface {
	Statuses(witness.View) []alert.CheckStatus
	ForEachLag(each func(cluster, member string, bytes int64, delay time.Duration))
}

// NewCheckCollector shows what this witness itself has found: the others are scraped too.
func NewCheckCollector(node witness.Node, checker Checker) prometheus.Collector {
	return newTable("quorate_", map[string]metric{
		"check_success":                              gauge("1 if the last run of the health check on this witness passed. Absent while there is no result.", "check", "driver", "cluster"),
		"check_duration_seconds":                     gauge("Duration of the last run of the health check on this witness.", "check", "driver", "cluster"),
		"check_certificate_expiry_timestamp_seconds": gauge("Earliest expiry time in the checked certificate chain, as a Unix timestamp.", "check", "driver", "cluster"),
		"check_backup_timestamp_seconds":             gauge("Time at which the newest backup of the cluster finished, as a Unix timestamp.", "check", "driver", "cluster"),
		"replication_lag_bytes":                      gauge("Minimum lag of the replica, based on the members' reports. Lease clusters use their own position unit instead of bytes.", "cluster", "member"),
		"replication_lag_seconds":                    gauge("Age of the oldest write that the replica is missing. The real lag may be higher.", "cluster", "member"),
	}, func(put sink) {
		for _, c := range checker.Statuses(node.View()) {
			for _, r := range c.Results {
				if r.Witness != node.Name() {
					continue
				}
				labels := []string{c.Name, c.Driver, c.Cluster}
				put("check_success", flag(r.OK), labels...)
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
